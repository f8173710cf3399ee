package operate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	amqpclient "github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

// The options of rabbitmqadmin, each with its letter after a colon. adminFields describe an object.
var (
	adminOptions = strings.Fields(`vhost:V username:u password:p host:H port:P base-uri:U path-prefix config:c node:N tls-ca-cert-file
		format:f sort:S depth:d table-style output file`)
	adminSwitches = strings.Fields(`quiet:q verbose:v use-tls:s insecure:k sort-reverse:R non-interactive idempotently tracing stdin stdout
		approve dry-run fail-fast strict`)
	adminFields = strings.Fields(`name password-hash hashing-algorithm tags default-queue-type description configure write read type durable
		auto-delete arguments source destination destination-type routing-key component value pattern apply-to priority definition
		override-name definition-key definition-keys new-value name-pattern`)
)

// adminAliases are other names of options, on the command line, in the environment and in the configuration file.
var adminAliases = map[string]string{
	"user": "username", "hostname": "host", "applies-to": "apply-to", "request-timeout": "timeout", "virtual-host": "vhost", "declare-vhost": "vhost",
	"ssl": "use-tls", "tls": "use-tls", "ssl-insecure": "insecure", "ssl-ca-cert-file": "tls-ca-cert-file", "ca-certificate-bundle-path": "tls-ca-cert-file",
	"target-host": "host", "target-port": "port", "target-vhost": "vhost", "api-path-prefix": "path-prefix", "config-file-path": "config",
	"node-alias": "node", "quiet-mode": "quiet", "non-interactive-mode": "non-interactive",
}

// jsonFields are the fields whose values are not strings.
var jsonFields = []string{"arguments", "auto_delete", "definition", "durable", "internal", "priority", "tracing", "value"}

func declareAdminFlags(f *pflag.FlagSet) {
	f.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		name = strings.ReplaceAll(name, "_", "-")
		return pflag.NormalizedName(cmp.Or(adminAliases[name], name))
	})
	for _, option := range slices.Concat(adminOptions, adminFields) {
		name, letter, _ := strings.Cut(option, ":")
		f.StringP(name, letter, "", "")
	}
	for _, option := range adminSwitches {
		name, letter, _ := strings.Cut(option, ":")
		f.BoolP(name, letter, false, "")
	}
	f.IntP("timeout", "t", 0, "")
	f.Uint16("page", 1, "")
	f.Uint16("page-size", 100, "")
}

// parse reads the command line. Version 2 uses --username and --password for the login before the command, and for a user after it.
func (a *admin) parse(args []string) error {
	f, late := a.options, map[string]string{}
	declareAdminFlags(f)
	err := f.ParseAll(args, func(flag *pflag.Flag, value string) error {
		if f.NArg() > 1 && (flag.Name == "username" || flag.Name == "password") {
			late[flag.Name] = value
			return nil
		}
		return f.Set(flag.Name, value)
	})
	a.readCommand()
	if _, actionErr := a.action(); err != nil && f.NArg() > 1 {
		return cmp.Or(actionErr, err) // name an unsupported command, not its first option
	}
	for name, value := range late {
		switch isV2 := len(a.args) == 0; {
		case isV2 && name == "password" && a.kind == "user" && a.verb == "declare":
			a.fields["password"] = value
		case isV2 && name == "username" && (a.kind == "permission" && a.verb != "list" || strings.HasPrefix(a.kind, "user_")):
			a.fields["user"] = value
		default:
			err = cmp.Or(err, f.Set(name, value))
		}
	}
	return cmp.Or(err, a.readEnvironment(), a.readConfig(), a.readFields())
}

func (a *admin) readFields() error {
	given := []string{"vhost=" + cmp.Or(a.option("vhost"), "/")}
	a.options.Visit(func(f *pflag.Flag) {
		if slices.Contains(adminFields, f.Name) || f.Name == "tracing" {
			given = append(given, f.Name+"="+f.Value.String())
		}
	})
	if a.verb == "declare" || a.verb == "delete" {
		given = append(given, a.args...)
	}
	for _, arg := range given {
		name, value, ok := strings.Cut(arg, "=")
		if !ok {
			return fmt.Errorf("%q is not field=value", arg)
		}
		a.fields[strings.ReplaceAll(name, "-", "_")] = value
	}
	return nil
}

