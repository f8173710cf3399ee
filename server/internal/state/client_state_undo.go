package state

import (
	"cmp"
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// An operator's deletion of retained messages lists them in its note, which pins them. An undo stores copies of them. A restore would not do,
// because a start takes the newest record of a key for its value.

// List makes a change with a note list some records of client state, in any order. There must be at least one.
func (ck *ClientKeys) List(note *Change, records []segment.LSN) {
	slices.Sort(records)
	note.Queue.ID, note.Removal = ck.holder().ID, queue.RemovalOf(records)
}

// Reviver stores copies of deleted retained messages. It skips those that have expired, and those whose topic has a message again.
type Reviver struct {
	Host *Host // which must hold client state, unless this is a dry run
	Log  Log   // nil in a dry run
	// Count is the number of messages that have been stored.
	Count int

	pending []*message.Message
	bytes   int
}

// errKeyTaken refuses a batch because a client has stored a value meanwhile.
var errKeyTaken = errors.New("the key has a value again")

// Add adds the message in a record. Flush must follow the last call.
func (r *Reviver) Add(record segment.Record) error {
	m, err := message.Stored(record)
	key, _, _, keyErr := StateValue(record)
	if err = cmp.Or(err, keyErr); err != nil {
		return err
	}
	now := r.Host.of.cfg.Now()
	if m.Expiration < 0 || m.Time+m.Expiration > now {
		m.StateKey, m.Time = string(key), now
		r.pending, r.bytes = append(r.pending, m.Clone()), r.bytes+len(record)
	}
	return nil
}

// IsFull reports whether the pending messages make a batch.
func (r *Reviver) IsFull() bool { return r.bytes >= 256<<10 }

// Flush appends the pending messages. No lock may be held.
func (r *Reviver) Flush() error {
	h := r.Host
	h.Topology.RLock() // a new binding would have the batch routed again
	defer h.Topology.RUnlock()
	for {
		if r.pending = slices.DeleteFunc(r.pending, r.isTaken); len(r.pending) == 0 || r.Log == nil || h.Topology.Deleted {
			break
		}
		var batch Batch
		batch.Begin(h)
		for _, m := range r.pending {
			batch.Publish(h, m, h.ClientKeys.route.Load())
		}
		batch.Durable = true
		if _, err := batch.Commit(r, h); err == nil {
			h.UnlockAndDispatch()
			break
		} else if !errors.Is(err, errKeyTaken) {
			return err
		}
	}
	r.Count, r.pending, r.bytes = r.Count+len(r.pending), nil, 0
	return nil
}

func (r *Reviver) isTaken(m *message.Message) bool { return r.Host.ClientKeys.Record(m.StateKey) != 0 }

// AppendIf implements [Log]. It checks the keys again under the append lock.
func (r *Reviver) AppendIf(batch *segment.Batch, may func() error, applied func(segment.LSN)) error {
	return r.Log.AppendIf(batch, func() error {
		if slices.ContainsFunc(r.pending, r.isTaken) {
			return errKeyTaken
		}
		return may()
	}, applied)
}
