package operate

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
)

var ctlAccess = []ctlCommand{
	{"add_user", "<username> [password]", "user add", `Adding user "$1" ...`, addUser},
	{"delete_user", "<username>", "user delete", `Deleting user "$1" ...`, missing(changing(http.MethodDelete, "/api/users/$1", nil), codeSoftware, `User "$1" does not exist`)},
	{"change_password", "<username> [password]", "user password", `Changing password for user "$1" ...`, changeUser(func(c *ctl, u object) (err error) {
		u["password"], err = c.password(1)
		return err
	})},
	{"clear_password", "<username>", "user password", `Clearing password for user "$1" ...`, changeUser(func(_ *ctl, u object) error { u["password_hash"] = ""; return nil })},
	{"set_user_tags", "<username> [tag…]", "user tags", `Setting tags for user "$1" ...`, changeUser(func(c *ctl, u object) error { u["tags"] = strings.Join(c.args[1:], ","); return nil })},
	{"authenticate_user", "<username> [password]", "status --url", `Authenticating user "$1" ...`, authenticate},
	{"list_users", "", "user ls", "Listing users ...", listing("/api/users", "user", "tags")},
	{
		"set_permissions", "<username> <conf> <write> <read>", "permission set", `Setting permissions for user "$1" in vhost "$p" ...`,
		changing(http.MethodPut, "/api/permissions/$p/$1", func(c *ctl) (any, error) {
			return object{"configure": c.args[1], "write": c.args[2], "read": c.args[3]}, nil
		}),
	},
	{"clear_permissions", "<username>", "permission clear", `Clearing permissions for user "$1" in vhost "$p" ...`, changing(http.MethodDelete, "/api/permissions/$p/$1", nil)},
	{"list_permissions", "", "permission ls", `Listing permissions for vhost "$p" ...`, listing("/api/vhosts/$p/permissions", "user", "configure", "write", "read")},
	{"list_user_permissions", "<username>", "permission ls", `Listing permissions for user "$1" ...`, permissionsOf},
	{
		"set_topic_permissions", "<username> <exchange> <write> <read>", "topic-permission set", `Setting topic permissions on "$2" for user "$1" in vhost "$p" ...`,
		changing(http.MethodPut, "/api/topic-permissions/$p/$1", func(c *ctl) (any, error) {
			return object{"exchange": c.args[1], "write": c.args[2], "read": c.args[3]}, nil
		}),
	},
	{"clear_topic_permissions", "<username> [exchange]", "topic-permission clear", `Clearing topic permissions for user "$1" in vhost "$p" ...`, clearTopics},
	{"list_topic_permissions", "", "topic-permission ls", `Listing topic permissions for vhost "$p" ...`, listing("/api/vhosts/$p/topic-permissions", "user", "exchange", "write", "read")},
	{"add_vhost", "<vhost>", "vhost add", `Adding vhost "$1" ...`, putVHost},
	{"delete_vhost", "<vhost>", "vhost delete", `Deleting vhost "$1" ...`, missing(changing(http.MethodDelete, "/api/vhosts/$1", nil), codeData, noVHost)},
	{"list_vhosts", "[column…]", "vhost ls", "Listing vhosts ...", listing("/api/vhosts", "name")},
	{"set_vhost_limits", "<definition>", "limits set", `Setting vhost limits to "$1" for vhost "$p" ...`, setLimits("vhost-limits")},
	{"clear_vhost_limits", "", "limits clear", `Clearing vhost "$p" limits ...`, clearLimits("vhost-limits")},
	{"list_vhost_limits", "", "limits ls", `Listing limits for vhost "$p" ...`, showLimits("vhost-limits")},
	{"set_user_limits", "<username> <definition>", "limits set", `Setting user limits to "$2" for user "$1" ...`, setLimits("user-limits")},
	{"clear_user_limits", "<username> [limit]", "limits clear", `Clearing user limits for user "$1" ...`, clearLimits("user-limits")},
	{"list_user_limits", "", "limits ls", "Listing user limits ...", showLimits("user-limits")},
}

func clearTopics(c *ctl) error {
	return c.ask(http.MethodDelete, path(append([]string{"topic-permissions", c.flags.vhost}, c.args...)...), nil, nil)
}

