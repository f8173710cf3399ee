package state

import (
	"fmt"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// nextRecord stands for the LSN of a record that is not appended yet.
const nextRecord = ^segment.LSN(0)

// keeping is the applied [schema.Keeping]. It changes under the append lock or in a replay. Reads need no lock.
//
// A message's LSN decides whether a queue keeps it. So the leader, its followers and a rebuilt index agree, even on a message that was staged
// before a change and appended after it.
type keeping struct {
	changes atomic.Pointer[schema.Keeping]
}

func (k *keeping) load() schema.Keeping {
	if changes := k.changes.Load(); changes != nil {
		return *changes
	}
	return nil
}

func (k *keeping) covers(lsn segment.LSN) bool { return k.load().Covers(uint64(lsn)) }

// KeepsTransient reports whether non-durable exchanges, and new transient messages in durable queues, outlast a start.
func (s *State) KeepsTransient() bool { return s.keeping.covers(nextRecord) }

// KeepsTransientIn reports whether a client's queue keeps the transient message in record lsn over a start.
func (h *Host) KeepsTransientIn(d *queue.Declaration, lsn segment.LSN) bool {
	return d.Quorum || d.Stream || d.Durable && h.of.keeping.covers(lsn) && schema.MayKeepTransient(d.Name)
}

// KeptLate reports whether a queue keeps a message that [Batch.Publish] has called transient, because the rule changed before the append.
// The batch must have been committed.
func (b *Batch) KeptLate() bool { return b.keepable && b.host.of.keeping.covers(b.first) }

// CommitKeeping logs a new result of KeepsTransient, and applies it. Only a leader calls it.
func (s *State) CommitKeeping(log Log, keep bool) error {
	batch := segment.Batch{Vital: true} // a start needs it
	batch.Append(segment.KindTopology, 0, 0, s.cfg.Now(), encodeKeeping(schema.KeepingChange{Keep: keep})(nil))
	err := log.AppendIf(&batch, nil, func(lsn segment.LSN) { s.changeKeeping(schema.KeepingChange{Record: uint64(lsn), Keep: keep}) })
	if err != nil {
		return fmt.Errorf("%s: %w", schema.KeepTransient, err)
	}
	return nil
}

// applyKeeping applies a record of CommitKeeping, or its entry in a snapshot or checkpoint.
func (s *State) applyKeeping(t amqp.Table, lsn segment.LSN) error {
	f := schema.Fields{Table: t}
	if c := f.KeepingChange(uint64(lsn)); f.Err == nil {
		s.changeKeeping(c)
	}
	return f.Err
}

// changeKeeping applies a change. Outside a recovery, it notes it for the next topology snapshot and the next checkpoint.
func (s *State) changeKeeping(c schema.KeepingChange) {
	s.keeping.changes.Store(new(s.keeping.load().With(c)))
	if s.recovery() == nil {
		s.Snapshot.entry(encodeKeeping(c))
		s.changes = changes{incomplete: true}
	}
}

func encodeKeeping(c schema.KeepingChange) func(dst []byte) []byte {
	return func(dst []byte) []byte {
		dst = amqp.AppendFlagField(dst, "keep", c.Keep)
		dst = amqp.AppendTextField(dst, "op", schema.KeepTransient)
		if c.Record != 0 {
			dst = amqp.AppendInt64Field(dst, "record", int64(c.Record))
		}
		return dst
	}
}
