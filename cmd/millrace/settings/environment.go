package settings

import (
	"cmp"
	"errors"
	"fmt"
	"net"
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

// otherVariables are the prefixes of MILLRACE_ variables that are not settings. Kubernetes sets some for a service called millrace.
var otherVariables = []string{"CA_FILE", "CONFIG", "IMAGE", "URL", "TEST_", "SERVICE_", "PORT", "DEFAULT_USER_FILE", "DEFAULT_PASS_FILE", "DEFAULT_VHOST_FILE"}

// imageVariables match the variables from which the scripts of RabbitMQ's images write settings.
var imageVariables = []string{
	"RABBITMQ_SSL_*", "RABBITMQ_MANAGEMENT_SSL_*", "RABBITMQ_*_PORT_NUMBER", "RABBITMQ_MANAGEMENT_BIND_IP", "RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS",
	"RABBITMQ_VM_MEMORY_*", "RABBITMQ_DISK_FREE_*", "RABBITMQ_LOAD_DEFINITIONS", "RABBITMQ_DEFINITIONS_FILE", "RABBITMQ_ENABLE_LDAP",
	"RABBITMQ_CLUSTER_NODE_NAME", "RABBITMQ_ADVANCED_CONFIG_FILE",
}

// MisspeltVariables returns notes about variables that look like settings and have no effect. environ is as from os.Environ.
func MisspeltVariables(flags *pflag.FlagSet, environ []string) (notes []string) {
	var names, foreign []string
	flags.VisitAll(func(f *pflag.Flag) { names = append(names, Variable(f.Name)) })
	for _, one := range environ {
		name, value, _ := strings.Cut(one, "=")
		if on, ok := boolean(value); value != "" && (on || !ok) && slices.ContainsFunc(imageVariables, func(p string) bool { return matches(p, name) }) ||
			name == ErlangVariable && strings.Contains(value, "-rabbit") {
			foreign = append(foreign, name)
		}
		own, ours := strings.CutPrefix(name, variablePrefix)
		if !ours || slices.Contains(names, name) || slices.ContainsFunc(otherVariables, func(other string) bool { return strings.HasPrefix(own, other) }) {
			continue
		}
		alike := slices.DeleteFunc(slices.Clone(names), func(other string) bool { // the prefix must not make them alike
			return command.Suggestion(own, []string{strings.TrimPrefix(other, variablePrefix)}) == ""
		})
		if len(alike) > 0 {
			notes = append(notes, name+" is unknown and ignored"+command.Suggestion(name, alike))
		}
	}
	if len(foreign) > 0 {
		notes = append(notes, "these variables are ignored; put their settings in the configuration file: "+strings.Join(foreign, ", "))
	}
	return notes
}
