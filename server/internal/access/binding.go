package access

import (
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/router"
)

// Maker returns the subject as the [router.Binding.Maker] of its bindings. Only the broker's own users have permissions that can be looked
// up later, so all others bind as the operator does.
func (c *Cache) Maker() string {
	if c.all || c.who.Authority != nil {
		return OperatorName
	}
	return c.who.User
}

// DestinationOf returns the queue or the exchange that a binding leads to.
func DestinationOf(b *router.Binding) Resource {
	if b.DestinationKind == router.ToExchange {
		return Exchange(b.Destination)
	}
	return Queue(b.Destination)
}

// Leaks reports whether a binding brings a user messages that the user may not read: the destination is permitted, but the source is not.
// isTopic says that the source is a topic exchange.
func (s *State) Leaks(user, vhost string, b *router.Binding, isTopic bool) bool {
	// A match that takes too long is no reason to suspend a binding.
	allowed, err := s.allowsSource(user, vhost, b, isTopic)
	return !allowed && err == nil && s.permission(user, vhost).check(Subject{User: user, VHost: vhost}, Read, DestinationOf(b)) == nil
}

// MayReadSource reports whether a user may read the messages that a binding takes from its source. isTopic is as for [State.Leaks].
func (s *State) MayReadSource(user, vhost string, b *router.Binding, isTopic bool) bool {
	allowed, _ := s.allowsSource(user, vhost, b, isTopic)
	return allowed
}

// allowsSource returns an error if a match takes too long, unless another permission refuses the source.
func (s *State) allowsSource(user, vhost string, b *router.Binding, isTopic bool) (bool, error) {
	who, p := Subject{User: user, VHost: vhost}, s.permission(user, vhost)
	if p == nil || b.Source == router.EventExchange && vhost == router.EventVHost && !s.mayReadEvents(who, b.Source) {
		return false, nil
	}
	allowed, err := p.allowsTo(who, Read, Exchange(b.Source))
	if isTopic && (allowed || err != nil) {
		if topic, slow := s.topicPermission(user, vhost, b.Source).allowsTo(who, Read, b.Source, b.Key); !topic {
			return false, slow
		}
	}
	return allowed, err
}

// AffectsBindings reports whether the step from before to s may suspend or resume a binding in a virtual host. topics has the exchanges for
// which the changed users have topic permissions.
func (s *State) AffectsBindings(before *State, vhost string) (topics map[string]bool, affects bool) {
	topics, affects = make(map[string]bool), vhost == router.EventVHost && (len(before.vhosts) == 1) != (len(s.vhosts) == 1)
	for name, a := range s.users {
		if a == before.users[name] || a.permissions[vhost] == nil {
			continue
		}
		affects = true
		for key := range a.topics {
			topics[key.exchange] = topics[key.exchange] || key.vhost == vhost
		}
	}
	return topics, affects
}

// Namesakes returns the users who would mistake an MQTT topic for one of their own. In a plain key, the level "ann.smith" looks like the
// levels "ann" and "smith", so ann's topic permission allows the plain key although it refuses the exact one.
func (s *State) Namesakes(vhost string, source, exact []byte) (users []string) {
	const longestName = 255
	consider := func(name []byte) {
		a := s.users[string(name)]
		if a == nil || slices.Contains(users, a.user.Name) {
			return
		}
		exchange := string(source)
		p, who := a.topics[topicKey{vhost, exchange}], Subject{User: a.user.Name, VHost: vhost}
		if p != nil && p.check(who, Read, exchange, string(exact)) != nil && p.check(who, Read, exchange, PlainKey(string(exact))) == nil {
			users = append(users, a.user.Name)
		}
	}
	inWord := func(i int) bool { return i >= 0 && i < len(exact) && exact[i] != '.' && exact[i] != levelDot }
	for dot, c := range exact {
		for n := 1; c == levelDot && n <= longestName && inWord(dot-n); n++ {
			consider(exact[dot-n : dot])
		}
		for n := 1; c == levelDot && n <= longestName && inWord(dot+n); n++ {
			consider(exact[dot+1 : dot+1+n])
		}
	}
	return users
}

// mayReadEvents is [Cache.CheckEvents] for one of the broker's own users.
func (s *State) mayReadEvents(who Subject, exchange string) bool {
	user, _ := s.User(who.User)
	p, _ := s.Permission(who.User, who.VHost)
	return len(s.vhosts) == 1 || user.MayMonitor() || strings.Contains(strings.ReplaceAll(p.Read, `\`, ""), exchange)
}
