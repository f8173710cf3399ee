package access

import (
	"encoding/json"
	"slices"
)

// A user may read the history of a queue or an exchange only as far back as the permission goes. So each change of a read permission
// notes the one that it replaces.

// Earlier lists a user's former read permissions in a virtual host, as JSON of []formerRead, oldest first. It is empty if none is known:
// the present permissions then count for the whole history. The broker fills it in when it logs a change; see [State.WithEarlier].
type Earlier string

// formerRead is a read permission that was replaced.
type formerRead struct {
	Until int64 `json:"until"` // ms
	// Topics says that Read is the topic permission of Exchange, and not the pattern for names.
	Topics   bool   `json:"topics,omitempty"`
	Exchange string `json:"exchange,omitempty"`
	Read     string `json:"read"`
}

// maxFormerReads bounds the list. Older entries are merged into one that permits nothing.
const maxFormerReads = 16

func (e Earlier) list() (list []formerRead) {
	if e != "" {
		_ = json.Unmarshal([]byte(e), &list) // with wrote it
	}
	return list
}

func (e Earlier) with(former formerRead) Earlier {
	if slices.Contains(matchAll, former.Read) {
		return e
	}
	list := append(e.list(), former)
	if excess := len(list) - maxFormerReads; excess > 0 {
		list = list[excess:]
		list[0] = formerRead{Until: list[0].Until}
	}
	text, _ := json.Marshal(list) // strings and numbers
	return Earlier(text)
}

// WithEarlier fills in the field Earlier of the changes, which are about to be applied to s. The new permissions cover the messages from
// the time next on, in ms, and the caller must wait for that time if WithEarlier says so. An administrator's read permission begins a
// millisecond earlier and needs no wait, because that user may read the older messages now anyway.
func (s *State) WithEarlier(changes []Change, next int64) (mustWait bool) {
	d := draft{State: *s}
	for i, c := range changes {
		switch c := c.(type) {
		case SetPermission:
			p := c.Permission
			until := next - 1
			if user, _ := d.User(p.User); !user.MayAdminister() {
				until, mustWait = next, true
			}
			old, _ := d.Permission(p.User, p.VHost)
			if c.Earlier == "" { // an undone virtual host brings its own
				if c.Earlier = d.earlier(p.User, p.VHost); old.Read != p.Read {
					c.Earlier = c.Earlier.with(formerRead{Until: until, Read: old.Read})
				}
			}
			changes[i] = c
		case SetTopicPermission:
			p := c.Permission
			mustWait, c.Earlier = true, d.endTopics(p.User, p.VHost, next, func(old *topicPermission) bool { return old.Exchange == p.Exchange && old.Read != p.Read })
			changes[i] = c
		case ClearTopicPermission:
			mustWait, c.Earlier = true, d.endTopics(c.User, c.VHost, next, func(old *topicPermission) bool { return old.Exchange == c.Exchange })
			changes[i] = c
		case ClearTopicPermissions:
			mustWait, c.Earlier = true, d.endTopics(c.User, c.VHost, next, func(*topicPermission) bool { return true })
			changes[i] = c
		}
		if changes[i].apply(&d) != nil {
			break // ValidWith reports it
		}
	}
	return mustWait
}

// endTopics returns a user's Earlier with the topic permissions that end now.
func (s *State) endTopics(user, vhost string, now int64, ends func(*topicPermission) bool) Earlier {
	earlier := s.earlier(user, vhost)
	if a := s.users[user]; a != nil {
		for key, old := range a.topics {
			if key.vhost == vhost && ends(old) {
				earlier = earlier.with(formerRead{Until: now, Topics: true, Exchange: old.Exchange, Read: old.Read})
			}
		}
	}
	return earlier
}

func (s *State) earlier(user, vhost string) Earlier {
	if p := s.permission(user, vhost); p != nil {
		return p.earlier
	}
	return ""
}

// noteEarlier stores what a change of topics has brought.
func (a *account) noteEarlier(vhost string, earlier Earlier) {
	if p := a.permissions[vhost]; p != nil && earlier != "" {
		p = new(*p)
		p.earlier, a.permissions[vhost] = earlier, p
	}
}

// Grants says since when a user has had read permissions without a break. It is for one goroutine at a time.
type Grants struct {
	// FirstLogin is the time in ms before which a user of a login service may read nothing. It is 0 for all other users.
	FirstLogin int64

	who    Subject
	former []formerGrant // newest first
}

type formerGrant struct {
	formerRead
	names  *permission
	topics *topicPermission
}

// Grants returns the subject's grants. Nothing limits an administrator, who may read the whole log.
func (c *Cache) Grants() Grants {
	g, s := Grants{who: c.who}, c.control.State()
	if c.who.Backend != "" && !c.all && !c.who.Administers {
		g.FirstLogin = c.control.firstLogin(c.who.Identity())
	}
	if user, _ := s.User(c.who.User); c.all || c.who.Authority != nil || user.MayAdminister() {
		return g
	}
	for _, f := range slices.Backward(s.earlier(c.who.User, c.who.VHost).list()) {
		grant := formerGrant{formerRead: f} // the patterns were valid when they were set
		if f.Topics {
			grant.topics, _ = TopicPermission{User: c.who.User, VHost: c.who.VHost, Read: f.Read}.compile()
			grant.topics = grant.topics.forSubject(c.who)
		} else {
			grant.names, _ = Permission{Read: f.Read}.compile()
		}
		g.former = append(g.former, grant)
	}
	return g
}

// Since returns the time in ms from which the user may read the messages of a queue or an exchange, or 0.
func (g Grants) Since(r Resource) int64 {
	for _, f := range g.former {
		if !f.Topics && f.names.check(g.who, Read, r) != nil {
			return f.Until
		}
	}
	return g.FirstLogin
}

// TopicSince is Since for a topic.
func (g Grants) TopicSince(exchange, key string) int64 {
	for _, f := range g.former {
		if f.Topics && f.Exchange == exchange && f.topics.check(g.who, Read, exchange, key) != nil {
			return f.Until
		}
	}
	return 0
}

// RestrictedTopics reports whether TopicSince can return a time for an exchange.
func (g Grants) RestrictedTopics(exchange string) bool {
	return slices.ContainsFunc(g.former, func(f formerGrant) bool { return f.Topics && f.Exchange == exchange })
}
