package mosquitto

import (
	"fmt"
	"slices"
	"strings"
)

// guest is the broker's default user for anonymous clients. By default it may only connect from localhost.
const guest = "guest"

// addAnonymousUser creates the user that clients without a user name log in as, if there are such clients. It gets the ACL's topic lines
// before the first user line.
func (c *conversion) addAnonymousUser() error {
	// An ACL that names guest, who has no password, was prepared for anonymous clients.
	prepared := c.rules.users[guest] != nil && c.hashes[guest] == "" && c.Config == nil
	wanted := c.AnonymousUser != "" || prepared || c.rules.anonymous.count() > 0
	if c.Config != nil && c.AnonymousUser == "" {
		wanted = c.Config.allowsAnonymous()
	}
	if !wanted {
		if c.Config == nil && c.hashes[guest] == "" {
			c.notef("anonymous clients get no user: start the broker with --mqtt-no-anonymous, or convert again with --anonymous-user anonymous")
		}
		return nil
	}
	taken := func(name string) bool {
		return c.hashes[name] != "" || c.rules.users[name] != nil && !(prepared && name == guest)
	}
	name := c.AnonymousUser
	switch {
	case name != "" && !isText(name):
		return fmt.Errorf("anonymous user: %w", notText(name))
	case name != "" && taken(name):
		return fmt.Errorf("user %q already exists in Mosquitto's files; choose another name with --anonymous-user", name)
	case name == "" && c.Config == nil && !taken(guest):
		name = guest
	case name == "":
		name = "anonymous"
		for n := 2; taken(name); n++ {
			name = fmt.Sprint("anonymous-", n)
		}
	}
	c.anonymous, c.hashes[name] = name, anonymousHash()
	if name == guest {
		c.notef(`anonymous clients log in as "guest", which loses its administrator tag and can only connect from localhost; ` +
			"for remote clients, convert again with --anonymous-user anonymous")
	} else if c.Config == nil {
		c.notef("start the broker with --mqtt-anonymous-user %q to admit anonymous clients", name)
	}
	return nil
}

// withoutUserVariable returns the pattern lines that apply to a client without a user name.
func withoutUserVariable(filters []string) []string {
	return slices.DeleteFunc(slices.Clone(filters), func(filter string) bool {
		return strings.Contains(filter, "%u")
	})
}
