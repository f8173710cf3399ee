package operate

import (
	"net/http"
	"strings"
)

const noVHost = "Virtual host '$1' does not exist"

var ctlVHosts = []ctlCommand{
	{"update_vhost_metadata", "<vhost>", "vhost add", `Updating metadata of vhost "$1" ...`, missing(updateVHost, codeData, noVHost)},
	{"enable_vhost_deletion_protection", "<vhost>", "(HTTP API)", `Protecting vhost "$1" from deletion ...`, protectVHost(http.MethodPost)},
	{"disable_vhost_deletion_protection", "<vhost>", "(HTTP API)", `Removing deletion protection from vhost "$1" ...`, protectVHost(http.MethodDelete)},
	{"set_permissions_globally", "<username> <conf> <write> <read>", "permission set", `Setting permissions for user "$1" in all virtual hosts ...`, permitEverywhere},
}

func protectVHost(method string) func(*ctl) error {
	return missing(changing(method, "/api/vhosts/$1/deletion/protection", nil), codeData, noVHost)
}

// putVHost sends only the options that are given, so that the others keep their values.
func putVHost(c *ctl) error {
	metadata := object{}
	for _, name := range []string{"description", "tags", "default-queue-type"} {
		if flag := c.options.Lookup(name); flag.Changed {
			metadata[strings.ReplaceAll(name, "-", "_")] = flag.Value.String()
		}
	}
	if c.options.Changed("protected-from-deletion") || c.isOn("no-protected-from-deletion") {
		metadata["protected_from_deletion"] = c.isOn("protected-from-deletion") && strings.Join(c.args[1:], "") != "false"
	}
	return c.ask(http.MethodPut, path("vhosts", c.args[0]), metadata, nil)
}

func updateVHost(c *ctl) error {
	if err := c.get(nil, "vhosts", c.args[0]); err != nil {
		return err
	}
	return putVHost(c)
}

func permitEverywhere(c *ctl) error {
	var all []object
	if err := c.get(&all, "vhosts"); err != nil {
		return err
	}
	permission := object{"configure": c.args[1], "write": c.args[2], "read": c.args[3]}
	for _, v := range all {
		if err := c.ask(http.MethodPut, path("permissions", v.text("name"), c.args[0]), permission, nil); err != nil {
			return err
		}
	}
	return nil
}
