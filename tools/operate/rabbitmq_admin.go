package operate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// adminProgram is emulated for setup scripts, in the syntax of version 1 (declare user name=ann) and 2 (users declare --name ann).
const adminProgram = "rabbitmqadmin"

// ctlAdmin is only for the help; [admin.action] finds the commands.
var ctlAdmin = []ctlCommand{
	{name: "declare", equivalent: "definitions import"},
	{name: "delete", equivalent: "user delete, vhost delete, …"},
	{name: "list", equivalent: "user ls, vhost ls, …"},
	{name: "import", equivalent: "definitions import"},
	{name: "export", equivalent: "definitions export"},
}

// admin is one invocation of rabbitmqadmin.
type admin struct {
	*ctl
	kind, verb string // the kind is in the singular
	fields     object // from field=value and from options; the names have underscores
}

// adminActions are the commands other than declare, delete and list, by kind and verb.
var adminActions = map[string]func(*admin) error{
	"definition import": (*admin).importFile, "definition import_into_vhost": (*admin).importFile,
	"definition export": (*admin).exportFile, "definition export_from_vhost": (*admin).exportFile,
	"feature_flag enable":               adminRequest("PUT", "feature-flags/$name/enable"),
	"feature_flag enable_all":           adminRequest("GET", "feature-flags"), // all are always enabled
	"vhost enable_deletion_protection":  adminRequest("POST", "vhosts/$name/deletion/protection"),
	"vhost disable_deletion_protection": adminRequest("DELETE", "vhosts/$name/deletion/protection"),
	"vhost delete_multiple":             (*admin).deleteVHosts,
	"password salt_and_hash":            (*admin).printHash,
	"overview show":                     (*admin).showOverview,
}

// adminLists are other names for the list of a kind.
var adminLists = map[string]string{
	"user permissions": "permission", "user connections": "user_connection", "user limits": "user_limit",
	"deprecated_feature list_used": "deprecated_features_in_use",
}

func (c *ctl) runAdmin(f *pflag.FlagSet, args []string) error {
	a := &admin{ctl: c, fields: object{}}
	if err := a.parse(args); err != nil {
		return failed(codeUsage, "%s", err)
	}
	if a.isOn("help") || f.Arg(0) == "help" {
		return saying(ctlHelp(adminProgram) + "\nThe syntax of version 2 works too, as in 'users declare --name ann --password secret'.")(c)
	}
	do, err := a.action()
	if err != nil {
		return err
	}
	if seconds, _ := f.GetInt("timeout"); seconds > 0 {
		var cancel context.CancelFunc
		c.Context, cancel = context.WithTimeout(c.Context, time.Duration(seconds)*time.Second)
		defer cancel()
	}
	if a.kind == "password" { // needs no broker
		return do(a)
	}
	if err := a.connect(); err != nil {
		return err
	}
	if !a.isOn("quiet") {
		defer c.sayIfChanged(c.streams.Err)
	}
	if err := do(a); err != nil || !strings.HasPrefix(a.verb, "list") {
		return err
	}
	return c.failIfIncomplete()
}

// readCommand takes the kind and the verb off the arguments. They may come in either order.
func (a *admin) readCommand() {
	first, second := a.options.Arg(0), a.options.Arg(1)
	a.args = a.options.Args()[min(2, a.options.NArg()):]
	switch {
	case (first == "import" || first == "export") && second != "definitions":
		first, second, a.args = "definitions", first, a.options.Args()[1:]
	case slices.Contains([]string{"declare", "delete", "list", "import", "export", "show"}, first):
		first, second = second, first
	}
	a.kind = strings.TrimSuffix(strings.Replace(first, "policies", "policy", 1), "s")
	a.verb = cmp.Or(map[string]string{"set": "declare", "update": "declare", "clear": "delete"}[second], second)
	if kind := adminLists[a.kind+" "+a.verb]; kind != "" {
		a.kind, a.verb = kind, "list"
	}
}

func (a *admin) action() (func(*admin) error, error) {
	switch kind, name := adminKinds[a.kind], a.kind+" "+a.verb; {
	case adminActions[name] != nil:
		return adminActions[name], nil
	case strings.HasSuffix(a.kind, "policy") && kind.one != "" && adminPolicyActions[a.verb] != nil:
		return adminPolicyActions[a.verb], nil
	case a.verb == "declare" && kind.one != "":
		return (*admin).declareObject, nil
	case a.verb == "declare":
		return nil, failed(codeUsage, "cannot declare %q; use one of %s", a.kind, declarableKinds())
	case a.verb == "delete" && kind.one != "":
		return (*admin).deleteObject, nil
	case slices.Contains([]string{"list", "list_all", "list_in"}, a.verb) && kind.all != "":
		return (*admin).list, nil
	}
	name := strings.TrimSpace(a.options.Arg(0) + " " + a.options.Arg(1))
	return nil, failed(codeUsage, "Command '%s' not found. \nRun '%s help' to list the supported commands.", name, adminProgram)
}

// need fails unless the fields are given.
func (a *admin) need(names ...string) error {
	if names = slices.DeleteFunc(names, func(name string) bool { return a.fields[name] != nil && a.fields[name] != "" }); len(names) > 0 {
		return failed(codeUsage, "missing or invalid: %s", strings.Join(names, ", "))
	}
	return nil
}

// report prints a line about a change, unless the change has failed.
func (a *admin) report(done string, err error) error {
	if err == nil && !a.isOn("quiet") {
		_, err = fmt.Fprintln(a.streams.Out, a.kind, done)
	}
	return err
}