func addUser(c *ctl) error {
	var u object
	if err := c.get(&u, "users", c.args[0]); err == nil {
		return failed(codeSoftware, "User %q already exists", c.args[0])
	} else if !isMissing(err) {
		return err
	}
	password, err := c.password(1)
	if err != nil {
		return err
	}
	key := "password"
	if c.isOn("pre-hashed-password") || password == "" {
		key = "password_hash"
	}
	if err := c.ask(http.MethodPut, path("users", c.args[0]), object{key: password, "tags": ""}, nil); err != nil || c.flags.quiet || c.flags.silent {
		return err
	}
	return saying("Done. Don't forget to grant the user permissions to some virtual hosts! See 'rabbitmqctl help set_permissions' to learn more.")(c)
}

// changeUser makes a command that updates an existing user.
func changeUser(change func(*ctl, object) error) func(*ctl) error {
	return func(c *ctl) error {
		var u object
		if err := c.get(&u, "users", c.args[0]); isMissing(err) {
			return failed(codeUnavailable, "User %q does not exist", c.args[0])
		} else if err != nil {
			return err
		}
		next := object{"tags": u.at("tags")}
		if err := change(c, next); err != nil {
			return err
		}
		return c.ask(http.MethodPut, path("users", c.args[0]), next, nil)
	}
}

func authenticate(c *ctl) error {
	password, err := c.password(1)
	if err != nil {
		return err
	}
	err = c.send(c, false, http.MethodPost, path("auth", "check"), object{"name": c.args[0], "password": password}, nil)
	if _, ok := errors.AsType[*refused](err); ok {
		return failed(codeData, "Error: failed to authenticate user %q\nuser '%s' - invalid credentials", c.args[0], c.args[0])
	}
	if err != nil {
		return err
	}
	return saying("Success")(c)
}

func hashOf(c *ctl) error {
	password, err := c.password(0)
	if err != nil {
		return err
	}
	var answer struct{ OK string }
	if algorithm := c.option("hashing-algorithm"); algorithm != "" {
		answer.OK, err = saltedHash(algorithm, password)
	} else {
		err = c.get(&answer, "auth", "hash_password", password)
	}
	if err != nil {
		return err
	}
	return saying(answer.OK)(c)
}

// userTable prints a list that belongs to the user in the first argument.
func (c *ctl) userTable(kind string, fields ...string) error {
	var all []object
	if err := c.get(&all, "users", c.args[0], kind); isMissing(err) {
		return failed(codeUnavailable, "{:no_such_user, %q}", c.args[0])
	} else if err != nil {
		return err
	}
	c.args = nil // table would take them for columns
	return c.table(all, fields...)
}

func permissionsOf(c *ctl) error {
	return c.userTable("permissions", "vhost", "configure", "write", "read")
}

func topicPermissionsOf(c *ctl) error {
	c.flags.noHeaders = true
	return c.userTable("topic-permissions", "vhost", "exchange", "write", "read")
}

// setLimits reads limits, a JSON object, and sets each.
func setLimits(kind string) func(*ctl) error {
	return func(c *ctl) error {
		whose, at := c.flags.vhost, 0
		if kind == "user-limits" {
			whose, at = c.args[0], 1
		}
		limits, err := jsonArgument(c, at)
		if err != nil {
			return err
		}
		for name, n := range limits {
			if err := c.ask(http.MethodPut, path(kind, whose, name), object{"value": n}, nil); err != nil {
				return err
			}
		}
		return nil
	}
}

func clearLimits(kind string) func(*ctl) error {
	return func(c *ctl) error {
		whose, only := c.flags.vhost, ""
		if kind == "user-limits" {
			if whose = c.args[0]; len(c.args) > 1 && c.args[1] != "all" {
				only = c.args[1]
			}
		}
		for _, l := range limitNames {
			if (only == "" || only == l.name) && (kind == "vhost-limits" || l.name != "max-queues") {
				if err := c.ask(http.MethodDelete, path(kind, whose, l.name), nil, nil); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

func showLimits(kind string) func(*ctl) error {
	return func(c *ctl) error {
		if c.flags.global {
			return listing(path(kind), strings.TrimSuffix(kind, "-limits"), "limits")(c)
		}
		at := path(kind, c.flags.vhost)
		if kind == "user-limits" {
			if at = path(kind); c.flags.user != "" {
				at = path(kind, c.flags.user)
			}
		}
		var all []object
		if err := c.ask(http.MethodGet, at, nil, &all); err != nil {
			return err
		}
		for _, o := range all {
			fmt.Fprintln(c.streams.Out, compact(o.at("value")))
		}
		return nil
	}
}
