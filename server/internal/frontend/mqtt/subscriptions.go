package mqtt

import (
	"bytes"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// subscriptions is the set of a session's subscriptions. Most sessions have a few, which are searched linearly. A
// building's hub may have ten thousand, so large sets get an index. The zero value is an empty set.
//
// The session's owner locks to write and reads without locking. All other goroutines must take the lock, which is a leaf lock.
type subscriptions struct {
	sync.Mutex
	list  []*subscription // unordered
	index *filterIndex    // nil until the list outgrows fewSubscriptions

	// Counts of subscriptions: shared; non-shared with QoS above 0; with No Local; to $SYS topics.
	shared, acked, noLocal, sys int32
	// The estimated memory of the non-shared and the shared subscriptions.
	ownBytes, sharedBytes int32
}

// fewSubscriptions is the longest list without an index. Searching it takes about a microsecond.
const fewSubscriptions = 32

type filterIndex struct {
	places map[string]int // list index by name
	root   filterNode     // trie of the non-shared filters
}

// put adds a subscription and returns the one with the same name that it replaces, if any.
func (s *subscriptions) put(sub *subscription) (before *subscription) {
	s.Lock()
	defer s.Unlock()
	before = s.removeLocked(sub.name())
	s.addLocked(sub)
	return before
}

func (s *subscriptions) addLocked(sub *subscription) {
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
}

// keep removes the subscriptions that wanted rejects, and frees their memory.
func (s *subscriptions) keep(wanted func(*subscription) bool) {
	s.Lock()
	defer s.Unlock()
	all := s.list
	s.list, s.index = nil, nil
	for _, sub := range all {
		s.count(sub, -1)
		if wanted(sub) {
			s.addLocked(sub)
		}
	}
}

// remove removes the named subscription, if it exists.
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
		delete(s.index.places, name)
		if sub.group == "" {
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
		s.sharedBytes += by * int32(sub.size())
	} else if s.ownBytes += by * int32(sub.size()); sub.QoS > 0 {
		s.acked += by
	}
	if sub.NoLocal {
		s.noLocal += by
	}
	if isSys(sub.filter) {
		s.sys += by
	}
}

// own returns the number of non-shared subscriptions.
func (s *subscriptions) own() int { return len(s.list) - int(s.shared) }

// named returns the named subscription, or nil if there is none.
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

// appendMatching appends the non-shared subscriptions that match a topic.
func (s *subscriptions) appendMatching(dst []*subscription, topic []byte) []*subscription {
	if s.index == nil {
		return appendMatching(dst, s.list, topic)
	}
	if !bytes.HasPrefix(topic, []byte("$")) {
		return s.index.root.appendMatching(dst, topic, true)
	}
	return s.index.root.literal(topic).follow(dst, topic, true) // a leading wildcard does not match '$' topics
}

// appendMatching appends the non-shared subscriptions in list that match a topic.
func appendMatching(dst, list []*subscription, topic []byte) []*subscription {
	for _, sub := range list {
		if sub.group == "" && topicfilter.Matches(sub.filter, topic) {
			dst = append(dst, sub)
		}
	}
	return dst
}

func (x *filterIndex) add(sub *subscription, place int) {
	if x.places[sub.name()] = place; sub.group == "" {
		x.root.add(sub.filter, sub)
	}
}
