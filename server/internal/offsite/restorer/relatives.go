package restorer

import (
	"cmp"
	"context"
	"errors"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/wal"
)

// WithRelatives returns a set with the originals and copies that the backup of a line has of its messages. It follows the entries without a time
// back to their first originals. It then searches for copies, from those originals on, and in a range of records.
// All calls must be for the same line and group.
func (x *Links) WithRelatives(ctx context.Context, target *ownership.Target, line offsite.Line, group int, erased *erasure.Set, copies segment.Range) (_ *erasure.Set, err error) {
	quiet := restoring.Config{
		Location: target.String(), Warn: func(string, ...any) {}, Progress: func(string, int64, string) restoring.Progress { return noProgress{} },
	}
	h := &history{source: &source{Config: quiet, catalog: target.Catalog()}, line: line, chunks: newChunkCache(ctx)}
	defer h.Close()
	layout, err := h.Log(ctx, group, restoring.Extent{First: copies.From})
	if err != nil {
		return nil, err
	}
	log, err := wal.OpenSource(layout, 0)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(cmp.Or(log.Err(), err), log.Close()) }()
	for wanted := erased.Where(isUntimed); wanted != nil; {
		copies.From = min(copies.From, wanted.All()[0].LSN)
		found, originals, err := readOriginals(log, wanted)
		if err != nil {
			return nil, err
		}
		wanted = originals.Without(erased)
		erased = erased.With(found).With(wanted.All())
	}
	return x.withCopies(log, erased, copies)
}

func isUntimed(e segment.Erased) bool { return e.Time == segment.UnknownTime }

type noProgress struct{}

func (noProgress) Add(int64) {}
func (noProgress) Close()    {}

// readOriginals returns those of some messages that a log has, with their times, and the messages that their links name.
func readOriginals(log *wal.Reader, wanted *erasure.Set) (found []segment.Erased, originals *erasure.Set, _ error) {
	var named []segment.Erased
	for _, e := range wanted.Within(segment.Range{From: log.First(), To: log.Last()}) {
		err := eachLink(log, segment.Range{From: e.LSN, To: e.LSN}, func(r segment.Record, l segment.Link) {
			e.Time = r.Time()
			if found = append(found, e); l.Original == 0 || l.Original >= e.LSN || l.InOtherGroup || l.Kind == segment.LinkFile {
				return
			}
			original := segment.Erased{LSN: l.Original, Time: segment.UnknownTime}
			if l.InBundle {
				original.Offsets = []uint64{l.Offset}
			}
			named = append(named, original)
		})
		if err != nil {
			return nil, nil, err
		}
	}
	return found, originals.With(named), nil
}

// eachLink visits the messages in a range, erased or not, with their links.
func eachLink(log *wal.Reader, within segment.Range, visit func(segment.Record, segment.Link)) error {
	if within.From = max(within.From, log.First()); within.From > within.To {
		return nil
	}
	cursor := log.Cursor(within.From)
	defer cursor.Close()
	for cursor.Next() && cursor.LSN() <= within.To {
		if r := cursor.Record(); r.IsRouted() {
			p, _ := r.Routed() // a malformed one links nothing
			link, _ := p.Link()
			visit(r, link)
		}
		if cursor.LSN() == within.To {
			break
		}
	}
	return cursor.Err()
}
