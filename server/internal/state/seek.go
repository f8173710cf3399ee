package state

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// SeekDetails is what a seek, or the undo of one, adds to a [Restore]. Both remove messages from the queue too, by settle records at
// the end of the batch. Their ranges cover no other record, so they are the exact list that an undo needs.
type SeekDetails struct {
	To      string // the time of the seek, as SeekTime formats it
	Removed int
	// Delivered is a record: no removed message after it has been delivered.
	Delivered segment.LSN
	// Ranges are the removed messages. They are stored in their own records, so a decoded change lacks them.
	Ranges []segment.Range
}

// SeekTime formats the time of a seek for the log and for users.
func SeekTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

func (s *SeekDetails) appendRecords(b *segment.Batch, now int64, vhost uint32, q segment.QueueID) {
	for some := range slices.Chunk(s.Ranges, listLength) {
		b.AppendSettle(now, vhost, q, segment.SettleSeek, some)
	}
}

func (s *SeekDetails) addTo(t amqp.Table) {
	t["seek_to"], t["messages_removed"], t["delivered"] = s.To, int64(s.Removed), int64(s.Delivered)
}

func readSeek(f *schema.Fields) *SeekDetails {
	if !f.Has("seek_to") {
		return nil
	}
	return &SeekDetails{To: f.Text("seek_to"), Removed: int(f.Int("messages_removed")), Delivered: segment.LSN(f.Int("delivered"))}
}

// AppendToRanges adds a record to a list of ranges. It extends the last range if the record follows it directly.
func AppendToRanges(ranges []segment.Range, lsn segment.LSN) []segment.Range {
	if last := len(ranges) - 1; last >= 0 && ranges[last].To+1 == lsn {
		ranges[last].To = lsn
		return ranges
	}
	return append(ranges, segment.Range{From: lsn, To: lsn})
}
