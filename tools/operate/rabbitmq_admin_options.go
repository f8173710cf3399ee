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

// readFields collects the fields from options and from field=value. It refuses what the command has no use for.
func (a *admin) readFields() error {
	if _, err := a.action(); err != nil || a.isOn("help") {
		return nil // the caller reports that first
	}
	var given []string
	a.options.Visit(func(f *pflag.Flag) {
		if slices.Contains(adminFields, f.Name) || hasWord("tracing dry-run file", f.Name) {
			given = append(given, f.Name+"="+f.Value.String())
		}
	})
	if a.verb == "declare" || a.verb == "delete" {
		given = append(given, a.args...)
	} else if err := a.checkArguments(); err != nil {
		return err
	}
	known := a.knownFields()
	for _, arg := range given {
		name, value, ok := strings.Cut(arg, "=")
		switch name = strings.ReplaceAll(name, "-", "_"); {
		case !ok:
			return fmt.Errorf("%q is not field=value", arg)
		case !hasWord(known, name):
			return fmt.Errorf("this command has no field %q; it takes: %s", name, cmp.Or(strings.Join(strings.Fields(known), ", "), "none"))
		case a.fields[name] != nil:
			return fmt.Errorf("the field %q is given twice", name)
		}
		a.fields[name] = value
	}
	if a.fields["vhost"] == nil {
		a.fields["vhost"] = cmp.Or(a.option("vhost"), "/")
	}
	return nil
}

// declaredFields are the fields that 'declare' takes, besides those in the path of the kind.
var declaredFields = map[string]string{
	"binding": "routing_key arguments", "exchange": "type durable auto_delete internal arguments",
	"queue":  "type queue_type durable auto_delete arguments node",
	"policy": "pattern definition priority apply_to", "operator_policy": "pattern definition priority apply_to",
	"user": "password password_hash hashing_algorithm tags", "permission": "configure write read",
	"vhost":     "tracing description tags default_queue_type",
	"parameter": "value", "global_parameter": "value", "user_limit": "value", "vhost_limit": "value",
}

// verbFields are the fields of the other verbs.
var verbFields = map[string]string{
	"enable": "name", "enable_deletion_protection": "name", "disable_deletion_protection": "name",
	"delete_multiple": "name_pattern dry_run", "salt_and_hash": "hashing_algorithm",
	"import": "file", "import_into_vhost": "file", "export": "file", "export_from_vhost": "file",
	"list": "component user", "list_all": "component", "list_in": "component apply_to", "list_matching_object": "name type",
	"patch": "name definition", "declare_override": "name override_name definition", "declare_blanket": "name apply_to definition",
	"update_definition": "name definition_key new_value", "delete_definition_keys": "name definition_keys",
	"update_definitions_of_all": "definition_key new_value", "update_definitions_of_all_in": "definition_key new_value",
	"delete_definition_keys_from_all": "definition_keys", "delete_definition_keys_from_all_in": "definition_keys",
}

// knownFields returns the names of the command's fields, with spaces between them.
func (a *admin) knownFields() (known string) {
	for _, part := range strings.Split(adminKinds[a.kind].one, "/$")[1:] {
		known += strings.TrimSuffix(part, "/e") + " "
	}
	switch {
	case a.verb == "declare":
		return known + declaredFields[a.kind]
	case a.verb == "delete" && a.kind == "binding":
		return known + "routing_key arguments properties_key"
	case a.verb == "delete":
		return known
	}
	return verbFields[a.verb]
}

// checkArguments refuses extra arguments of a command that takes no field=value.
func (a *admin) checkArguments() error {
	most := 0
	switch {
	case strings.HasPrefix(a.verb, "list"), a.verb == "show", strings.HasPrefix(a.verb, "delete_definition_keys"): // columns or keys
		if most = slices.IndexFunc(a.args, func(arg string) bool { return strings.Contains(arg, "=") }); most < 0 {
			return nil
		}
	case a.kind == "password", a.kind == "definition" && a.option("file") == "":
		most = 1
	}
	if len(a.args) > most {
		return fmt.Errorf("unexpected argument %q", a.args[most])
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
		return fmt.Errorf("unknown setting %q in the configuration file or in a variable RABBITMQADMIN_…", name)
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

// readConfig reads a section of the configuration file, in INI or TOML. Only the default section of the default file may be missing.
func (a *admin) readConfig() error {
	file := cmp.Or(a.option("config"), filepath.Join(os.Getenv("HOME"), ".rabbitmqadmin.conf"))
	optional := a.option("config") == "" && a.option("node") == ""
	if _, err := os.Stat(file); optional && err != nil {
		return nil // there is none, or sudo -u has kept another user's HOME
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	wanted, section, found := cmp.Or(a.option("node"), "default"), "", false
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		switch at := strings.IndexAny(line, "=:"); {
		case line == "" || line[0] == '#' || line[0] == ';':
		case line[0] == '[':
			section, _, _ = strings.Cut(line[1:], "]")
			section = strings.Trim(section, ` "'`)
			found = found || section == wanted
		case section != wanted:
		case at < 0:
			return fmt.Errorf("the section [%s] of the configuration file has a line without '='", wanted)
		default:
			if err := a.setDefault(strings.TrimSpace(line[:at]), strings.Trim(strings.TrimSpace(line[at+1:]), `"'`)); err != nil {
				return err
			}
		}
	}
	if !found && !optional {
		return fmt.Errorf("the configuration file has no section [%s]", wanted)
	}
	return nil
}

// connect uses HTTP if the options name an address. Otherwise it finds the broker as the other commands do.
func (a *admin) connect() (err error) {
	if a.option("host")+a.option("port")+a.option("base-uri") != "" || a.isOn("use-tls") {
		if a.options.Changed("url") || a.options.Changed("data") {
			return failed(codeUsage, "an option, a variable or the configuration file names a broker already; leave out --url and --data")
		}
		if err := a.setURL(); err != nil {
			return err
		}
	}
	if a.client, err = connect(a.options, a.streams.Err); err == nil && remote.IsURL(a.chosen.Address) {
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
