package restorer

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"path"
	"slices"
	"sort"
	"time"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/wal"
)

// noEnd is after every record.
const noEnd = segment.LSN(math.MaxInt64)

// piece says where a range of records is: in a chunk, in a file of a base, or nowhere. The object may have other records too.
type piece struct {
	first, last segment.LSN
	group       *offsite.Group
	chunk       offsite.Link // it ends before last if the next chunk is lost
	unlisted    bool         // more chunks may follow that one before last
	file        *offsite.File
	fault       error     // the records should be in the bucket, and cannot be read
	partial     bool      // consumed messages may be gone: the file is compacted, or the records were never uploaded
	time        time.Time // of the first record; zero until it is known
	begins      bool      // a segment is known to begin in the chunk
}

func (p *piece) isChunk() bool { return p.chunk.First != 0 }

// isRegrouped reports whether the piece is an old-generation file that has all its records.
func (p *piece) isRegrouped() bool { return p.file != nil && p.file.Complete }

// layout assigns each record of a group to one object. Chunks have all records, so bases supply only the time before the first chunk, and
// the gaps. It implements [wal.Source].
type layout struct {
	ctx     context.Context // of the command; a Reader's methods take none
	history *history
	pieces  []piece               // consecutive
	tails   map[segment.LSN]piece // the newest segment of each base, by its last record; the chunks may continue it
	end     time.Time             // no record is later
	erased  *erasure.Set
}

// Erased implements [wal.ErasingSource].
func (l *layout) Erased() []segment.Erased { return l.erased.All() }

// baseLog is the log of a base. If the base's list is unreadable, it has one piece with that fault.
type baseLog struct {
	last   segment.LSN
	time   time.Time
	pieces []piece
}

func readBaseLog(ctx context.Context, g *offsite.Group, last segment.LSN) (baseLog, error) {
	base, err := g.Base(ctx, last)
	b := baseLog{last: last, time: base.Time}
	slices.SortFunc(base.Files, func(a, b offsite.File) int { return cmp.Compare(a.Path, b.Path) })
	for i, f := range slices.Backward(base.Files) {
		if first, end := wal.FileRange(path.Base(f.Path)); path.Dir(f.Path) == "log" && first != 0 && first <= last {
			b.pieces = append(b.pieces, piece{first: first, last: min(cmp.Or(end, last), last), group: g, file: &base.Files[i], partial: end != 0 && !f.Complete})
			last = first - 1
		}
	}
	slices.Reverse(b.pieces)
	if err == nil && len(b.pieces) == 0 {
		err = g.Missing(1, last)
	}
	if isLoss(err) {
		b.pieces, err = []piece{{first: 1, last: last, fault: err}}, nil
	}
	return b, err
}

// completeFrom returns the record from which on the base has all.
func (b baseLog) completeFrom() segment.LSN {
	for _, p := range slices.Backward(b.pieces) {
		if p.partial || p.fault != nil {
			return p.last + 1
		}
	}
	return b.pieces[0].first
}

// readLayout lists a group. It reads the lists of the bases, and the chunks next to gaps and at the end.
func (h *history) readLayout(ctx context.Context, line offsite.Line, number int, wanted restoring.Extent) (*layout, error) {
	g := h.source.catalog.Group(line.ID, number)
	listing, err := g.List(ctx)
	if err != nil {
		return nil, err
	}
	if len(listing.Bases) == 0 {
		return nil, fmt.Errorf("%sbases: the base of group %d is %w, or is still being uploaded", g, number, offsite.ErrMissing)
	}
	l := &layout{ctx: ctx, history: h, tails: map[segment.LSN]piece{}, end: endOfTime}
	start := listing.Bases[0] + 1
	if listing.First.First != 0 {
		start = min(start, listing.First.First)
	}
	var bases []baseLog
	for b, err := range prefetch(ctx, listing.Bases, func(ctx context.Context, last segment.LSN) (baseLog, error) { return readBaseLog(ctx, g, last) }) {
		if err != nil {
			return nil, err
		}
		if tail := b.pieces[len(b.pieces)-1]; tail.fault == nil && !tail.partial && !tail.isRegrouped() {
			l.tails[b.last] = tail
			if wanted.OnlyHeld && b.last <= cmp.Or(wanted.Last, noEnd) && !b.time.After(cmp.Or(wanted.Until, endOfTime)) {
				bases, start, line.Parent = nil, b.last+1, ""
			}
		}
		bases = append(bases, b)
	}
	for _, next := range append(listing.Gaps, noEnd) {
		if next <= start {
			continue
		}
		if err := l.addRun(g, &listing, bases, start, next); err != nil {
			return nil, err
		}
		start = next
	}
	return l, l.inherit(line, number, bases[0].last)
}

