package operate

import (
	"maps"
	"net/http"
	"slices"
)

var ctlLimits = []ctlCommand{
	{"set_vhost_limits", "<definition>", "limits set", `Setting vhost limits to "$1" for vhost "$p" ...`, inVHost(inWords(setVHostLimits))},
	{"clear_vhost_limits", "", "limits clear", `Clearing vhost "$p" limits ...`, inVHost(clearVHostLimits)},
	{"list_vhost_limits", "", "limits ls", "", listVHostLimits},
	{"set_user_limits", "<username> <definition>", "limits set", `Setting user limits to "$2" for user "$1" ...`, ofUser(inWords(setUserLimits))},
	{"clear_user_limits", "<username> [limit]", "limits clear", "", ofUser(clearUserLimits)},
	{"list_user_limits", "", "limits ls", "", listUserLimits},
}

// ofUser makes a failed command name the user in its first argument, if that is missing.
func ofUser(do func(*ctl) error) func(*ctl) error {
	return func(c *ctl) error {
		err := do(c)
		if err != nil && c.lacks("users", c.args[0]) {
			return noSuchUser(c.args[0])
		}
		return err
	}
}

// limitsOf returns the limits of a virtual host or a user. The map is never nil.
func (c *ctl) limitsOf(kind, name string) (map[string]any, error) {
	limits := make(map[string]any)
	all, err := c.rows(path(kind, name))
	for _, o := range all {
		value, _ := o["value"].(map[string]any)
		maps.Copy(limits, value)
	}
	return limits, err
}

// setVHostLimits replaces the two limits that RabbitMQ has, and keeps Millrace's own. It sets them as a parameter, which can hold -1:
// Ansible expects to read that back.
func setVHostLimits(c *ctl) error {
	given, err := jsonArgument(c, 0)
	if err != nil {
		return err
	}
	limits, err := c.limitsOf("vhost-limits", c.flags.vhost)
	if err != nil {
		return err
	}
	delete(limits, "max-connections")
	delete(limits, "max-queues")
	for name, n := range given {
		limits[name] = n
	}
	return c.ask(http.MethodPut, path("parameters", "vhost-limits", c.flags.vhost, "limits"), object{"value": limits}, nil)
}

func clearVHostLimits(c *ctl) error {
	limits, err := c.limitsOf("vhost-limits", c.flags.vhost)
	if err != nil {
		return err
	}
	if len(limits) == 0 {
		return c.get(nil, "vhosts", c.flags.vhost)
	}
	return c.ask(http.MethodDelete, path("parameters", "vhost-limits", c.flags.vhost, "limits"), nil, nil)
}

func listVHostLimits(c *ctl) error {
	if c.flags.global {
		c.announce("Listing limits for all vhosts ...")
		return fixedListing("/api/vhost-limits", "vhost", "limits")(c)
	}
	c.announce(c.expand(`Listing limits for vhost "$p" ...`))
	switch limits, err := c.limitsOf("vhost-limits", c.flags.vhost); {
	case len(limits) > 0:
		return c.value(jsonText(limits), jsonText(limits))
	case c.lacks("vhosts", c.flags.vhost):
		return noVHost(c.flags.vhost)
	case err != nil:
		return err
	}
	return c.fixedTable(nil)
}

func setUserLimits(c *ctl) error {
	limits, err := jsonArgument(c, 1)
	if err != nil {
		return err
	}
	for name, n := range limits {
		if err := c.ask(http.MethodPut, path("user-limits", c.args[0], name), object{"value": n}, nil); err != nil {
			return err
		}
	}
	return nil
}

func clearUserLimits(c *ctl) error {
	all := len(c.args) == 1 || c.args[1] == "all"
	if !all && !slices.ContainsFunc(limitNames, func(l struct{ name, about string }) bool { return l.name == c.args[1] }) {
		return invalid("unknown limit %q; 'millrace limits set --help' lists the limits", c.args[1])
	}
	if all {
		c.announce(c.expand(`Clearing all limits for user "$1" ...`))
	} else {
		c.announce(c.expand(`Clearing "$2" limit for user "$1" ...`))
	}
	limits, err := c.limitsOf("user-limits", c.args[0])
	for name := range limits {
		if err == nil && (all || name == c.args[1]) {
			err = c.ask(http.MethodDelete, path("user-limits", c.args[0], name), nil, nil)
		}
	}
	return err
}

func listUserLimits(c *ctl) error {
	if c.flags.global {
		c.announce("Listing limits for all users ...")
		return fixedListing("/api/user-limits", "user", "limits")(c)
	}
	c.announce(`Listing limits for user "` + c.flags.user + `" ...`)
	limits, err := c.limitsOf("user-limits", c.flags.user)
	if isMissing(err) {
		return noSuchUser(c.flags.user)
	} else if err != nil {
		return err
	}
	return c.message(jsonText(limits))
}
