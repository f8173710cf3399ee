package access

import (
	"cmp"
	"slices"
	"strings"
)

// The permission that "millrace definitions mosquitto" gives every user. Stored permissions are recognised by this text, so it must not
// change.
const (
	convertedExchange  = "amq.topic"
	convertedConfigure = `^(mqtt-[a-z]+-.*)$`
	convertedUse       = `^(amq\.topic|mqtt-[a-z]+-.*)$`
)

// converted reports whether the permission was made for a user of Mosquitto.
func (p Permission) converted() bool {
	return p.Configure == convertedConfigure && p.Write == convertedUse && p.Read == convertedUse
}

// exceedsACL reports whether an operation would let a user of Mosquitto get around its ACL. The permission covers the queues of all MQTT
// sessions, because client identifiers are not known in advance. Over AMQP or the API the user could read those queues, or reach any
// topic through a dead-letter exchange or an exchange binding. So outside MQTT it may only publish, which checks the topic.
func (p *permission) exceedsACL(who Subject, o Operation, r Resource) bool {
	return who.ClientID == "" && p.converted() && (o != Write || r != Exchange(convertedExchange))
}

// Warning names users whose topic permissions need an operator's attention.
type Warning struct {
	Text  string
	VHost string
	Users []string
}

const (
	oldConversion = "topic permissions that an earlier version converted from a Mosquitto ACL can allow more than the ACL did, " +
		"because they cannot distinguish a dot from a slash; run 'millrace definitions mosquitto' again and import the result"
	nameSpansLevels = "topic permissions use {username} or {vhost}, but the name has a dot or a slash: its AMQP clients get " +
		"nothing through the variable, and AMQP bindings for the name's first word can match its MQTT topics; rename it"
)

// maxWarningUsers keeps a warning short enough for one line of the log.
const maxWarningUsers = 100

// Warnings returns the warnings about all topic permissions. The broker logs them at a start and after it has applied definitions.
func (s *State) Warnings() []Warning {
	type kind struct{ text, vhost string }
	users := make(map[kind][]string)
	for name, a := range s.users {
		for key, p := range a.topics {
			if text := a.warning(p); text != "" {
				users[kind{text, key.vhost}] = append(users[kind{text, key.vhost}], name)
			}
		}
	}
	var warnings []Warning
	for k, names := range users {
		slices.Sort(names)
		for some := range slices.Chunk(slices.Compact(names), maxWarningUsers) {
			warnings = append(warnings, Warning{k.text, k.vhost, some})
		}
	}
	slices.SortStableFunc(warnings, func(a, b Warning) int { return cmp.Or(cmp.Compare(a.Text, b.Text), cmp.Compare(a.VHost, b.VHost)) })
	return warnings
}

// warning returns the text of the warning about one of the account's topic permissions, or "".
func (a *account) warning(p *topicPermission) string {
	// An operator may have changed the password or the permission since the conversion, so either one counts as evidence.
	general := a.permissions[p.VHost]
	fromMosquitto := a.user.Hashing == Mosquitto || general != nil && general.converted()
	oldForm := func(source string) bool {
		return strings.HasPrefix(source, "^(") && strings.HasSuffix(source, ")$") && !strings.Contains(source, "/")
	}
	if fromMosquitto && p.Exchange == convertedExchange && (oldForm(p.Write) || oldForm(p.Read)) {
		return oldConversion
	}
	for _, m := range [...]topicMatcher{p.write, p.read} {
		if e, ok := m.(*topicExpression); ok && e.dots && !e.slashes && slices.ContainsFunc(e.names, spansLevels) {
			return nameSpansLevels
		}
	}
	return ""
}
