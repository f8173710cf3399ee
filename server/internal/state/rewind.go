package state

import (
	"fmt"
	"strings"
	"sync"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A restore or a recovery rewinds the log: see package rewind. The state keeps the record to which it went back, because the lost records
// may have had the same consequences as later ones will.

// CommitRewind logs that the log has gone back to a record.
func (s *State) CommitRewind(log Log, to segment.LSN) error {
	used := s.Used
	used.rewound, used.positions = to, used.positions.jump(to, s.cfg.Now())
	batch := segment.Batch{Vital: true} // a start needs it
	batch.Append(segment.KindTopology, 0, 0, s.cfg.Now(), used.appendTo(nil))
	return log.AppendIf(&batch, nil, func(segment.LSN) {
		s.Used = used
		s.Snapshot.entry(used.appendTo)
	})
}

// repeats are the copies for which repeatsLost was true, so that a message keeps its flag through a chain of queues. A replay finds them
// again, and a checkpoint holds those that it would not reach.
type repeats struct {
	mu      sync.Mutex // a leaf lock
	records roaring64.Bitmap
}

func (r *repeats) add(lsn segment.LSN) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records.Add(uint64(lsn))
}

func (r *repeats) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records.Clear()
}

func (r *repeats) has(lsn segment.LSN) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.records.Contains(uint64(lsn))
}

// CheckpointRepeats forgets the repeats before a record, which no queue holds. It returns the others as an entry for a checkpoint, or nil if
// there were none before either.
func (s *State) CheckpointRepeats(from segment.LSN) []byte {
	r := &s.repeats
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.records.IsEmpty() {
		return nil
	}
	r.records.RemoveRange(0, uint64(from))
	r.records.RunOptimize()
	encoded, _ := r.records.ToBytes() // it writes to memory
	return appendEntry(nil, func(dst []byte) []byte { return Used{}.appendWith(dst, encoded) })
}

// load adds the records that [State.CheckpointRepeats] has encoded.
func (r *repeats) load(encoded string) error {
	var stored roaring64.Bitmap
	if _, err := stored.ReadFrom(strings.NewReader(encoded)); err != nil {
		return fmt.Errorf("copies of restored messages: %w: %w", segment.ErrCorrupt, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records.Or(&stored)
	return nil
}

// repeatsLost reports whether a message is the copy of one from before the rewind. The lost records may have had such a copy too, which a
// consumer may have got.
func (s *State) repeatsLost(link *segment.Link) bool {
	if s.Used.rewound == 0 {
		return false
	}
	original := copies.Original(*link)
	return original != 0 && (original <= s.Used.rewound || s.repeats.has(original))
}

// flagRepeats flags the messages from before the rewind among those that an undo, backfill, rescue or seek puts into a queue. The lost
// records may have done the same, and a consumer may then have got them.
func (s *State) flagRepeats(messages *Messages) {
	if rewound := s.Used.rewound; messages.Count > 0 && messages.Span().From <= rewound {
		messages.Edit(func(m *segment.Restored) bool {
			m.Redelivered = m.Redelivered || m.LSN <= rewound
			return true
		})
	}
}

// skipLostOffsets lets a stream that record lsn declares after a rewind begin at a high offset. The lost records may have declared it too,
// and its consumers then resume after the offsets that they know. The state lock is held.
func (h *Host) skipLostOffsets(q *queue.Queue, lsn segment.LSN, at int64) {
	if rewound := h.of.Used.rewound; rewound != 0 && lsn > rewound {
		q.AsStream().Apply(q.AsStream().SkipAhead(lsn, at))
		h.of.Snapshot.stream(h.ID, q)
	}
}
