package shipper

import (
	"cmp"
	"context"
	"sync"
	"time"
	"weak"

	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
)

// chunksAtOnce lets a node compress one chunk while it uploads another.
const chunksAtOnce = 2

// Target is a node's backup location. The node's shippers share it, so their memory does not grow with the number of groups.
type Target struct {
	location    *ownership.Target
	former      *ownership.Target // in --cold-from; nil if there is none
	keep        time.Duration
	pageObjects int // in one reply to a listing

	chunkSlots, baseSlots semaphore // while in use, a chunk takes up to 14 MiB and a base 36 MiB
	searchSlots           semaphore // a search of the backup takes two log files
	chunks                builders
}

// NewTarget returns a target that keeps what a restore to any time within keep needs. former may be nil. It does no I/O.
func NewTarget(location, former *ownership.Target, keep time.Duration) *Target {
	return &Target{
		location: location, former: former, keep: keep, pageObjects: 1000,
		chunkSlots: make(semaphore, chunksAtOnce), baseSlots: make(semaphore, 1), searchSlots: make(semaphore, 1),
		chunks: builders{free: make(chan weak.Pointer[offsite.ChunkBuilder], chunksAtOnce)},
	}
}

// semaphore admits as many holders as its capacity, in the order of their arrival.
type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s semaphore) release() { <-s }

// builders lends chunk builders to the holders of chunk slots, and frees them while the node is idle.
// A sync.Pool alone would keep one for each processor.
type builders struct {
	free   chan weak.Pointer[offsite.ChunkBuilder]
	recent sync.Pool // never read; it keeps a free builder through one garbage collection
}

func (b *builders) get() *offsite.ChunkBuilder {
	select {
	case free := <-b.free:
		return cmp.Or(free.Value(), new(offsite.ChunkBuilder))
	default:
		return new(offsite.ChunkBuilder)
	}
}

func (b *builders) put(chunk *offsite.ChunkBuilder) {
	chunk.Reset()
	b.recent.Put(chunk)
	b.free <- weak.Make(chunk)
}
