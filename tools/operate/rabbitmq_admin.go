package operate

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// adminProgram is emulated only as far as Testcontainers needs it to set a broker up. The real program works through the API.
const adminProgram = "rabbitmqadmin"

var ctlAdmin = []ctlCommand{
	{"declare", "<kind> <field=value…>", "definitions import", "", declareObject},
	{"import", "<file>", "definitions import", "", importDefinitions},
}

// declarePaths has the API path for each kind of object. A variable stands for a required field.
var declarePaths = map[string]string{
	"binding": "bindings/$vhost/e/$source/$destination_type/$destination", "exchange": "exchanges/$vhost/$name", "queue": "queues/$vhost/$name",
	"operator_policy": "operator-policies/$vhost/$name", "policy": "policies/$vhost/$name", "parameter": "parameters/$component/$vhost/$name",
	"permission": "permissions/$vhost/$user", "user": "users/$name", "vhost": "vhosts/$name", "vhost_limit": "vhost-limits/$vhost/$name",
}

// jsonFields are the fields whose values are not strings.
var jsonFields = []string{"arguments", "auto_delete", "definition", "durable", "internal", "priority", "tracing", "value"}

// declareAdminFlags ignores the login, because the control socket needs none.
func (c *ctl) declareAdminFlags(f *pflag.FlagSet) {
	f.StringVarP(&c.flags.vhost, "vhost", "V", "/", "")
	f.BoolVarP(&c.flags.quiet, "quiet", "q", false, "")
	f.StringP("username", "u", "", "")
	f.StringP("password", "p", "", "")
}

func declareObject(c *ctl) error {
	kind := c.args[0]
	if declarePaths[kind] == "" {
		return failed(codeUsage, "cannot declare %q; use one of %s", kind, strings.Join(slices.Sorted(maps.Keys(declarePaths)), ", "))
	}
	fields := object{"vhost": c.flags.vhost, "durable": true, "destination_type": "queue"}
	for _, arg := range c.args[1:] {
		switch name, value, ok := strings.Cut(arg, "="); {
		case !ok:
			return failed(codeUsage, "%q is not field=value", arg)
		case !slices.Contains(jsonFields, name):
			fields[name] = value
		case json.Valid([]byte(value)):
			fields[name] = json.RawMessage(value)
		default:
			return failed(codeData, "the value of %s is not valid JSON", name)
		}
	}
	if fields["queue_type"] != nil {
		return failed(codeUsage, "queue_type is not supported; set x-queue-type in arguments")
	}
	fields["destination_type"] = map[string]string{"queue": "q", "exchange": "e"}[fields.text("destination_type")]
	var absent []string
	at := os.Expand(declarePaths[kind], func(name string) string {
		if fields.text(name) == "" {
			absent = append(absent, name)
		}
		return url.PathEscape(fields.text(name))
	})
	if len(absent) > 0 {
		return failed(codeUsage, "missing or invalid: %s", strings.Join(absent, ", "))
	}
	method := http.MethodPut
	if kind == "binding" {
		method = http.MethodPost
	}
	if err := c.ask(method, "/api/"+at, fields, nil); err != nil || c.flags.quiet {
		return err
	}
	return saying(kind + " declared")(c)
}
