package mqtt

import (
	"slices"
	"strings"
	"sync"

	"github.com/millrace-mq/millrace/segment"
)

// topics knows the retained messages of a virtual host: in which record each topic has its own. Its lock is a leaf.
type topics struct {
	sync.RWMutex
	root  topicLevel
	count int
}

// topicLevel is the topics that begin with the same levels.
type topicLevel struct {
	record segment.LSN // of the topic that ends here; 0 is none
	below  map[string]*topicLevel
}

// set notes where the retained message of a topic is; 0 says that there is none any more.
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

// remove takes a topic away, and the levels that are of no more use. It reports whether at is one of them.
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

// record returns where the retained message of a topic is, 0 if there is none.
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

// find returns the records of all topics that a filter matches, in the order of the log.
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
			if at.record != 0 { // '#' stands for no level too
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

// each calls visit with all topics.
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
