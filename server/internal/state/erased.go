package state

import (
	"cmp"
	"fmt"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// The log drops the record of a finished erasure, but objects with its messages may turn up at any time: in a target that returns, or out of
// a bucket's old versions. So the list becomes part of the topology, which snapshots and checkpoints repeat.

// erasedLists has the applied lists. It grows under the append lock or in a replay. Reads need no lock.
type erasedLists struct {
	packed atomic.Pointer[erasure.Packed]
}

func (l *erasedLists) load() erasure.Packed {
	if packed := l.packed.Load(); packed != nil {
		return *packed
	}
	return nil
}

// Erased returns the messages that stay erased for good. Those of the unfinished erasures are not among them yet.
func (s *State) Erased() *erasure.Set {
	all, _ := s.erased.load().Unpack() // each list was checked when it was applied
	return all
}

// KeepErased logs that some messages stay erased, and applies that. No queue may have them. Only a leader calls it.
func (s *State) KeepErased(log Log, erased *erasure.Set) error {
	if erased == nil {
		return nil
	}
	batch, packed := segment.Batch{Vital: true}, erased.Pack()
	batch.Append(segment.KindTopology, 0, 0, s.cfg.Now(), encodeErased(packed)(nil))
	if err := log.AppendIf(&batch, nil, func(segment.LSN) { s.addErased(packed) }); err != nil {
		return fmt.Errorf("%s: %w", schema.KeepErased, err)
	}
	s.history.onErasure(erased.All())
	return nil
}

// applyErasedLists applies a record of KeepErased, or its entry in a snapshot or checkpoint.
func (s *State) applyErasedLists(t amqp.Table) error {
	f := schema.Fields{Table: t}
	packed := erasure.Packed(f.Text("lists"))
	erased, err := packed.Unpack()
	if err := cmp.Or(f.Err, err); err != nil {
		return fmt.Errorf("%s: %w", schema.KeepErased, err)
	}
	s.addErased(packed)
	if s.history.onErasure != nil {
		s.history.onErasure(erased.All())
	}
	return nil
}

// addErased applies some lists. Outside a recovery, it notes them for the next topology snapshot and the next checkpoint.
func (s *State) addErased(packed erasure.Packed) {
	s.erased.packed.Store(new(append(s.erased.load(), packed...))) // views do not see beyond their length
	if s.recovery() == nil {
		s.Snapshot.entry(encodeErased(packed))
		s.changes.add(encodeErased(packed))
	}
}

func encodeErased(packed erasure.Packed) func(dst []byte) []byte {
	return func(dst []byte) []byte {
		return amqp.AppendTextField(amqp.AppendTextField(dst, "lists", packed), "op", schema.KeepErased)
	}
}
