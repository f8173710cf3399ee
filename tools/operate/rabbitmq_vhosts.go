package operate

import (
	"errors"
	"net/http"
	"strings"
)

var ctlVHosts = []ctlCommand{
	{"add_vhost", "<vhost>", "vhost add", `Adding vhost "$1" ...`, putVHost},
	{"delete_vhost", "<vhost>", "vhost delete", `Deleting vhost "$1" ...`, ofVHost(deleteVHost)},
	{"list_vhosts", "[column…]", "vhost ls", "Listing vhosts ...", listing("/api/vhosts", "name")},
	{"set_vhost_tags", "<vhost> [tag…]", "vhost add", `Setting tags for virtual host "$1" to [$*] ...`, missing(setVHostTags, codeData, `Virtual host "$1" does not exist`)},
	{"update_vhost_metadata", "<vhost>", "vhost add", `Updating metadata of vhost "$1" ...`, ofVHost(updateVHost)},
	{"enable_vhost_deletion_protection", "<vhost>", "(HTTP API)", `Protecting virtual host "$1" from removal by updating its metadata...`, protectVHost(http.MethodPost)},
	{"disable_vhost_deletion_protection", "<vhost>", "(HTTP API)", `Removing deletion protection from virtual host "$1" by updating its metadata...`, protectVHost(http.MethodDelete)},
	{"set_permissions_globally", "<username> <conf> <write> <read>", "permission set", `Setting permissions for user "$1" in all virtual hosts ...`, permitting(permitEverywhere)},
}

func protectVHost(method string) func(*ctl) error {
	return ofVHost(changing(method, "/api/vhosts/$1/deletion/protection", nil))
}

// ofVHost is for a command whose first argument must be a virtual host.
func ofVHost(do func(*ctl) error) func(*ctl) error {
	return func(c *ctl) error {
		if err := do(c); !isMissing(err) {
			return err
		}
		return noVHost(c.args[0])
	}
}

func deleteVHost(c *ctl) error {
	const protected = "Cannot delete this virtual host: it is protected from deletion. To lift the protection, inspect and update its metadata"
	err := c.ask(http.MethodDelete, path("vhosts", c.args[0]), nil, nil)
	switch answer, ok := errors.AsType[*refused](err); {
	case !ok || answer.status != http.StatusPreconditionFailed:
		return err
	case c.wantsJSON():
		return failedInJSON(c.fromNode(object{"reason": protected}))
	}
	return failed(codeData, protected)
}

func setVHostTags(c *ctl) error {
	if err := c.get(nil, "vhosts", c.args[0]); err != nil {
		return err
	}
	return c.ask(http.MethodPut, path("vhosts", c.args[0]), object{"tags": c.args[1:]}, nil)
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
		metadata["protected_from_deletion"] = c.isOn("protected-from-deletion")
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
