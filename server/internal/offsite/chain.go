package offsite

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// mostUnmarked is how many chunks [Group.Trace] reads at most. Uploads wait meanwhile, so beyond that a new base is the better choice.
const mostUnmarked = 64

// Link is a chunk as a listing shows it.
type Link struct {
	First segment.LSN
	Size  int64 // as stored

	archived bool
}

// Chain is a list of chunks in log order.
type Chain []Link

// After returns the chunks that a restore reads after a record. The first may also hold earlier records.
func (c Chain) After(last segment.LSN) Chain { return c[max(0, c.countUpTo(last+1)-1):] }

// Between returns the chunks that begin with the records first to last.
func (c Chain) Between(first, last segment.LSN) Chain {
	c = c[:c.countUpTo(last)]
	return c[c.countUpTo(max(first, 1)-1):]
}

func (c Chain) countUpTo(lsn segment.LSN) int {
	return sort.Search(len(c), func(i int) bool { return c[i].First > lsn })
}

// Mark returns the mark of a chain that has no hole, and ends with record last.
func (c Chain) Mark(last segment.LSN) Mark {
	mark, sum := Mark{From: last + 1, Last: last}, fnv.New64a()
	var entry [16]byte
	for _, link := range c {
		binary.LittleEndian.PutUint64(entry[:], uint64(link.First))
		binary.LittleEndian.PutUint64(entry[8:], uint64(link.Size))
		sum.Write(entry[:])
		mark.From = min(mark.From, link.First)
	}
	mark.Sum = sum.Sum64()
	return mark
}

// links lists the chunks that begin with record first or later.
func (g *Group) links(ctx context.Context, first segment.LSN) (Chain, error) {
	var chain Chain
	for link, err := range g.Links(ctx, first) {
		if err != nil {
			return nil, err
		}
		chain = append(chain, link)
	}
	return chain, nil
}

// Trace is what a new leader learns about the chunks.
type Trace struct {
	Chain Chain         // ends with the last chunk, and has no hole; it may begin too late to continue the base
	Holes []segment.LSN // the chunks that follow missing or unreadable records
	Loss  error         // matches ErrLost; nil unless chunks are known to be lost
}

// Trace follows the chunks from a base's last record to their end; 0 means that no base leads there. It trusts the chunks that match the
// group's mark, and reads the others except the last.
func (g *Group) Trace(ctx context.Context, base segment.LSN) (t Trace, err error) {
	var mark Mark
	if base > 0 {
		if mark, err = g.NewestMark(ctx); err != nil { // before the listing, which must not be the older of the two
			return t, err
		}
	}
	all, err := g.links(ctx, 1)
	if err != nil {
		return t, err
	}
	t.Chain = all.After(base)
	unknown, reached := t.Chain, base
	if mark.From <= base+1 && mark.Last > base {
		if all.Between(mark.From, mark.Last).Mark(mark.Last).Sum == mark.Sum {
			unknown, reached = all[all.countUpTo(mark.Last):], mark.Last
		} else if len(t.Chain) == 0 || t.Chain[0].First <= mark.From { // otherwise the difference may have expired
			t.Loss = fmt.Errorf("%w some of the objects in %s", ErrLost, g.prefix+chunkFolder)
		}
	}
	if base == 0 || len(unknown) > mostUnmarked {
		t.Chain = all[max(0, len(all)-1):]
		return t, nil
	}
	for i, link := range unknown {
		if link.First > reached+1 {
			t.Chain, t.Holes = unknown[i:], append(t.Holes, link.First)
			t.Loss = fmt.Errorf("%w records %d to %d in %s", ErrLost, reached+1, link.First-1, g.prefix+chunkFolder)
		}
		if i == len(unknown)-1 {
			break
		}
		if chunk, err := g.Chunk(ctx, link.First); err == nil {
			reached = max(base, chunk.Last)
		} else if Unreadable(err) {
			reached = min(reached, link.First-1)
		} else {
			return t, err
		}
	}
	return t, nil
}
