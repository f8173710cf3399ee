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

	"github.com/millrace-mq/millrace/tools/command"
)

const variablePrefix = "MILLRACE_"

// Variable returns the name of the environment variable that sets a flag.
func Variable(flag string) string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// rabbitMQVariables are the variables of RabbitMQ, and then of Bitnami's image, by flag.
var rabbitMQVariables = map[string][]string{
	"default-user":  {"RABBITMQ_DEFAULT_USER", "RABBITMQ_USERNAME"},
	"default-pass":  {"RABBITMQ_DEFAULT_PASS", "RABBITMQ_PASSWORD"},
	"default-vhost": {"RABBITMQ_DEFAULT_VHOST", "RABBITMQ_VHOST"},
}

// FromEnvironment returns the settings in the environment. An empty variable counts as unset.
func FromEnvironment(flags *pflag.FlagSet, env func(string) (string, bool)) (given []Setting) {
	given = nodeAddress(env)
	flags.VisitAll(func(f *pflag.Flag) {
		for _, name := range append([]string{Variable(f.Name)}, rabbitMQVariables[f.Name]...) {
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
	for _, flag := range []string{"default-user", "default-pass", "default-vhost"} {
		for _, name := range append([]string{Variable(flag)}, rabbitMQVariables[flag]...) {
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

// otherVariables match the MILLRACE_ variables that are not settings, without that prefix.
var otherVariables = regexp.MustCompile(`^(` +
	`CA_FILE|CONFIG|IMAGE|URL|VERSION|DEFAULT_(USER|PASS|VHOST)_FILE|` +
	`TEST_.*|API|LAG|QUICK|RESULTS|SLOW_DISK|SOAK|SRC|` + // of tests
	`(.*_)?(SERVICE_HOST|SERVICE_PORT(_.*)?|PORT_\d+_(TCP|UDP|SCTP)(_.*)?)|NAME|ENV_.*` + // of Kubernetes' services and Docker's links
	`)$`)

// serviceURL is the value of the variable NAME_PORT that Kubernetes sets for a service.
var serviceURL = regexp.MustCompile(`^(tcp|udp|sctp)://`)

// imageVariables match the variables from which the scripts of RabbitMQ's images write settings. The harmless ones only get a warning.
var (
	imageVariables = []string{
		"RABBITMQ_SSL_*", "RABBITMQ_MANAGEMENT_SSL_*", "RABBITMQ_MANAGEMENT_BIND_IP", "RABBITMQ_VM_MEMORY_*", "RABBITMQ_DISK_FREE_*",
		"RABBITMQ_LOAD_DEFINITIONS", "RABBITMQ_DEFINITIONS_FILE", "RABBITMQ_ENABLE_LDAP", "RABBITMQ_CLUSTER_NODE_NAME",
	}
	harmlessImageVariables = []string{"RABBITMQ_*_PORT_NUMBER", "RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS"}
)

// CheckVariables refuses the variables that look like settings and would have no effect. environ is as from os.Environ.
func CheckVariables(flags *pflag.FlagSet, environ []string) (notes []string, err error) {
	var names []string
	flags.VisitAll(func(f *pflag.Flag) { names = append(names, strings.TrimPrefix(Variable(f.Name), variablePrefix)) })
	var faults []error
	for _, one := range environ {
		name, value, _ := strings.Cut(one, "=")
		own, ours := strings.CutPrefix(name, variablePrefix)
		isIn := func(patterns []string) bool {
			on, isBoolean := boolean(value)
			return (on || !isBoolean) && slices.ContainsFunc(patterns, func(p string) bool { return matches(p, name) })
		}
		switch {
		case value == "", strings.HasSuffix(name, "_PORT") && serviceURL.MatchString(value):
		case isIn(harmlessImageVariables):
			notes = append(notes, name+" is ignored; put its setting in the configuration file")
		case isIn(imageVariables), name == ErlangVariable && strings.Contains(value, "-rabbit"):
			faults = append(faults, errors.New(name+": Millrace does not read this variable; unset it, and put its setting in the configuration file"))
		case ours && !slices.Contains(names, own) && !otherVariables.MatchString(own):
			advice := strings.ReplaceAll(command.Suggestion(own, names), ` "`, ` "`+variablePrefix) // the prefix must not make names alike
			faults = append(faults, errors.New(name+": unknown setting"+cmp.Or(advice, "; correct it or unset it")))
		}
	}
	return notes, joinFaults(faults)
}
