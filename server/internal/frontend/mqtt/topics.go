package mqtt

import (
	"slices"
	"strings"
	"sync"

	"github.com/millrace-mq/millrace/segment"
)

// topics maps the topics of a virtual host to the records of their retained messages. Its lock is a leaf lock.
type topics struct {
	sync.RWMutex
	root  topicLevel
	count int
}

// topicLevel is a node in the trie of topics.
type topicLevel struct {
	record segment.LSN // retained message of the topic that ends here, or 0
	below  map[string]*topicLevel
}

// set sets the record of a topic's retained message; 0 removes the topic.
func (t *topics) set(topic string, record segment.LSN) {
	t.Lock()
	defer t.Unlock()
	if record == 0 {
		t.remove(&t.root, topic)
		return
	}
	at := &t.root
	for rest, more := topic, true; more; {
		var level string
		level, rest, more = strings.Cut(rest, "/")
		next := at.below[level]
		if next == nil {
			next = &topicLevel{}
			if at.below == nil {
				at.below = make(map[string]*topicLevel)
			}
			at.below[strings.Clone(level)] = next
		}
		at = next
	}
	if at.record == 0 {
		t.count++
	}
	at.record = record
}

// remove removes a topic and prunes empty levels. It reports whether at is now empty.
func (t *topics) remove(at *topicLevel, topic string) bool {
	level, rest, more := strings.Cut(topic, "/")
	next := at.below[level]
	if next == nil {
		return false
	}
	if !more {
		if next.record != 0 {
			t.count--
		}
		next.record = 0
	} else if !t.remove(next, rest) {
		return false
	}
	if next.record == 0 && len(next.below) == 0 {
		delete(at.below, level)
	}
	return at.record == 0 && len(at.below) == 0
}

// record returns the LSN of a topic's retained message, or 0 if there is none.
func (t *topics) record(topic string) segment.LSN {
	t.RLock()
	defer t.RUnlock()
	at := &t.root
	for rest, more := topic, true; more && at != nil; {
		var level string
		level, rest, more = strings.Cut(rest, "/")
		at = at.below[level]
	}
	if at == nil {
		return 0
	}
	return at.record
}

// find returns the records of all topics that a filter matches, in log order.
func (t *topics) find(filter string) []segment.LSN {
	t.RLock()
	defer t.RUnlock()
	var found []segment.LSN
	var walk func(at *topicLevel, filter string, first bool)
	walk = func(at *topicLevel, filter string, first bool) {
		level, rest, more := strings.Cut(filter, "/")
		take := func(next *topicLevel) {
			if more {
				walk(next, rest, false)
			} else if next.record != 0 {
				found = append(found, next.record)
			}
		}
		switch level {
		case "#":
			if at.record != 0 { // '#' also matches the parent level
				found = append(found, at.record)
			}
			for name, next := range at.below {
				if !first || !strings.HasPrefix(name, "$") {
					walk(next, "#", false)
				}
			}
		case "+":
			for name, next := range at.below {
				if !first || !strings.HasPrefix(name, "$") {
					take(next)
				}
			}
		default:
			if next := at.below[level]; next != nil {
				take(next)
			}
		}
	}
	walk(&t.root, filter, true)
	slices.Sort(found)
	return slices.Compact(found)
}

// each calls visit for every topic.
func (t *topics) each(visit func(topic string, record segment.LSN)) {
	t.RLock()
	defer t.RUnlock()
	var walk func(at *topicLevel, prefix string)
	walk = func(at *topicLevel, prefix string) {
		for name, next := range at.below {
			if next.record != 0 {
				visit(prefix+name, next.record)
			}
			walk(next, prefix+name+"/")
		}
	}
	walk(&t.root, "")
}

func (t *topics) len() int {
	t.RLock()
	defer t.RUnlock()
	return t.count
}
