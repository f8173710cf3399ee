package transfer

import (
	"bytes"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
)

// isReleased reports whether a message does not wait in a queue, although its headers may say so. due is that of its record. held is nil
// if messages are wanted as they were published.
func (s *logSource) isReleased(m *archive.Message, due int64, queue segment.QueueID, held *heldMessages) bool {
	if due == 0 {
		return m.Flags&(segment.FlagMoved|segment.FlagDeadLettered) != 0 && bytes.Contains(m.Header, []byte(message.HeaderDeliveryTime))
	}
	if held == nil || due <= s.now.UnixMilli() {
		return false
	}
	if held.released == nil {
		held.findReleases(s.reader, m.LSN)
	}
	return held.released[queue].Contains(uint64(m.LSN))
}

// findReleases reads the log from the first scheduled message on. A retry counts as a release, whose record compaction may have dropped.
func (h *heldMessages) findReleases(reader *logscan.Reader, from segment.LSN) {
	h.released = make(map[segment.QueueID]*roaring64.Bitmap)
	for id := range h.queues {
		h.released[id] = roaring64.New()
	}
	cursor := reader.Log.Cursor(from)
	defer cursor.Close()
	for reader.Interrupted() == nil && cursor.Next() && cursor.LSN() <= h.last {
		r := cursor.Record()
		if r.Kind() != segment.KindSettle {
			continue
		}
		s, err := r.Settle()
		if err != nil || s.Reason != segment.SettleWait || h.released[s.Queue] == nil {
			continue
		}
		for at := range s.Ranges() {
			if history.WaitOf(r, &s).What == history.Scheduled {
				h.released[s.Queue].RemoveRange(uint64(at.From), uint64(at.To)+1)
			} else {
				h.released[s.Queue].AddRange(uint64(at.From), uint64(at.To)+1)
			}
		}
	}
}
