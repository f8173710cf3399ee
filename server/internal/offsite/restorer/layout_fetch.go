package restorer

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/wal"
)

// rangeBytes is about the size of a range of chunks, before compression. A search goes back range by range, and reads each twice. So a
// range should lie within the files that a Reader keeps.
const rangeBytes = 32 << 20

// listAhead is how much more is listed than has been read, when a segment reaches into unlisted chunks.
const listAhead = 4

// Ranges implements wal.Source.
func (l *layout) Ranges() (ranges []wal.SegmentInfo) {
	defer l.history.begin()()
	earliest, bounded := time.UnixMilli(0), 0
	for i, p := range l.pieces {
		size := l.history.chunks.estimate(p.chunk)
		if p.file != nil {
			size = p.file.Size
		} else if p.unlisted {
			size = rangeBytes
		}
		if !p.time.IsZero() {
			earliest = p.time
		}
		follows := i > 0 && p.isChunk() && !l.pieces[i-1].partial
		if n := len(ranges); !follows || p.unlisted || !l.pieces[i-1].isChunk() || ranges[n-1].Size >= rangeBytes {
			ranges = append(ranges, wal.SegmentInfo{
				Path: l.pathOf(&p), Base: p.first, MinTime: earliest, MaxTime: l.end, Old: p.partial, Continues: follows || p.partial,
			})
		}
		r := &ranges[len(ranges)-1]
		r.Last, r.Size, r.End, r.Bytes = p.last, r.Size+size, r.Size+size, r.Size+size
		for ; !p.time.IsZero() && bounded < len(ranges)-1; bounded++ {
			ranges[bounded].MaxTime = p.time
		}
	}
	return ranges
}

// pathOf names a piece in messages. No file has that path.
func (l *layout) pathOf(p *piece) string {
	if p.file != nil {
		return fmt.Sprintf("%s/%sbases: %s", l.history.source.Location, p.group, p.file.Path)
	}
	return fmt.Sprintf("%s: records from %d", l.history.source.Location, p.first)
}

// Fetch implements wal.Source.
func (l *layout) Fetch(lsn segment.LSN) (f wal.Fetched, err error) {
	defer l.history.begin()()
	head := l.pieces[l.indexOf(lsn)]
	if head.isChunk() {
		head, f.Entries, err = l.readBack(lsn)
	}
	if f.Path, f.First, f.Last = l.pathOf(&head), head.first, head.last; err != nil {
		return f, err
	}
	if head.file != nil {
		for part, err := range prefetch(l.ctx, head.file.Parts, func(ctx context.Context, name string) ([]byte, error) { return l.part(ctx, &head, name) }) {
			if err != nil {
				return f, err
			}
			f.Parts = append(f.Parts, part)
		}
	}
	if head.partial || head.isRegrouped() || head.fault != nil {
		return f, head.fault
	}
	if n := len(f.Entries); n > 0 {
		f.Last = offsite.Header(f.Entries[n-1]).Last()
	}
	err = l.readOn(&f)
	return f, err
}

// readBack returns the batches of a segment up to that of a record. head says where the segment begins. If a base has the first batches,
// head is that file: a quiet broker's segment may span the chunks of many days.
func (l *layout) readBack(lsn segment.LSN) (head piece, entries []wal.Entry, _ error) {
	i, count := 0, 0
	for at := lsn; ; at, count = l.pieces[i].first-1, count+1 {
		var err error
		if i, err = l.listedAt(at, at-min(at, listAhead*(lsn-at)), at); err != nil {
			return head, nil, err
		}
		if i < 0 || !l.pieces[i].isChunk() {
			break
		}
		l.readAhead(i, -1, count)
		found, err := l.entries(&l.pieces[i])
		if err != nil && (count > 0 || len(found) == 0 || offsite.Header(found[len(found)-1]).Last() < lsn) {
			return head, nil, err
		}
		for _, e := range slices.Backward(found) {
			first := offsite.Header(e).First
			if first > lsn {
				continue
			}
			entries = append(entries, e)
			tail, inBase := l.tails[first-1]
			if e.Begins {
				tail = piece{first: first}
			}
			if e.Begins || inBase {
				slices.Reverse(entries)
				return tail, entries, nil
			}
		}
	}
	if i >= 0 && l.pieces[i].fault != nil {
		return head, nil, l.pieces[i].fault
	}
	return head, nil, fmt.Errorf("%s: the start of the log file with record %d is %w", l.pieces[l.indexOf(lsn)].group, lsn, offsite.ErrMissing)
}

// readOn appends the remaining batches of a segment.
func (l *layout) readOn(f *wal.Fetched) error {
	for count := 0; f.Last+1 < l.next(); count++ {
		i, err := l.listedAt(f.Last+1, f.Last+1, f.Last+1+listAhead*(f.Last+1-f.First))
		if err != nil || !l.pieces[i].isChunk() {
			return err
		}
		l.readAhead(i, +1, downloads+count)
		found, err := l.entries(&l.pieces[i])
		for _, e := range found {
			if h := offsite.Header(e); h.First > f.Last && e.Begins {
				return nil
			} else if h.First > f.Last {
				f.Entries, f.Last = append(f.Entries, e), h.Last()
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readAhead starts to download a chunk, and up to count more in one direction. It stops where another segment is known to begin.
func (l *layout) readAhead(from, step, count int) {
	cache, bytes := l.history.chunks, int64(0)
	for n := 0; n <= min(count, maxChunksAhead) && bytes < aheadBytes; n++ {
		i := from + n*step
		if i < 0 || i >= len(l.pieces) || !l.pieces[i].isChunk() || l.pieces[i].unlisted {
			return
		}
		p := &l.pieces[i]
		bytes += cache.start(p.group, p.chunk).bytes
		if p.begins {
			return
		}
	}
}

// entries returns the batches of a piece that is in a chunk. If the last ones are lost, it returns the others with the error.
func (l *layout) entries(p *piece) (entries []wal.Entry, _ error) {
	chunk, err := l.chunk(p)
	if err != nil {
		return nil, err
	}
	next := p.first
	for e := range chunk.Entries() {
		if h := offsite.Header(e); h.First == next && h.Last() <= p.last {
			entries, next, p.begins = append(entries, e), h.Last()+1, p.begins || e.Begins
		}
	}
	if next <= p.last {
		return entries, p.group.Missing(next, p.last)
	}
	return entries, nil
}

func (l *layout) chunk(p *piece) (*offsite.Chunk, error) {
	return l.history.chunks.get(p.group, p.chunk, l.history.progress)
}

func (l *layout) part(ctx context.Context, p *piece, name string) ([]byte, error) {
	part, err := p.group.Part(ctx, name)
	l.history.progress.Add(int64(len(part)))
	return part, err
}
