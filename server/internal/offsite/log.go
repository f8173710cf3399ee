package offsite

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/segment"
)

// ErrMissing matches the error for records that no chunk has, although later ones exist.
var ErrMissing = errors.New("missing from the backup")

// PutChunk uploads a chunk that is not empty. The error matches bucket.ErrExists if another chunk begins with the same record.
// Whatever the result, the builder needs a Reset before its next use.
func (g *Group) PutChunk(ctx context.Context, c *ChunkBuilder) (err error) {
	c.Stored, err = g.catalog.put(ctx, g.name(chunkFolder, c.First), &c.encoder, c.piece)
	return err
}

// DeleteChunk deletes the chunk that begins with record first.
func (g *Group) DeleteChunk(ctx context.Context, first segment.LSN) error {
	return g.delete(ctx, chunkFolder, []segment.LSN{first})
}

// MarkGap notes that the chunks skip to record next. Call it before uploading a chunk that does not follow the previous one. The mark lets
// [Group.Spans] find the gap without reading all chunks, and tells it from a lost chunk.
func (g *Group) MarkGap(ctx context.Context, next segment.LSN) error {
	return g.catalog.ensure(ctx, g.name(gapFolder, next), nil)
}

// Chunks returns the first record of each chunk, in order.
func (g *Group) Chunks(ctx context.Context) ([]segment.LSN, error) { return g.list(ctx, chunkFolder) }

// Link returns the listing's entry for the chunk that begins with record first.
func (g *Group) Link(ctx context.Context, first segment.LSN) (Link, error) {
	link, err := g.LinkFrom(ctx, first)
	if err == nil && link.First != first {
		return Link{}, fmt.Errorf("%s: %w", g.name(chunkFolder, first), bucket.ErrNotFound)
	}
	return link, err
}

// Chunk downloads the chunk that begins with record first.
func (g *Group) Chunk(ctx context.Context, first segment.LSN) (*Chunk, error) {
	name := g.name(chunkFolder, first)
	content, err := g.catalog.get(ctx, name)
	if err != nil {
		return nil, err
	}
	c, ok := parseChunk(content, first)
	if !ok {
		return nil, damaged(name, "its batches are incomplete or out of order")
	}
	return c, nil
}

// Missing returns the error for records that no chunk has. It matches ErrMissing.
func (g *Group) Missing(first, last segment.LSN) error {
	return fmt.Errorf("%s: records %d to %d are %w", g.name(chunkFolder, first), first, last, ErrMissing)
}

// listLog lists the chunks first, so that the result has the mark of every gap between them.
func (g *Group) listLog(ctx context.Context) (chunks, gaps []segment.LSN, err error) {
	if chunks, err = g.Chunks(ctx); err == nil {
		gaps, err = g.list(ctx, gapFolder)
	}
	return chunks, gaps, err
}
