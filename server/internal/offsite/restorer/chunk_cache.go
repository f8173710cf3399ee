package restorer

import (
	"cmp"
	"context"
	"sync"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/tools/restoring"
)

// Sizes are those before compression.
const (
	maxChunksAhead = 16
	aheadBytes     = 32 << 20
	cachedBytes    = 64 << 20
	maxChunkBytes  = 16 << 20 // unless one batch is larger
)

// chunkCache downloads chunks in the background, and keeps the latest. One goroutine uses it at a time.
type chunkCache struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	byName      map[chunkName]*download
	order       []chunkName // oldest first
	bytes       int64
	raw, stored int64 // of all chunks so far
}

type chunkName struct {
	group string
	first segment.LSN
}

type download struct {
	bytes    int64 // an estimate until measured
	measured bool
	done     chan struct{} // closed once the rest is set
	chunk    *offsite.Chunk
	err      error
}

func newChunkCache(ctx context.Context) *chunkCache {
	c := &chunkCache{byName: map[chunkName]*download{}, raw: 1, stored: 1}
	c.ctx, c.cancel = context.WithCancel(ctx)
	return c
}

// estimate returns a chunk's size before compression, going by the earlier chunks.
func (c *chunkCache) estimate(link offsite.Link) int64 {
	return min(int64(float64(link.Size)*float64(c.raw)/float64(c.stored)), maxChunkBytes)
}

// start begins a download, unless the cache has it.
func (c *chunkCache) start(g *offsite.Group, link offsite.Link) *download {
	name := chunkName{g.String(), link.First}
	if d := c.byName[name]; d != nil {
		return d
	}
	for ; c.bytes > cachedBytes; c.order = c.order[1:] {
		c.bytes -= c.byName[c.order[0]].bytes
		delete(c.byName, c.order[0])
	}
	d := &download{bytes: c.estimate(link), done: make(chan struct{})}
	c.byName[name], c.order, c.bytes = d, append(c.order, name), c.bytes+d.bytes
	c.running.Go(func() {
		defer close(d.done)
		d.chunk, d.err = g.Chunk(c.ctx, link.First)
	})
	return d
}

// get waits for a chunk.
func (c *chunkCache) get(g *offsite.Group, link offsite.Link, progress restoring.Progress) (*offsite.Chunk, error) {
	d := c.start(g, link)
	<-d.done
	if d.err == nil && !d.measured {
		c.bytes += d.chunk.Bytes() - d.bytes
		d.bytes, d.measured = d.chunk.Bytes(), true
		c.raw, c.stored = c.raw+d.bytes, c.stored+link.Size
		progress.Add(d.bytes)
	}
	return d.chunk, cmp.Or(c.ctx.Err(), d.err)
}

// close ends the downloads, and waits for them.
func (c *chunkCache) close() {
	c.cancel()
	c.running.Wait()
}
