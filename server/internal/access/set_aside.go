package access

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/refusal"
)

// A set-aside queue holds messages of other queues and exchanges, so its readers need permission for those too. A bridge notes each such
// origin before it sets a message aside, because the queue outlasts the bridge and its settings.
const originNotes = notePrefix + "set-aside."

type originNote struct {
	VHost  uint32
	Queue  string
	Origin Resource
}

func (n originNote) name() string {
	return fmt.Sprintf("%s%x", originNotes, sha256.Sum256(fmt.Appendf(nil, "%d %q %d %q", n.VHost, n.Queue, n.Origin.Kind, n.Origin.Name)))
}

func (s *State) originNotes() (all []originNote) {
	for _, value := range s.notes(originNotes) {
		var n originNote
		if json.Unmarshal([]byte(value), &n) == nil {
			all = append(all, n)
		}
	}
	return all
}

// NoteOrigin returns the changes that add an origin to a set-aside queue, or none if it is known. They also clear the notes of the virtual
// host's queues that do not exist.
func (s *State) NoteOrigin(vhost, queue string, origin Resource, exists func(queue string) bool) (changes []Change) {
	v, _ := s.VHost(vhost)
	note := originNote{v.ID, queue, origin}
	if _, known := s.parameters[note.name()]; known {
		return nil
	}
	for _, n := range s.originNotes() {
		if n.VHost == v.ID && !exists(n.Queue) {
			changes = append(changes, ClearParameter{n.name()})
		}
	}
	value, _ := json.Marshal(note) // strings and numbers
	return append(changes, SetParameter{Parameter{note.name(), string(value)}})
}

// HasNewOrigins reports whether a set-aside queue has an origin that it lacked before.
func (s *State) HasNewOrigins(before *State) bool {
	for name := range s.notes(originNotes) {
		if _, known := before.parameters[name]; !known {
			return true
		}
	}
	return false
}

// checkSetAside refuses to read a set-aside queue unless the subject may read its origins.
func (c *Cache) checkSetAside(o Operation, r Resource) error {
	if c.all || o != Read || r.Kind != KindQueue || !aside.IsQueue(r.Name) {
		return nil
	}
	var origins []Resource
	if source, ok := strings.CutPrefix(r.Name, aside.MoveQueue("")); ok {
		origins = append(origins, Queue(source))
	}
	s := c.control.State()
	v, _ := s.VHost(c.who.VHost)
	for _, n := range s.originNotes() {
		if n.VHost == v.ID && n.Queue == r.Name {
			origins = append(origins, n.Origin)
		}
	}
	for _, origin := range origins {
		if c.permission.check(c.who, Read, origin) != nil || c.checkTopicQueue(Read, origin) != nil ||
			origin.Kind == KindExchange && !c.allowsAllTopics(Read, origin.Name) {
			return refusal.Errorf(refusal.Forbidden, "read access to queue '%s' in vhost '%s' refused for user '%s': it holds messages of %s '%s'",
				r.Name, c.who.VHost, c.who.User, origin.Kind, origin.Name)
		}
	}
	return nil
}
