package acltest

import "strings"

// MayWrite reports whether Mosquitto 2.0 passes on a message that the client publishes.
func (c *Case) MayWrite(client Client, topic string) bool {
	return !strings.HasPrefix(topic, "$SYS") && !strings.HasPrefix(topic, "$CONTROL/") && c.allows(client, "write", topic)
}

// MayRead reports whether Mosquitto 2.0 delivers a topic to the client.
func (c *Case) MayRead(client Client, topic string) bool { return c.allows(client, "read", topic) }

func (c *Case) allows(client Client, access, topic string) bool {
	if strings.HasPrefix(topic, "$share") {
		return false
	}
	if client.ID == "" {
		client.ID = "assigned-by-the-broker"
	}
	allowed, denied := map[bool]bool{}, map[bool]bool{} // by whether a pattern line says so
	for _, r := range c.rules {
		filter, applies := r.filter, r.user == client.User
		if r.pattern {
			filter = strings.NewReplacer("%u", client.User, "%c", client.ID).Replace(filter)
			applies = !strings.ContainsAny(client.User+client.ID, "+#")
		}
		if applies && Matches(filter, topic) {
			allowed[r.pattern] = allowed[r.pattern] || strings.Contains(r.access, access)
			denied[r.pattern] = denied[r.pattern] || r.access == "deny"
		}
	}
	return !denied[false] && (allowed[false] || !denied[true] && allowed[true])
}

// Matches reports whether an MQTT filter matches a topic.
func Matches(filter, topic string) bool {
	if strings.HasPrefix(topic, "$") != strings.HasPrefix(filter, "$") {
		return false
	}
	want, have := strings.Split(filter, "/"), strings.Split(topic, "/")
	for i, level := range want {
		if level == "#" {
			return true
		}
		if i == len(have) || level != "+" && level != have[i] {
			return false
		}
	}
	return len(want) == len(have)
}
