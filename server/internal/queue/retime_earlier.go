package queue

import (
	"encoding/binary"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// A message has the longest TTL that its queue has had since the message arrived. The index has its deadline, but a rebuild of the index and
// a restore compute that again, when the records of earlier policies may be gone. So topology snapshots carry the earlier TTLs.

// EarlierTTL says that the messages up to a record have at least this TTL, in ms; negative is for ever.
type EarlierTTL struct {
	UpTo segment.LSN
	TTL  int64
}

// EarlierTTLs has ascending records and descending TTLs. Immutable.
type EarlierTTLs []EarlierTTL

// maxEarlierTTLs bounds a list. Beyond it, the messages of the second TTL get the first, so they expire late but never early.
const maxEarlierTTLs = 16

// outlasts reports whether the TTL a is longer than b.
func outlasts(a, b int64) bool { return isLower(b, a) }

// With returns the list with another TTL. A replay may add one that the list has already.
func (ts EarlierTTLs) With(t EarlierTTL) EarlierTTLs {
	covers := func(a, b EarlierTTL) bool { return a.UpTo >= b.UpTo && !outlasts(b.TTL, a.TTL) }
	if slices.ContainsFunc(ts, func(old EarlierTTL) bool { return covers(old, t) }) {
		return ts
	}
	ts = slices.DeleteFunc(slices.Clone(ts), func(old EarlierTTL) bool { return covers(t, old) })
	at := len(ts)
	for at > 0 && ts[at-1].UpTo > t.UpTo {
		at--
	}
	if ts = slices.Insert(ts, at, t); len(ts) > maxEarlierTTLs {
		ts[1].TTL = ts[0].TTL
		return ts[1:]
	}
	return ts
}

// Encode returns the list as pairs of varints.
func (ts EarlierTTLs) Encode() string {
	var b []byte
	for _, t := range ts {
		b = binary.AppendVarint(binary.AppendVarint(b, int64(t.UpTo)), t.TTL)
	}
	return string(b)
}

// DecodeEarlierTTLs is the inverse of [EarlierTTLs.Encode]. It reports false for malformed input.
func DecodeEarlierTTLs(encoded string) (ts EarlierTTLs, ok bool) {
	for b := []byte(encoded); len(b) > 0; {
		var pair [2]int64
		for i := range pair {
			var n int
			if pair[i], n = binary.Varint(b); n <= 0 {
				return nil, false
			}
			b = b[n:]
		}
		ts = ts.With(EarlierTTL{segment.LSN(pair[0]), pair[1]})
	}
	return ts, true
}

// EarlierTTLs returns the TTLs that policies have shortened. It needs no lock, and a nil queue has none.
func (q *Queue) EarlierTTLs() EarlierTTLs {
	if q == nil {
		return nil
	}
	if ts := q.earlierTTLs.Load(); ts != nil {
		return *ts
	}
	return nil
}

// SetEarlierTTLs gives a new queue the list from its topology snapshot.
func (q *Queue) SetEarlierTTLs(ts EarlierTTLs) {
	if len(ts) > 0 {
		q.earlierTTLs.Store(&ts)
	}
}

// SetRulesAfter is SetRules for a policy that was logged at a record. The messages before it keep their TTL if the new one is shorter.
func (q *Queue) SetRulesAfter(policy segment.LSN, r Rules, now int64) {
	if outlasts(q.rules.TTL, r.TTL) {
		q.SetEarlierTTLs(q.EarlierTTLs().With(EarlierTTL{policy, q.rules.TTL}))
	}
	q.SetRules(r, now)
}

// EarlierTTLsBefore returns the list for a snapshot that has a policy whose rules the queue may not have yet. It needs no lock.
func (q *Queue) EarlierTTLsBefore(policy segment.LSN) EarlierTTLs {
	ttl := q.ttl.Load() // first, because SetRulesAfter changes it last
	return q.EarlierTTLs().With(EarlierTTL{policy, ttl})
}

// of returns the TTL of a message in a queue whose TTL is now ttl.
func (ts EarlierTTLs) of(lsn segment.LSN, ttl int64) int64 {
	for _, t := range ts {
		if lsn <= t.UpTo && outlasts(t.TTL, ttl) {
			return t.TTL
		}
	}
	return ttl
}
