package wal

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Member makes a log that of a cluster member, in which each batch is a raft entry. A leader reopens its log for each term, so all
// batches of a segment have the same term.
type Member struct {
	// Term is the leader's term, and Next the index of its first batch. A follower's batches keep those that they arrive with.
	Term, Next uint64
	// Appended is called under the append lock after each batch is written, topology snapshots and route sets included. It must not call
	// the log.
	Appended func(Stored)
	// Committed returns the last record that no later leader can replace. Nothing is deleted on the strength of a later one.
	Committed func() segment.LSN
	// Needed returns the oldest record that another member is about to be sent, or 0.
	Needed func() segment.LSN
	// Opened, if set, is called by Open with the records that it has found. An error fails Open.
	Opened func(first, last segment.LSN) error
	// Retiring, if set, is called by one Retire at a time, before it removes anything. first is where the log will begin, and reached is
	// the first record of the newest file that no crash or cut can remove. An error fails Retire.
	Retiring func(first, reached segment.LSN) error
	// Inventory, if set, is the path of a file in which the log lists its older files, for [Heads.Refill].
	Inventory string
	// Heads, if set, spares Open the reading of sealed files. The log keeps it up to date.
	Heads *Heads
	// Failed is called like Config.OnFailure.
	Failed func(error)
}

// heads returns Member.Heads, or nil on a single node.
func (c *Config) heads() *Heads {
	if c.Member == nil {
		return nil
	}
	return c.Member.Heads
}

// Stored describes a batch in a member's log.
type Stored struct {
	Term, Index uint64
	First, Last segment.LSN
	Length      int // bytes
	// Members is the payload of the batch's record if that is a segment.KindMembers, and otherwise nil. The receiver owns it.
	Members []byte
}

// storedOf describes the batch at an offset, without checking checksums.
func storedOf(data []byte, at int, h segment.BatchHeader) Stored {
	s := Stored{Term: h.Term, Index: h.Index, First: h.First, Last: h.Last(), Length: h.Length}
	if r, err := segment.RecordAt(data, at+segment.BatchHeaderSize); err == nil && r.Kind() == segment.KindMembers {
		s.Members = slices.Clone(r.Payload())
	}
	return s
}

// Peek describes the entry from its header. It checks no checksum; Adopt does.
func (e *Entry) Peek() (Stored, bool) {
	h, ok := segment.PeekBatch(e.Batch, 0, segment.BatchEpoch(e.Batch, 0))
	if !ok || h.Length != len(e.Batch) {
		return Stored{}, false
	}
	return storedOf(e.Batch, 0, h), true
}

// numberLocked gives a leader's batch its term and index.
func (l *Log) numberLocked(b *segment.Batch) {
	if m := l.cfg.Member; !l.cfg.Follows {
		b.Term, b.Index = m.Term, m.Next+l.mu.entries
	}
}

// announceLocked tells the cluster of a batch that was written, and starts its sync: a member syncs every batch at once.
func (l *Log) announceLocked(batch []byte) {
	l.mu.entries++
	stored, _ := (&Entry{Batch: batch}).Peek()
	l.mu.term = stored.Term
	l.cfg.Member.Appended(stored)
	l.SyncSoon()
}

// announceRetiring tells the cluster that the n oldest files are about to go. The caller holds l.retiring.
func (l *Log) announceRetiring(n int) error {
	m, list := l.cfg.Member, l.list()
	if m == nil || m.Retiring == nil || len(list) == 0 {
		return nil
	}
	var reached segment.LSN
	if s := l.find(min(m.Committed(), l.Durable())); s != nil {
		reached = s.base
	}
	return m.Retiring(list[n].base, reached)
}

// layoutFeatures are the feature bits of the layout in which files of both kinds are written.
const layoutFeatures = segment.FeatureSelective | segment.FeatureLinkKinds

// requiredFeatures returns the feature bits of a new segment.
func (l *Log) requiredFeatures(continues bool) uint64 {
	required := segment.RequiredInSegments | layoutFeatures
	if continues {
		required |= segment.FeatureContinues
	}
	if l.cfg.Member != nil {
		required |= segment.FeatureReplicated
	}
	return required
}

// KeptFrom returns the oldest record whose file must stay a segment for the sake of the cluster. On a single node it is above all records.
// The last committed record is among those kept, because only a segment tells its term.
func (l *Log) KeptFrom() segment.LSN {
	m := l.cfg.Member
	if m == nil {
		return ^segment.LSN(0)
	}
	if needed := m.Needed(); needed != 0 {
		return min(needed, m.Committed())
	}
	return m.Committed()
}