// decodeFields turns the texts of jsonFields into JSON values.
func (a *admin) decodeFields() error {
	for _, name := range jsonFields {
		text, given := a.fields[name].(string)
		if !given {
			continue
		}
		if text == "True" || text == "False" {
			text = strings.ToLower(text)
		}
		if !json.Valid([]byte(text)) {
			return failed(codeData, "the value of %s is not valid JSON", name)
		}
		a.fields[name] = json.RawMessage(text)
	}
	return nil
}

// setDefault sets an option that has not been given yet.
func (a *admin) setDefault(name, value string) error {
	switch flag := a.options.Lookup(name); {
	case flag == nil:
		fmt.Fprintf(a.streams.Err, "warning: the setting %q is ignored\n", name)
	case !flag.Changed && value != "":
		return a.options.Set(name, value)
	}
	return nil
}

func (a *admin) readEnvironment() (err error) {
	for _, variable := range os.Environ() {
		if setting, ok := strings.CutPrefix(variable, "RABBITMQADMIN_"); ok {
			name, value, _ := strings.Cut(setting, "=")
			err = cmp.Or(err, a.setDefault(strings.ToLower(name), value))
		}
	}
	return err
}

// readConfig reads a section of the configuration file, in INI or TOML. The default file may describe a RabbitMQ, so it needs --node.
func (a *admin) readConfig() error {
	if a.option("config") == "" && a.option("node") == "" {
		return nil
	}
	text, err := os.ReadFile(cmp.Or(a.option("config"), filepath.Join(os.Getenv("HOME"), ".rabbitmqadmin.conf")))
	heading := "[" + cmp.Or(a.option("node"), "default") + "]"
	_, section, found := strings.Cut("\n"+string(text), "\n"+heading)
	if !found {
		return cmp.Or(err, fmt.Errorf("the configuration file has no section %s", heading))
	}
	section, _, _ = strings.Cut(section, "\n[")
	for line := range strings.Lines(section) {
		if name, value, ok := strings.Cut(line, "="); ok && !strings.ContainsAny(name, "#;") {
			err = cmp.Or(err, a.setDefault(strings.TrimSpace(name), strings.Trim(strings.TrimSpace(value), `"'`)))
		}
	}
	return err
}

// connect uses HTTP if the options name an address. Otherwise it finds the broker as the other commands do.
func (a *admin) connect() (err error) {
	if a.option("host")+a.option("port")+a.option("base-uri") != "" || a.isOn("use-tls") {
		if err := a.setURL(); err != nil {
			return err
		}
	}
	readOnly := strings.HasPrefix(a.verb, "list") || strings.HasPrefix(a.verb, "export") || a.verb == "show"
	if a.client, err = connect(a.options, readOnly, a.streams.Err); err == nil && remote.IsURL(a.chosen.Address) {
		if trust := (amqpclient.TLS{CA: a.option("tls-ca-cert-file"), Insecure: a.isOn("insecure")}); trust != (amqpclient.TLS{}) {
			_, err = a.broker.AMQP(trust) // it sets the trust for all requests
		}
	}
	return err
}

func (a *admin) setURL() error {
	scheme, port := "http://", "15672"
	if a.isOn("use-tls") {
		scheme, port = "https://", "15671"
	}
	u, err := url.Parse(cmp.Or(a.option("base-uri"), scheme+net.JoinHostPort(cmp.Or(a.option("host"), "127.0.0.1"), cmp.Or(a.option("port"), port))))
	if err != nil { // its text may have a password
		return failed(codeUsage, "the host, the port or the base URI is not valid")
	}
	u.Path = strings.TrimSuffix(strings.TrimRight(cmp.Or(a.option("path-prefix"), u.Path), "/"), "/api")
	if u.User == nil {
		u.User = url.UserPassword(cmp.Or(a.option("username"), "guest"), cmp.Or(a.option("password"), "guest"))
	}
	return a.setDefault("url", u.String())
}
