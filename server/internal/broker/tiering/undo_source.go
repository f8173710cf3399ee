package tiering

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// logSource finds the messages that a stream has lost before their upload, by the offsets that their records state.
//
// It takes only the records that every node keeps. Another leader may have lacked the others when it searched for messages to erase.
type logSource struct {
	tier    *Tier
	queue   *queue.Queue
	lineage []segment.QueueID
	kept    state.History
	pinned  pins.Spans
}

func newLogSource(t *Tier, q *queue.Queue) *logSource {
	s := &logSource{tier: t, queue: q, lineage: q.Lineage(), kept: t.cfg.Store.History()}
	for l := range s.kept.Pins.Active {
		if span := l.Kept(); l.HasMessages() && span.From <= span.To && slices.Contains(s.lineage, l.Queue) {
			s.pinned = append(s.pinned, span)
		}
	}
	s.pinned = s.pinned.Merged()
	return s
}

// next returns the first piece between two points, and its records. If the log has none of the messages, the piece reaches to limit.
func (s *logSource) next(from, limit cold.Point) (p piece, records []queue.Planned, err error) {
	cursor := s.tier.cfg.Store.Log.Cursor(from.Record + 1)
	defer cursor.Close()
	p = piece{from: from, end: from, place: inLog}
	for len(records) < cold.FragmentRecords && cursor.Next() && cursor.LSN() <= limit.Record {
		lsn := cursor.LSN()
		if !s.pinned.Has(lsn) && !s.kept.Covers(segment.Range{From: lsn, To: lsn}) {
			continue
		}
		var e cold.Entry
		var at int64
		if err = cursor.Use(func(r segment.Record) (err error) {
			e, err = s.entryOf(r)
			at = r.Time()
			return err
		}); err != nil {
			return p, nil, err
		}
		if e.Messages == 0 || e.Offset < p.end.Offset || e.End() > limit.Offset {
			continue
		}
		if len(records) > 0 && p.end.Bytes+int64(e.Size)-from.Bytes > cold.FragmentBytes {
			break
		}
		records = append(records, queue.Planned{LSN: lsn, Entry: e})
		p.end = cold.Point{
			Offset: e.End(), Record: lsn, Time: max(p.end.Time, at), Messages: p.end.Messages + int64(e.Messages), Bytes: p.end.Bytes + int64(e.Size),
		}
	}
	if len(records) == 0 {
		p.end, p.place = limit, nowhere
	}
	return p, records, cursor.Err()
}

// entryOf returns a record's entry without the record. It has no messages unless the stream has received the record.
func (s *logSource) entryOf(r segment.Record) (e cold.Entry, _ error) {
	if !r.IsRouted() {
		return e, nil
	}
	p, err := r.Routed()
	if err != nil {
		return e, err
	}
	offsets, stated := p.StreamOffsets(), false
	for i := 0; i < len(s.lineage) && !stated; i++ {
		e.Offset, stated = offsets.Seek(s.lineage[i])
	}
	if !stated {
		return e, nil
	}
	size, overhead, err := state.SizeOf(r)
	if e.Messages, e.Size = 1+uint32(bundle.More(r)), size; queue.CountsOverhead(&s.queue.Declaration, s.queue.AsStream().State(), r.LSN()) {
		e.Size += overhead
	}
	return e, err
}
