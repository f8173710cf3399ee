package mqtt

import (
	"strings"
	"sync"

	"github.com/RaduBerinde/btreemap"

	"github.com/millrace-mq/millrace/segment"
)

// topics maps the topics of a virtual host to the records of their retained messages. It is sorted rather than a trie, so a topic takes
// the same memory however many levels it has, and a search can stop and continue later. Its lock is a leaf lock.
type topics struct {
	sync.RWMutex
	records *btreemap.BTreeMap[string, segment.LSN]
	newest  segment.LSN // the highest record that was ever set

	wills willTopics // has its own lock
}

func newTopics() *topics {
	const degree = 16
	return &topics{records: btreemap.New[string, segment.LSN](degree, strings.Compare)}
}

// set sets the record of a topic's retained message; 0 removes the topic.
func (t *topics) set(topic string, record segment.LSN) {
	t.Lock()
	defer t.Unlock()
	if record == 0 {
		t.records.Delete(topic)
		return
	}
	t.records.ReplaceOrInsert(topic, record)
	t.newest = max(t.newest, record)
}

// record returns the LSN of a topic's retained message, or 0 if there is none.
func (t *topics) record(topic string) segment.LSN {
	t.RLock()
	defer t.RUnlock()
	_, record, _ := t.records.Get(topic)
	return record
}

func (t *topics) len() int {
	t.RLock()
	defer t.RUnlock()
	return t.records.Len()
}

// newestRecord returns an LSN that no retained message exceeds, or 0 if there are none.
func (t *topics) newestRecord() segment.LSN {
	t.RLock()
	defer t.RUnlock()
	if t.records.Len() == 0 {
		return 0
	}
	return t.newest
}

// scanStep is the number of topics that one scan examines. Publishers of retained messages wait meanwhile.
const scanStep = 256

// scan examines a few topics in order, beginning at from, and calls visit for those that the filter matches. The empty filter matches all.
// scan returns the topic to continue at, or "" at the end. visit must not block.
func (t *topics) scan(filter, from string, visit func(topic string, record segment.LSN)) (next string) {
	t.RLock()
	defer t.RUnlock()
	for steps := 0; ; from = next {
		next = ""
		for topic, record := range t.records.Ascend(btreemap.GE(from), btreemap.Max[string]()) {
			if steps++; steps > scanStep {
				return topic
			}
			matched := true
			if filter != "" {
				next, matched = skip(filter, topic)
			}
			if !matched {
				break
			}
			visit(topic, record)
		}
		if next == "" {
			return ""
		}
	}
}

// mayMatch reports whether a filter matches a topic. It also reports true if one scan cannot tell.
func (t *topics) mayMatch(filter string) (found bool) {
	next := t.scan(filter, "", func(string, segment.LSN) { found = true })
	return found || next != ""
}

// skip reports whether a valid filter matches a topic. If not, next is a greater string such that the filter matches nothing in between,
// or "" if it matches no greater topic.
func skip(filter, topic string) (next string, matched bool) {
	if strings.HasPrefix(topic, "$") && (filter[0] == '+' || filter[0] == '#') {
		return string('$' + 1), false // a leading wildcard does not match '$' topics
	}
	for at := 0; ; {
		want, rest, deeper := strings.Cut(filter, "/")
		if want == "#" {
			return "", true
		}
		if at > len(topic) { // the topic has ended
			return topic + "\x00", false
		}
		level, _, more := strings.Cut(topic[at:], "/")
		switch parent := topic[:at]; {
		case want == "+" || want == level:
		case topic[at:] < want:
			return parent + want, false
		case topic[at:] < want+"/": // as "a-b" lies between "a" and "a/b"
			return parent + want + "/", false
		default:
			return after(parent), false
		}
		at += len(level) + 1
		if !deeper && more {
			return after(topic[:at]), false
		}
		if !deeper {
			return "", true
		}
		filter = rest
	}
}

// after returns the least string above all topics that begin with parent, which ends in a slash. For an empty parent it returns "".
func after(parent string) string {
	if parent == "" {
		return ""
	}
	return parent[:len(parent)-1] + string('/'+1)
}
