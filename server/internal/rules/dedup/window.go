package dedup

import (
	"crypto/sha256"

	"github.com/millrace-mq/millrace/segment"
)

// Rule says what makes a message a duplicate. Its values are in the log.
type Rule uint8

// The rules.
const (
	ByMessageID    Rule = 1 // the same message id within some time
	ByCachedHeader Rule = 2 // the same header value within some time, or among the latest keys
	ByQueuedHeader Rule = 3 // the same header value as a message that is still in the queue
	ByProducer     Rule = 4 // the same producer and sequence number
)

// Rules lists all rules.
var Rules = [...]Rule{ByMessageID, ByCachedHeader, ByQueuedHeader, ByProducer}

// String returns the name that the log's tools show.
func (r Rule) String() string {
	return [...]string{"", "message-ids", "cached-headers", "queued-headers", "producer"}[r]
}

// Fingerprint stands for a message id, a header value or a producer's name.
type Fingerprint [10]byte

// Sum returns the fingerprint of a value.
func Sum(value []byte) Fingerprint {
	sum := sha256.Sum256(value)
	return Fingerprint(sum[:])
}

// Key identifies a message.
type Key struct {
	Fingerprint Fingerprint
	// Transient says that a restart loses the message. Its key is not logged, so that the message can be sent again. It makes no duplicate
	// of a message that is not transient, whose confirm would promise more than the original keeps.
	Transient bool
	// Distance is the number of records from the message to the Record. It is used by ByQueuedHeader.
	Distance uint32
	// Value is the sequence number with ByProducer. With ByCachedHeader it is the key's lifetime, or 0 for no limit.
	Value int64
}

// stored returns the fingerprint under which a table has the key. Transient keys differ in one bit.
func (k Key) stored() Fingerprint {
	if k.Transient {
		k.Fingerprint[len(k.Fingerprint)-1] ^= 1
	}
	return k.Fingerprint
}

// Window holds the keys of one queue or exchange under one rule.
type Window interface {
	// Has reports whether a message with this key is a duplicate. pending is the number of keys that will be added before it.
	Has(k Key, now int64, pending int) bool
	// Grows reports whether adding the key could take memory without a bound.
	Grows(k Key) bool
	// Add adds the keys of the record lsn, which was made at the given time. The window releases the record later, if it is Logged.
	Add(r *Record, lsn segment.LSN, at int64)
	// Sweep does a bounded part of the work of freeing what is no longer needed. It returns when to call it again: now if more work
	// is left, and 0 if the window is empty.
	Sweep(now int64) (next int64)
	// Close forgets all keys. Only Sweep and Bytes may follow; Sweep releases the records.
	Close()
	// Bytes estimates the memory in use.
	Bytes() int64
}

// Check is what the broker knows of a message besides its key.
type Check struct {
	Now     int64
	Pending int // see [Window.Has]
	// HeldSince is when the message arrived, if the broker has held it since, and otherwise 0. Gaps that were closed meanwhile are open for it.
	HeldSince int64
	// Leaving are the messages that leave the queue as this one enters. Their keys are free with ByQueuedHeader.
	Leaving map[segment.LSN]bool
}

// Duplicate is [Window.Has] with the exceptions of the check.
func (c Check) Duplicate(window Window, k Key) bool {
	switch w := window.(type) {
	case *producers:
		return w.has(k, c.Now, c.HeldSince)
	case *headers:
		if w.queued && len(c.Leaving) > 0 {
			stays := func(f Fingerprint) bool { return w.has(f, c.Now, 0) && !c.Leaving[segment.LSN(w.byKey[f].end)] }
			return stays(k.Fingerprint) || k.Transient && stays(k.stored())
		}
	}
	return window.Has(k, c.Now, c.Pending)
}

// Owner is the queue or exchange of a window.
type Owner interface {
	// CacheSize returns how many keys ByCachedHeader keeps, or 0 for no limit.
	CacheSize() int
	// Contains reports whether the queue still has a message.
	Contains(message segment.LSN) bool
}

// NewWindow returns an empty window. release is called for each record that is no longer needed. Only the header rules use owner.
func NewWindow(rule Rule, release func(record segment.LSN), owner Owner) Window {
	switch rule {
	case ByMessageID:
		return newIDs(release)
	case ByProducer:
		return &producers{release: release, byName: make(map[Fingerprint]*producer)}
	}
	return &headers{release: release, owner: owner, queued: rule == ByQueuedHeader, byKey: make(map[Fingerprint]header)}
}

const (
	windowBytes = 400  // an empty window, with its place in the owner's map
	sweepStep   = 4096 // keys or records that one Sweep visits
	minSweep    = 1000 // the least time between two passes over a window
)

// sweepInterval returns the time between two passes over keys with the given lifetime.
func sweepInterval(lifetime int64) int64 { return max(lifetime/16, minSweep) }
