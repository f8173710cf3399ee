package queue

import (
	"errors"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Groups and last values both use one header's value, whose hash is in the index. The queue scans all its messages in log order, and builds
// its maps in memory: see keys_groups.go and keys_last_values.go. They are not stored, and rescan may discard them at any time.
//
// Messages get their keys when they arrive. If the scan meets one without, because a policy has changed or the message was restored, it
// stops until the broker has read the key from the log: see [Agenda.TakeKeyRequest].

// Key stands for the value of the header that Rules.KeyHeader names. 0 is a key that is not known.
type Key uint64

// NoKey is the key of a message without that header.
const NoKey Key = 1

// MakeKey returns the key for a header's value.
func MakeKey(value []byte) Key { return max(Key(xxhash.Sum64(value)), NoKey+1) }

// keys is the state of a queue with a key header.
type keys struct {
	q         *Queue
	rule      uint64      // the hash of the header's name
	next      segment.LSN // the scan has passed all earlier messages
	requested bool        // the scan waits for a KeyRequest
	unread    bool        // the log could not be read for a KeyRequest, so the scan waits for a rescan
	peak      int         // the most keys that a map has had
	bytes     int64       // counted in Agenda.keyBytes

	groups *groups             // nil in a queue with last values
	newest map[Key]segment.LSN // nil in a queue with groups
	// supersedes has, for a message, the previous value of its key if a consumer held that when the message arrived.
	supersedes map[segment.LSN]segment.LSN
}

// started reports whether a scan has found anything. On a follower none ever has.
func (k *keys) started() bool { return k.next != 0 || k.groups != nil && k.groups.busyFrom != 0 }

// maxIdleKeys is the size of the largest map that an empty queue keeps.
const maxIdleKeys = 256

// KeyHeader returns the name of the header by which the queue wants keys for its messages, or the empty string.
func (q *Queue) KeyHeader() string { return q.rules.KeyHeader }

// PushKeyed is Push for a queue with a key header.
func (q *Queue) PushKeyed(m Message, key Key) {
	if l, p := q.push(&m); p != 0 && q.keys != nil {
		l.SetKey(p, q.keys.rule, uint64(key))
		if q.keys.groups == nil {
			q.agenda.schedule(q)
		}
	}
}

// Keyed is a message with its key.
type Keyed struct {
	LSN segment.LSN
	Key Key
}

// KeysFrom returns some messages of any state from a record on, with their keys for a header as far as the index knows them. done reports
// that no more follow, or that [Queue.Err] has an error.
func (q *Queue) KeysFrom(from segment.LSN, header string) (found []Keyed, done bool) {
	rule := xxhash.Sum64String(header)
	for !q.deleted && len(found) < scanBatch {
		l, e, _ := q.lanes.seek(from, index.StatesAll)
		if l == nil {
			break
		}
		found, from = append(found, Keyed{e.LSN, Key(l.Key(e.Position, rule))}), e.LSN+1
	}
	return found, len(found) < scanBatch
}

func (k *keys) of(e entry) Key { return Key(k.q.lanes.of(e.level).Key(e.position, k.rule)) }

// reset restarts the scan under q's current rules, and returns nil if q needs no keys. k may be nil. It resets k and its groups in place,
// because their methods may be among its callers.
func (k *keys) reset(q *Queue) *keys {
	gs := k.grouped()
	if k != nil {
		q.agenda.keyBytes -= k.bytes
	}
	if gs != nil && gs.owners != nil && (q.deleted || !q.rules.Groups) {
		q.agenda.ownerBytes -= bindingBytes * int64(len(gs.owners.bound))
	}
	if q.rules.KeyHeader == "" || q.deleted {
		return nil
	}
	if k == nil {
		k = new(keys)
	}
	*k = keys{q: q, rule: xxhash.Sum64String(q.rules.KeyHeader), requested: k.requested}
	if q.rules.Groups {
		if gs == nil {
			gs = new(groups)
		}
		*gs = groups{q: q, keys: k, owners: gs.owners, kept: gs.kept.afterRescan()}
		k.groups = gs
	}
	return k
}

// grouped returns the queue's groups, or nil if it has none. k may be nil.
func (k *keys) grouped() *groups {
	if k == nil {
		return nil
	}
	return k.groups
}

// hasLastValues reports whether newer messages replace older ones. k may be nil.
func (k *keys) hasLastValues() bool { return k != nil && k.groups == nil }

func (k *keys) charge(bytes int) {
	k.bytes += int64(bytes)
	k.q.agenda.keyBytes += int64(bytes)
}

// KeyMemory estimates the bytes that the queue needs for its last values. Groups do not count, because [Agenda.KeyLimit] bounds them.
func (q *Queue) KeyMemory() int64 {
	const perKey = 40
	if q.keys == nil {
		return 0
	}
	return perKey * int64(len(q.keys.newest)+len(q.keys.supersedes))
}

// prepare brings the keys up to date for a dispatch, and reports whether the dispatch may continue.
func (k *keys) prepare() bool {
	if k.q.lanes.live() == 0 && k.peak > maxIdleKeys { // maps never shrink
		k.q.rescan()
	} else if k.groups == nil {
		return k.dropReplaced() == nil
	} else if k.groups.incomplete {
		k.q.rescan()
	}
	return true
}

var errKeyUnread = errors.New("the next message of the queue cannot be read from the disk")

// scan returns the first message from a record on that is in one of the given states, with its key. The lane is nil if there is none. If
// the scan cannot go on now, the error is ErrBusy, errKeyUnread or that of the index.
func (k *keys) scan(from segment.LSN, in index.States) (*lane, index.Entry, index.States, Key, error) {
	l, e, state := k.q.lanes.seek(from, in)
	if l == nil {
		return nil, e, 0, 0, k.q.Err()
	}
	key := k.of(l.entry(&e))
	if key == 0 && k.unread {
		return nil, e, 0, 0, errKeyUnread
	}
	if key == 0 && !k.requested {
		k.requested = true
		k.q.agenda.keyless = append(k.q.agenda.keyless, keyless{k.q, e.LSN, in})
	}
	if key == 0 || !k.q.spendBudget() {
		return nil, e, 0, 0, ErrBusy
	}
	return l, e, state, key, nil
}

// ready is called for an entry that has become ready.
func (k *keys) ready(e entry) {
	if k.groups != nil {
		k.groups.ready(e)
	} else {
		k.dropIfSuperseded(e)
	}
}

// leave is called for an entry that is about to leave the queue, or has been parked in a queue with groups.
func (k *keys) leave(e entry) {
	if key := k.of(e); key > NoKey && k.groups != nil {
		k.groups.endKeeping(key, e.lsn)
		k.groups.leave(key, e.lsn)
	} else if k.newest[key] == e.lsn {
		delete(k.newest, key)
	}
	k.markSupersededBy(e.lsn)
}

// keyless is a queue whose scan has met a message without a key.
type keyless struct {
	queue *Queue
	from  segment.LSN
	in    index.States
}

// KeyRequest lists messages of a queue whose keys must be read from the log.
type KeyRequest struct {
	Header   string
	Messages []segment.LSN

	queue *Queue
}

// TakeKeyRequest fills in the next request, and reports whether there is one. [KeyRequest.Answer] must follow.
func (a *Agenda) TakeKeyRequest(r *KeyRequest) bool {
	if len(a.keyless) == 0 {
		return false
	}
	next := takeFirst(&a.keyless)
	q := next.queue
	*r = KeyRequest{Header: q.rules.KeyHeader, Messages: r.Messages[:0], queue: q}
	if q.keys != nil {
		for e := range q.lanes.scan(next.from, next.in, scanBatch) {
			r.Messages = append(r.Messages, e.LSN)
		}
	}
	return true
}

// Answer gives the queue one key for each of the messages. It is 0 for a message that cannot be read now, which is asked for again later.
func (r *KeyRequest) Answer(keys []Key) {
	q := r.queue
	if r.queue = nil; q.keys == nil {
		return
	}
	for i, lsn := range r.Messages {
		switch l, e, _ := q.lanes.lookup(lsn); {
		case l == nil || r.Header != q.rules.KeyHeader:
		case keys[i] == 0:
			q.keys.unread = true
			q.postponed.rescanLater(q)
		default:
			l.SetKey(e.Position, q.keys.rule, uint64(keys[i]))
		}
	}
	q.keys.requested = false
	q.agenda.schedule(q)
}