// addRun adds the chunks from record start to the gap before record next, and what the bases have before them.
func (l *layout) addRun(g *offsite.Group, listing *offsite.Listing, bases []baseLog, start, next segment.LSN) error {
	if start > l.next() {
		from, err := l.readableFrom(g, bases, start, min(next-1, listing.Last.First))
		if err != nil || from > next { // the next run takes these records from a base
			return err
		}
		l.addBases(bases, from-1)
		if from == noEnd {
			fault := fmt.Errorf("%s: the records from %d on follow a gap, and their base is %w; choose an earlier --to", g, start, offsite.ErrMissing)
			l.add(piece{first: l.next(), last: start, fault: fault})
			return nil
		}
		if l.next() < from {
			l.add(piece{first: l.next(), last: from - 1, partial: true})
		}
	}
	chunks, err := l.endsOfRun(g, listing, next)
	if err != nil {
		return err
	}
	for i, link := range chunks {
		l.addMissing(g, link.First-1)
		p := piece{first: l.next(), last: max(link.First, l.next()), group: g, chunk: link}
		if i+1 < len(chunks) {
			p.last, p.unlisted = chunks[i+1].First-1, true
		} else if chunk, err := l.chunk(&p); err == nil {
			p.last = chunk.Last
			if next == noEnd && chunk.Last >= listing.Proven {
				l.end = chunk.LastTime
			}
		} else if !isLoss(err) {
			return err
		}
		l.add(p)
	}
	if next == noEnd {
		l.addMissing(g, listing.Proven)
	}
	return nil
}

// endsOfRun returns the chunk that continues the layout, and the last one before record next if that is another.
func (l *layout) endsOfRun(g *offsite.Group, listing *offsite.Listing, next segment.LSN) (_ []offsite.Link, err error) {
	first, last := listing.First, listing.Last
	if first.First == 0 || first.First >= next {
		return nil, nil
	}
	if last.First >= next {
		if last, err = g.LinkUpTo(l.ctx, first, next-1); err != nil {
			return nil, err
		}
	}
	if l.next() >= last.First {
		return []offsite.Link{last}, nil
	}
	first, err = g.LinkUpTo(l.ctx, first, l.next())
	return slices.Compact([]offsite.Link{first, last}), err
}

// readableFrom returns the first record to take from the chunks from start to last, which follow missing records, or noEnd.
// A record needs the start of its segment,
// which has its topology and route sets. Usually the next base has that start.
func (l *layout) readableFrom(g *offsite.Group, bases []baseLog, start, last segment.LSN) (segment.LSN, error) {
	complete, from := noEnd, noEnd
	if i := slices.IndexFunc(bases, func(b baseLog) bool { return b.last+1 >= start }); i >= 0 {
		if complete, from = bases[i].completeFrom(), bases[i].last+1; bases[i].pieces[0].fault != nil {
			complete = noEnd
		}
	}
	if last = min(last, complete-1); last < start {
		return from, nil
	}
	for link, err := range g.Links(l.ctx, start) {
		if err != nil || link.First > last {
			return from, err
		}
		chunk, err := l.chunk(&piece{group: g, chunk: link})
		if isLoss(err) { // a read of these records must fail
			return link.First, nil
		} else if err != nil {
			return 0, err
		}
		for e := range chunk.Entries() {
			if e.Begins && !e.Continues {
				return offsite.Header(e).First, nil
			}
		}
	}
	return from, nil
}

// addBases extends the layout up to a record. An older base has kept more of the same range than a newer one.
func (l *layout) addBases(bases []baseLog, last segment.LSN) {
	for _, b := range bases {
		for _, p := range b.pieces {
			if p.last < l.next() || max(p.first, l.next()) > last {
				continue
			}
			if p.partial || p.fault != nil {
				p.first, p.last = max(p.first, l.next()), min(p.last, last)
			}
			l.cut(p.first - 1) // a segment is used whole
			if len(l.pieces) > 0 {
				l.add(piece{first: l.next(), last: p.first - 1, partial: true})
			}
			l.add(p)
		}
	}
}

// addMissing adds the records up to last as lost ones.
func (l *layout) addMissing(g *offsite.Group, last segment.LSN) {
	if l.next() <= last {
		l.add(piece{first: l.next(), last: last, fault: g.Missing(l.next(), last)})
	}
}

// add appends a piece, unless it is empty.
func (l *layout) add(p piece) {
	if p.first <= p.last {
		l.pieces = append(l.pieces, p)
	}
}

// next returns the record after the last piece.
func (l *layout) next() segment.LSN {
	if len(l.pieces) == 0 {
		return 1
	}
	return l.pieces[len(l.pieces)-1].last + 1
}

// indexOf returns the index of the last piece that begins at or before a record, or -1.
func (l *layout) indexOf(lsn segment.LSN) int {
	return sort.Search(len(l.pieces), func(i int) bool { return l.pieces[i].first > lsn }) - 1
}

// cut removes the records after last.
func (l *layout) cut(last segment.LSN) {
	i := l.indexOf(last)
	if l.pieces = l.pieces[:i+1]; i >= 0 {
		l.pieces[i].last = min(l.pieces[i].last, last)
	}
}

// completeFrom returns the index after the last partial piece that begins at or before a record.
func (l *layout) completeFrom(lsn segment.LSN) int {
	i := l.indexOf(lsn)
	for i >= 0 && !l.pieces[i].partial {
		i--
	}
	return i + 1
}
