package settings

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

const variablePrefix = "MILLRACE_"

// Variable returns the name of the environment variable that sets a flag.
func Variable(flag string) string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// firstStartFlags are the settings that RabbitMQ's variables can set, and that a variable can take from a file.
var firstStartFlags = []string{"default-user", "default-pass", "default-vhost"}

// variablesOf returns the variables that can set a flag, in order of precedence: Millrace's, RabbitMQ's, and that of Bitnami's image.
func variablesOf(flag string, env func(string) (string, bool)) []string {
	names := []string{Variable(flag)}
	switch flag {
	case "default-user":
		return append(names, "RABBITMQ_DEFAULT_USER", "RABBITMQ_USERNAME")
	case "default-pass":
		return append(names, "RABBITMQ_DEFAULT_PASS", "RABBITMQ_PASSWORD")
	case "default-vhost":
		names = append(names, "RABBITMQ_DEFAULT_VHOST")
		for _, official := range []string{"RABBITMQ_DEFAULT_USER", "RABBITMQ_DEFAULT_PASS", "RABBITMQ_DEFAULT_USER_FILE", "RABBITMQ_DEFAULT_PASS_FILE"} {
			if value, _ := env(official); value != "" {
				return names // the environment is meant for the official image, so RABBITMQ_VHOST belongs to an application
			}
		}
		return append(names, "RABBITMQ_VHOST")
	}
	return names
}

// FromEnvironment returns the settings in the environment. An empty variable counts as unset.
func FromEnvironment(flags *pflag.FlagSet, env func(string) (string, bool)) (given []Setting) {
	given = nodeAddress(env)
	flags.VisitAll(func(f *pflag.Flag) {
		for _, name := range variablesOf(f.Name, env) {
			if value, _ := env(name); value != "" {
				given = append(given, Setting{f.Name, value, Place{Variable: name}})
				return
			}
		}
	})
	return given
}

// nodeAddress reads RabbitMQ's variables for the AMQP listener. Kubernetes sets RABBITMQ_NODE_PORT to a URL for a service that is
// called rabbitmq-node.
func nodeAddress(env func(string) (string, bool)) []Setting {
	const portVariable, hostVariable = "RABBITMQ_NODE_PORT", "RABBITMQ_NODE_IP_ADDRESS"
	port, _ := env(portVariable)
	host, _ := env(hostVariable)
	from := portVariable
	if _, ok := integer(port); !ok {
		port, from = "", hostVariable
	}
	if port == "" && host == "" {
		return nil
	}
	switch host {
	case "":
		host = "127.0.0.1" // a port alone must not open the broker to the network
	case "auto":
		host = ""
	}
	return []Setting{{"listen", net.JoinHostPort(host, cmp.Or(port, "5672")), Place{Variable: from}}}
}

// FromSecretFiles returns the default user, password and virtual host from the files that variables such as RABBITMQ_PASSWORD_FILE and
// MILLRACE_DEFAULT_PASS_FILE name.
func FromSecretFiles(on Machine) (given []Setting, err error) {
	for _, flag := range firstStartFlags {
		for _, name := range variablesOf(flag, on.Variable) {
			from := Place{Variable: name + "_FILE"}
			file, _ := on.Variable(from.Variable)
			if file == "" {
				continue
			}
			value, fault := on.readValue(file)
			if fault == nil && value == "" {
				fault = fmt.Errorf("%s is empty", file)
			}
			if fault != nil {
				err = errors.Join(err, at(from, "", fault))
			} else {
				given = append(given, Setting{flag, value, from})
			}
			break
		}
	}
	return given, err
}

// These match the variables from which the scripts of RabbitMQ's images write settings. The harmless ones only get a warning.
var (
	imageVariables = regexp.MustCompile(`^RABBITMQ_((MANAGEMENT_)?SSL_(\w*FILE|DEPTH|VERIFY|FAIL_IF_NO_PEER_CERT)|MANAGEMENT_BIND_IP|` +
		`VM_MEMORY_\w+|DISK_FREE_\w+|LOAD_DEFINITIONS|DEFINITIONS_FILE|ENABLE_LDAP|CLUSTER_NODE_NAME)$`)
	harmlessImageVariables = regexp.MustCompile(`^RABBITMQ_(\w+_PORT_NUMBER|MANAGEMENT_ALLOW_WEB_ACCESS)$`)
)

// CheckVariables refuses the variables that look like settings and would have no effect. It ignores all others, since the broker may
// share its environment with applications, which have variables such as MILLRACE_HOST. environ is as from os.Environ.
func CheckVariables(flags *pflag.FlagSet, environ []string) (notes []string, err error) {
	known := []string{Variable("config")}
	flags.VisitAll(func(f *pflag.Flag) { known = append(known, Variable(f.Name)) })
	for _, flag := range firstStartFlags {
		known = append(known, Variable(flag)+"_FILE")
	}
	var faults []error
	for _, one := range environ {
		name, value, _ := strings.Cut(one, "=")
		on, isBoolean := boolean(value)
		enabled := on || !isBoolean
		switch {
		case value == "", slices.Contains(known, name):
		case enabled && harmlessImageVariables.MatchString(name):
			notes = append(notes, name+" is ignored; put its setting in the configuration file")
		case enabled && imageVariables.MatchString(name), name == ErlangVariable && strings.Contains(value, "-rabbit"):
			faults = append(faults, errors.New(name+": Millrace does not read this variable; unset it, and put its setting in the configuration file"))
		case name == Variable("temporary"):
			faults = append(faults, errors.New(name+": unknown setting; --temporary works only as a flag"))
		case strings.HasPrefix(name, variablePrefix):
			if meant := meantVariable(name, known); meant != "" {
				faults = append(faults, fmt.Errorf("%s: unknown setting; did you mean %q?", name, meant))
			}
		}
	}
	return notes, joinFaults(faults)
}
