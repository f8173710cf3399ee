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

// logSource finds the messages that a stream has lost before their upload or with their fragments, by the offsets that their records state.
//
// It takes only the records that every node keeps. Another leader may have lacked the others when it searched for messages to erase.
type logSource struct {
	tier    *Tier
	stream  *queue.Declaration
	logged  *queue.StreamState
	lineage []segment.QueueID
	kept    state.History
	pinned  pins.Spans
}

func newLogSource(t *Tier, stream *queue.Declaration, logged *queue.StreamState, lineage []segment.QueueID) *logSource {
	s := &logSource{tier: t, stream: stream, logged: logged, lineage: lineage, kept: t.cfg.Store.History()}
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

// replace divides a misplaced piece into the pieces that the log has, and those that stay misplaced.
func (s *logSource) replace(p piece) (pieces []piece, _ error) {
	var found []queue.Planned
	lacking := cold.Point{Messages: p.end.Messages - p.from.Messages, Bytes: p.end.Bytes - p.from.Bytes}
	for at := p.from; at.Offset < p.end.Offset; {
		one, records, err := s.next(at, p.end)
		if err != nil {
			return nil, err
		} else if len(records) == 0 {
			break
		}
		lacking.Messages, lacking.Bytes = lacking.Messages-int64(one.messages()), lacking.Bytes-(one.end.Bytes-at.Bytes)
		for i, r := range records {
			if i == 0 || r.Offset != records[i-1].End() {
				found = append(found, r)
			}
		}
		at = one.end
	}
	// Each of found begins consecutive offsets. A gap before it is an old one of the stream, unless messages are lacking.
	at := p.from
	for i, first := range found {
		if n := min(int64(first.Offset-at.Offset), lacking.Messages); first.Offset > at.Offset && n > 0 {
			bytes := max(lacking.Bytes, 0) / lacking.Messages * n
			end := cold.Point{Offset: first.Offset, Record: first.LSN - 1, Time: at.Time, Messages: at.Messages + n, Bytes: at.Bytes + bytes}
			lacking.Messages, lacking.Bytes = lacking.Messages-n, lacking.Bytes-bytes
			pieces, at = append(pieces, piece{at, end, misplaced}), end
		}
		limit := p.end
		if i+1 < len(found) {
			limit.Record = found[i+1].LSN - 1
		}
		one, _, err := s.next(at, limit)
		if err != nil || one.place != inLog {
			return []piece{p}, err
		}
		pieces, at = append(pieces, one), one.end
	}
	if at.Offset < p.end.Offset {
		p.from, p.end.Time = at, max(p.end.Time, at.Time)
		pieces = append(pieces, p)
	}
	return pieces, nil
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
	if e.Messages, e.Size = 1+uint32(bundle.More(r)), size; queue.CountsOverhead(s.stream, s.logged, r.LSN()) {
		e.Size += overhead
	}
	return e, err
}
