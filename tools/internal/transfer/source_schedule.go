package transfer

import (
	"bytes"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
)

// schedule notes when a message became ready in a queue, and whether it has stopped waiting there although its headers may say otherwise.
// due is its due time there in ms, or 0. held is nil if messages are wanted as they were published.
func (s *logSource) schedule(m *archive.Message, id segment.QueueID, name string, due int64, held *heldMessages) {
	if due == 0 {
		republished := m.Flags&(segment.FlagMoved|segment.FlagDeadLettered) != 0
		if !m.Due.IsZero() || republished && bytes.Contains(m.Header, []byte(message.HeaderDeliveryTime)) {
			m.Released = append(m.Released, name)
		}
		return
	}
	if held != nil {
		if held.released == nil {
			held.findReleases(s.reader, m.LSN)
		}
		if at, ok := held.released[queuedMessage{id, m.LSN}]; ok {
			if due > s.now.UnixMilli() {
				m.Released = append(m.Released, name)
			}
			due = min(due, at)
		}
	}
	q, selected := s.reader.Topology.Queue(id), len(s.selected.Queues) == 0 || slices.Contains(s.selected.Queues, name)
	if m.Ready.IsZero() && selected && (q == nil || !q.Stream) { // a stream holds no message back
		m.Ready = time.UnixMilli(due)
	}
}

type queuedMessage struct {
	queue segment.QueueID
	lsn   segment.LSN
}

// findReleases reads the log from the first scheduled message on. A retry counts as a release, whose record compaction may have dropped.
func (h *heldMessages) findReleases(reader *logscan.Reader, from segment.LSN) {
	h.released = make(map[queuedMessage]int64)
	cursor := reader.Log.Cursor(from)
	defer cursor.Close()
	for reader.Interrupted() == nil && cursor.Next() && cursor.LSN() <= h.last {
		r := cursor.Record()
		if r.Kind() != segment.KindSettle {
			continue
		}
		s, err := r.Settle()
		if err == nil && s.Reason == segment.SettleWait && h.queues[s.Queue] != nil {
			h.noteWait(r, &s)
		}
	}
}

func (h *heldMessages) noteWait(r segment.Record, s *segment.Settle) {
	scheduled := history.WaitOf(r, s).What == history.Scheduled
	for span := range s.Ranges() {
		held := h.all.Iterator()
		held.AdvanceIfNeeded(uint64(span.From))
		for held.HasNext() && held.PeekNext() <= uint64(span.To) {
			m := queuedMessage{s.Queue, segment.LSN(held.Next())}
			if scheduled {
				delete(h.released, m)
			} else if h.released[m] == 0 {
				h.released[m] = r.Time()
			}
		}
	}
}
