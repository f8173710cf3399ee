package restorer

import (
	"path"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/wal"
)

// maxFailedProbes is how many unreadable objects a search by time passes over. Without an old key, thousands may be.
const maxFailedProbes = 64

// Before implements wal.Source.
func (l *layout) Before(t time.Time) (segment.LSN, error) {
	defer l.history.begin()()
	before, _, err := l.bisect(t)
	return l.pieces[max(before, 0)].first, err
}

// bisect returns the last piece that is known to begin before t, or -1, and the first that is known to begin at t or later, or else the
// number of pieces. Names have no times, so each step reads an object.
func (l *layout) bisect(t time.Time) (before, after int, err error) {
	for {
		if before, after, err = l.bisectPieces(t); err != nil {
			return 0, 0, err
		}
		switch from := max(before, 0); {
		case !slices.ContainsFunc(l.pieces[from:max(after, from)], func(p piece) bool { return p.unlisted }):
			return before, after, nil
		case after == from+1 && before >= 0:
			err = l.halve(before)
		default: // the pieces between them are unreadable
			err = l.list(l.pieces[from].first, l.pieces[after-1].last)
		}
		if err != nil {
			return 0, 0, err
		}
	}
}

// bisectPieces is bisect without listing more chunks.
func (l *layout) bisectPieces(t time.Time) (before, after int, err error) {
	before, after = -1, len(l.pieces)
	for i := 0; i < after; i++ {
		if known := l.pieces[i].time; !known.IsZero() && known.Before(t) {
			before = i
		} else if !known.IsZero() {
			after = i
		}
	}
	for end, failed := after, 0; before+1 < end; {
		middle := (before + end) / 2
		i, begins := middle-1, time.Time{}
		for begins.IsZero() && i+1 < end {
			i++
			if begins, err = l.timeOf(i); isLoss(err) && failed < maxFailedProbes {
				failed++
			} else if err != nil {
				return 0, 0, err
			}
		}
		switch {
		case begins.IsZero():
			end = middle
		case begins.Before(t):
			before = i
		default:
			after, end = i, middle
		}
	}
	return before, after, nil
}

// timeOf returns when a piece begins, or zero if that cannot be told.
func (l *layout) timeOf(i int) (_ time.Time, err error) {
	p := &l.pieces[i]
	if p.time.IsZero() {
		p.time, err = l.batchTime(p.first)
	}
	return p.time, err
}

// batchTime returns the time of a record that begins a file, or a batch in a chunk. For other records it returns zero.
func (l *layout) batchTime(lsn segment.LSN) (time.Time, error) {
	switch p := &l.pieces[max(l.indexOf(lsn), 0)]; {
	case p.isChunk():
		entries, err := l.entries(p)
		for _, e := range entries {
			if h := offsite.Header(e); h.First == lsn {
				return time.UnixMilli(h.Time), nil
			}
		}
		return time.Time{}, err
	case p.file == nil || len(p.file.Parts) == 0:
		return time.Time{}, p.fault
	default:
		if first, _ := wal.FileRange(path.Base(p.file.Path)); first != lsn {
			return time.Time{}, nil
		}
		if p.partial || p.isRegrouped() {
			return l.oldFileTime(p)
		}
		return l.segmentTime(p)
	}
}

// segmentTime reads the time of a segment's first batch, which is usually in the first part.
func (l *layout) segmentTime(p *piece) (time.Time, error) {
	var data []byte
	for _, name := range p.file.Parts {
		part, err := l.part(l.ctx, p, name)
		if data = append(data, part...); err != nil || len(data) < segment.HeaderSize+segment.BatchHeaderSize {
			return time.Time{}, err
		}
		if batch, err := segment.ParseBatch(data, segment.HeaderSize, segment.BatchEpoch(data, segment.HeaderSize)); err == nil {
			return time.UnixMilli(batch.Time), nil
		}
	}
	return time.Time{}, nil
}

// oldFileTime reads an old-generation file from its end until it has the footer.
func (l *layout) oldFileTime(p *piece) (time.Time, error) {
	file, err := segment.MapMemory(int(p.file.Size)) // untouched pages take no memory
	if err != nil {
		return time.Time{}, err
	}
	defer file.Close()
	data := file.Bytes()
	at := len(data)
	for _, name := range slices.Backward(p.file.Parts) {
		part, err := l.part(l.ctx, p, name)
		if at -= len(part); err != nil || at < 0 {
			return time.Time{}, err
		}
		copy(data[at:], part)
		epoch, _ := segment.TrailerEpoch(data) // ParseOldFooter checks it
		if footer, err := segment.ParseOldFooter(data, epoch); err == nil {
			return time.UnixMilli(footer.MinTime), nil
		}
	}
	return time.Time{}, nil
}

// listWanted lists the chunks from the start of an extent on, so that the ranges have their sizes. Earlier ones are listed if they are read.
func (l *layout) listWanted(wanted restoring.Extent) error {
	first := wanted.First
	if !wanted.Since.IsZero() {
		before, _, err := l.bisect(wanted.Since)
		if err != nil && !isLoss(err) { // a read reports a loss
			return err
		}
		first = l.pieces[max(before, 0)].first
	}
	return l.list(first, noEnd)
}

// endAfter drops the pieces that are not wanted.
func (l *layout) endAfter(wanted restoring.Extent) error {
	var last int
	switch {
	case wanted.Last != 0:
		if err := l.list(wanted.Last, wanted.Last); err != nil {
			return err
		}
		last = max(l.indexOf(wanted.Last), 0)
	case !wanted.Until.IsZero() && wanted.Until.Before(l.end):
		before, after, err := l.bisect(wanted.Until.Add(time.Nanosecond))
		if err != nil {
			return err
		}
		if last = max(after-1, 0); before >= 0 && l.endsWithin(before, wanted) {
			return nil
		}
	default:
		return nil
	}
	for last+1 < len(l.pieces) && l.pieces[last].partial { // a compacted file takes its names from the next topology snapshot
		last++
	}
	if err := l.list(l.pieces[last].first, l.pieces[last].first); err != nil {
		return err
	}
	if !l.endsWithin(last, wanted) {
		l.pieces = l.pieces[:last+1]
	}
	return nil
}

// endsWithin ends the layout with a chunk if that reaches far enough. Then it does not matter whether the next chunk is lost.
func (l *layout) endsWithin(i int, wanted restoring.Extent) bool {
	p := &l.pieces[i]
	if !p.isChunk() {
		return false
	}
	chunk, err := l.chunk(p) // Fetch reports the error
	if err != nil || chunk.Last < max(wanted.Last, p.first) || !chunk.LastTime.After(wanted.Until) {
		return false
	}
	l.cut(min(chunk.Last, p.last))
	l.end = chunk.LastTime
	return true
}