// Starts describes the first batch of each segment from record origin on, oldest first. It leaves out those before a compacted file.
func (l *Log) Starts(origin segment.LSN) (starts []Stored, err error) {
	if err := l.cfg.heads().walkStarts(l, origin, func(start Stored) bool { starts = append(starts, start); return true }); err != nil {
		return nil, err
	}
	slices.Reverse(starts)
	return starts, nil
}

// walkStarts calls fn for the batches that Starts returns, newest first, until fn returns false.
func (h *Heads) walkStarts(l *Log, origin segment.LSN, fn func(Stored) bool) (err error) {
	list, more := l.list(), true
	for i := len(list) - 1; i >= 0 && list[i].old == nil && list[i].base >= origin && more && err == nil; i-- {
		s := list[i]
		if head := h.lookup(s.path); head != nil && !head.Batch.HasMembers {
			b := head.Batch
			more = fn(Stored{Term: b.Term, Index: b.Index, First: s.base, Last: b.Last, Length: int(b.Length)})
		} else if s.lastLSN() >= s.base {
			err = l.Walk(s.base, func(start Stored) bool { more = fn(start); return false })
		}
	}
	if errors.Is(err, ErrGone) {
		return nil
	}
	return err
}

// Walk calls fn for each batch, from the one that has record from, until fn returns false. It reads only headers. The error matches
// ErrGone if a batch was retired or compacted.
func (l *Log) Walk(from segment.LSN, fn func(Stored) bool) error {
	return l.NewView().walk(from, func(segment.BatchHeader) bool { return true }, fn)
}

// walk is like Log.Walk, but skips the batches before the first wanted one. All later ones must be wanted too.
func (v *View) walk(from segment.LSN, wanted func(segment.BatchHeader) bool, fn func(Stored) bool) error {
	defer v.Release()
	for more := true; more && from <= v.log.Last(); v.Release() {
		s, err := v.at(from)
		if err != nil {
			return err
		}
		if s.old != nil {
			return fmt.Errorf("record %d: %w (%s is compacted)", from, ErrGone, s.path)
		}
		last := s.lastLSN() // read before the end, which is stored first
		if more, err = s.walk(last, func(h segment.BatchHeader) bool { return h.Last() >= from && wanted(h) }, fn); err != nil {
			return err
		}
		from = last + 1
	}
	return nil
}

// walk calls fn for each wanted batch of a segment up to record last, and reports whether fn wanted more. The caller holds a lease.
func (s *segmentFile) walk(last segment.LSN, wanted func(segment.BatchHeader) bool, fn func(Stored) bool) (more bool, err error) {
	at, next := s.skipBatches(func(h segment.BatchHeader) bool { return h.Last() >= last || wanted(h) }), s.base
	err = s.guarded(func() error {
		data := s.mapping.Bytes()[:s.end.Load()]
		if at > segment.HeaderSize {
			if batch, err := segment.ParseBatch(data, at, s.epoch); err == nil {
				next = batch.First
			} else { // only the batches before a damaged one tell its number
				at = segment.HeaderSize
			}
		}
		for next <= last {
			h, ok := segment.PeekBatch(data, at, s.epoch)
			if !ok || h.First != next {
				return s.damaged(next, int64(at), "no batch")
			}
			if wanted(h) && !fn(storedOf(data, at, h)) {
				return nil
			}
			at, next = at+h.Length, h.Last()+1
		}
		more = true
		return nil
	})
	return more, err
}

// Locate returns the first record of the batch with an index. Batches before record origin are not entries. The error matches ErrGone or
// ErrNotWritten if the log does not have it.
func (l *Log) Locate(origin segment.LSN, index uint64) (first segment.LSN, err error) {
	var from segment.LSN
	if err := l.cfg.heads().walkStarts(l, origin, func(start Stored) bool {
		if start.Index <= index {
			from = start.First
		}
		return from == 0
	}); err != nil {
		return 0, err
	}
	if from == 0 {
		return 0, fmt.Errorf("entry %d: %w", index, ErrGone)
	}
	err = l.NewView().walk(from, func(h segment.BatchHeader) bool { return h.Index >= index }, func(b Stored) bool {
		if b.Index == index {
			first = b.First
		}
		return first == 0
	})
	if err == nil && first == 0 {
		err = fmt.Errorf("entry %d: %w", index, ErrNotWritten)
	}
	return first, err
}
