package mqtt

import (
	"sync"
	"sync/atomic"
)

// willTopics holds the topics of a virtual host that retained wills name.
type willTopics struct {
	mu     sync.RWMutex // a leaf lock
	byName map[string]*willTopic

	// These have their own locks.
	twins twinSets
	held  heldWills // retained or not
}

// willTopic orders the changes of one topic and the departures of the clients whose wills name it. Its dates are values of clock. Wills
// that a start has found have the date 0.
type willTopic struct {
	of    *willTopics
	name  string
	wills int // guarded by of.mu
	clock atomic.Uint64

	// mu is held from the check of a will to its append, and is taken before the broker's locks. A change is noted before it is appended.
	// So either the will sees the change, or the change follows the will in the log.
	mu        sync.Mutex
	changed   atomic.Uint64         // the date of the latest change; may be read without mu
	successor uint64                // the highest will.connected of the clients that have changed the topic
	absent    map[*session]struct{} // their clients have left since the last call of change
}

// find returns nil if no retained will names the topic.
func (all *willTopics) find(name []byte) *willTopic {
	all.mu.RLock()
	defer all.mu.RUnlock()
	return all.byName[string(name)]
}

// add counts a will, and returns its topic.
func (all *willTopics) add(name string) *willTopic {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byName == nil {
		all.byName = make(map[string]*willTopic)
	}
	t := all.byName[name]
	if t == nil {
		t = &willTopic{of: all, name: name}
		all.byName[name] = t
	}
	t.wills++
	return t
}

// remove undoes add and leave.
func (t *willTopic) remove(one *session) {
	t.mu.Lock()
	delete(t.absent, one)
	t.mu.Unlock()
	t.of.mu.Lock()
	defer t.of.mu.Unlock()
	if t.wills--; t.wills == 0 {
		delete(t.of.byName, t.name)
	}
}

// leave gives a session's will its final date.
func (t *willTopic) leave(one *session, wasDead bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !wasDead && t.successor <= one.will.date {
		one.will.date = t.clock.Add(1)
	}
	if t.absent == nil {
		t.absent = make(map[*session]struct{})
	}
	t.absent[one] = struct{}{}
}

// change notes that the topic is about to be set or cleared, and returns the sessions whose wills that outdates. own is the will of the
// publisher, or nil.
func (t *willTopic) change(own *will) (outdated map[*session]struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clock.Add(1)
	t.changed.Store(now)
	if own != nil && own.topic == t {
		own.date, t.successor = now, max(t.successor, own.connected)
	}
	outdated, t.absent = t.absent, nil
	return outdated
}
