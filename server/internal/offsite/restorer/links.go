package restorer

import (
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// spanBytes is how many bytes of messages a span has at most, unless it has only one.
const spanBytes = 1 << 20

// Links remembers where a backup has copies, and of which records, in about two bytes for each. So only the first search reads all of a range;
// later ones read the files that may have their copies. The zero value knows nothing. It is not safe for concurrent use.
type Links struct {
	known segment.Range // From is 0 until something is
	spans []*span       // ascending
}

// span is a range of records that begins and ends with a copy.
type span struct {
	segment.Range
	originals roaring64.Bitmap
}

// withCopies adds the copies that a range of a log has of some messages, and the copies of those.
func (x *Links) withCopies(log *wal.Reader, erased *erasure.Set, within segment.Range) (*erasure.Set, error) {
	if within.From, within.To = max(within.From, log.First()), min(within.To, log.Last()); within.From > within.To {
		return erased, nil
	}
	if err := x.learn(log, within); err != nil {
		return nil, err
	}
	var found []segment.Erased
	var family, copies roaring64.Bitmap
	for _, e := range erased.All() {
		family.Add(uint64(e.LSN))
	}
	for _, s := range x.spans {
		if !s.originals.Intersects(&family) {
			continue
		}
		err := eachLink(log, segment.Range{From: max(s.From, within.From), To: min(s.To, within.To)}, func(r segment.Record, l segment.Link) {
			if erased.HasOriginal(l) || copies.Contains(uint64(l.Original)) && !l.InOtherGroup {
				found = append(found, segment.Erased{LSN: r.LSN(), Time: r.Time()})
				copies.Add(uint64(r.LSN()))
			}
		})
		if err != nil {
			return nil, err
		}
		family.Or(&copies)
	}
	return erased.With(found), nil
}

// learn extends what is known to a range of a log, and forgets what has expired.
func (x *Links) learn(log *wal.Reader, within segment.Range) error {
	x.spans = slices.DeleteFunc(x.spans, func(s *span) bool { return s.To < log.First() })
	if x.known.From == 0 {
		x.known = segment.Range{From: within.From, To: within.From - 1}
	}
	earlier, err := readSpans(log, segment.Range{From: within.From, To: x.known.From - 1})
	if err != nil {
		return err
	}
	x.spans, x.known.From = append(earlier, x.spans...), min(x.known.From, within.From)
	later, err := readSpans(log, segment.Range{From: x.known.To + 1, To: within.To})
	if err != nil {
		return err
	}
	x.spans, x.known.To = append(x.spans, later...), max(x.known.To, within.To)
	return nil
}

func readSpans(log *wal.Reader, within segment.Range) (spans []*span, _ error) {
	size := 0
	err := eachLink(log, within, func(r segment.Record, l segment.Link) {
		if size += len(r); l.Original == 0 || l.InOtherGroup {
			return
		}
		if spans == nil || size > spanBytes {
			spans, size = append(spans, &span{Range: segment.Range{From: r.LSN()}}), len(r)
		}
		last := spans[len(spans)-1]
		last.To = r.LSN()
		last.originals.Add(uint64(l.Original))
	})
	return spans, err
}
