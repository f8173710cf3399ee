package mqtt

import (
	"bytes"
	"slices"
	"strings"
	"sync"
)

// subscriptions are those of one session. Most sessions have a few, and a hub of a building has ten thousand. So few are a list that
// is searched, and many have an index. The zero value has none.
//
// Who has the session changes them, with the lock held, and reads them without. All others take the lock, which is a leaf.
type subscriptions struct {
	sync.Mutex
	list  []*subscription // in no order
	index *filterIndex    // nil until there have been many

	// How many are shared, are not and want acknowledgements, leave out the client's own messages, and are of $SYS topics.
	shared, acked, noLocal, sys int32
}

// fewSubscriptions are searched in about a microsecond.
const fewSubscriptions = 32

type filterIndex struct {
	places map[string]int // in the list, by name
	root   filterLevel    // of those that are not shared
}

// filterLevel is the filters that begin with the same levels.
type filterLevel struct {
	ends  *subscription // nil if none ends here
	below map[string]*filterLevel
}

// put adds a subscription, and returns the one of the same name whose place it takes.
func (s *subscriptions) put(sub *subscription) (before *subscription) {
	s.Lock()
	defer s.Unlock()
	before = s.removeLocked(sub.name())
	s.list = append(s.list, sub)
	s.count(sub, 1)
	if s.index != nil {
		s.index.add(sub, len(s.list)-1)
	} else if len(s.list) > fewSubscriptions {
		s.index = &filterIndex{places: make(map[string]int)}
		for place, one := range s.list {
			s.index.add(one, place)
		}
	}
	return before
}

// remove takes the subscription of a name away, if there is one.
func (s *subscriptions) remove(name string) {
	s.Lock()
	defer s.Unlock()
	s.removeLocked(name)
}

func (s *subscriptions) removeLocked(name string) *subscription {
	place, last := s.place(name), len(s.list)-1
	if place < 0 {
		return nil
	}
	sub := s.list[place]
	s.list[place] = s.list[last]
	if s.index != nil {
		s.index.places[s.list[place].name()] = place
		if delete(s.index.places, name); sub.group == "" {
			s.index.root.remove(sub.filter)
		}
	}
	s.list = slices.Delete(s.list, last, last+1)
	s.count(sub, -1)
	return sub
}

func (s *subscriptions) count(sub *subscription, by int32) {
	if sub.group != "" {
		s.shared += by
	} else if sub.QoS > 0 {
		s.acked += by
	}
	if sub.NoLocal {
		s.noLocal += by
	}
	if isSys(sub.filter) {
		s.sys += by
	}
}

// named returns the subscription of a name, nil if there is none.
func (s *subscriptions) named(name string) *subscription {
	if place := s.place(name); place >= 0 {
		return s.list[place]
	}
	return nil
}

func (s *subscriptions) place(name string) int {
	if s.index == nil {
		return slices.IndexFunc(s.list, func(sub *subscription) bool { return sub.name() == name })
	}
	if place, ok := s.index.places[name]; ok {
		return place
	}
	return -1
}

// groups yields the shared subscriptions.
func (s *subscriptions) groups(yield func(*subscription) bool) {
	if s.shared == 0 {
		return
	}
	for _, sub := range s.list {
		if sub.group != "" && !yield(sub) {
			return
		}
	}
}

// appendMatching appends those that match a topic and are not shared.
func (s *subscriptions) appendMatching(dst []*subscription, topic []byte) []*subscription {
	if s.index == nil {
		return appendMatching(dst, s.list, topic)
	}
	if !bytes.HasPrefix(topic, []byte("$")) {
		return s.index.root.appendMatching(dst, topic, true)
	}
	level, rest, more := bytes.Cut(topic, []byte("/")) // such topics are found by name only
	return s.index.root.below[string(level)].appendMatching(dst, rest, more)
}

// appendMatching appends those of a list that match a topic and are not shared.
func appendMatching(dst, list []*subscription, topic []byte) []*subscription {
	for _, sub := range list {
		if sub.group == "" && matches(sub.filter, topic) {
			dst = append(dst, sub)
		}
	}
	return dst
}

func (x *filterIndex) add(sub *subscription, place int) {
	if x.places[sub.name()] = place; sub.group != "" {
		return
	}
	at := &x.root
	for level := range strings.SplitSeq(sub.filter, "/") {
		if at.below[level] == nil {
			if at.below == nil {
				at.below = make(map[string]*filterLevel)
			}
			at.below[level] = &filterLevel{}
		}
		at = at.below[level]
	}
	at.ends = sub
}

// remove takes away a filter that is there, and the levels that are of no more use.
func (l *filterLevel) remove(filter string) {
	level, rest, more := strings.Cut(filter, "/")
	next := l.below[level]
	if more {
		next.remove(rest)
	} else {
		next.ends = nil
	}
	if next.ends == nil && len(next.below) == 0 {
		delete(l.below, level)
	}
}

// appendMatching appends the filters from here on that match the rest of a topic; without more the topic has ended. l may be nil.
func (l *filterLevel) appendMatching(dst []*subscription, rest []byte, more bool) []*subscription {
	if l == nil {
		return dst
	}
	if all := l.below["#"]; all != nil {
		dst = append(dst, all.ends)
	}
	if !more {
		if l.ends != nil {
			dst = append(dst, l.ends)
		}
		return dst
	}
	level, rest, more := bytes.Cut(rest, []byte("/"))
	dst = l.below[string(level)].appendMatching(dst, rest, more) // a topic has no wildcards
	return l.below["+"].appendMatching(dst, rest, more)
}
