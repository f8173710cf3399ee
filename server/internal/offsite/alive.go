package offsite

import (
	"context"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// MarkAlive records that a broker still uses the group's line, although it has nothing to upload. It replaces earlier marks.
func (g *Group) MarkAlive(ctx context.Context, now time.Time) error {
	marks, err := g.list(ctx, aliveFolder)
	if err != nil {
		return err
	}
	if err := g.catalog.ensure(ctx, g.name(aliveFolder, aliveMark(now)), nil); err != nil {
		return err
	}
	return g.delete(ctx, aliveFolder, marks[:countUpTo(marks, aliveMark(now)-1)])
}

// aliveMark returns the number that names a mark. It is written like a record number.
func aliveMark(t time.Time) segment.LSN { return segment.LSN(t.Unix()) }

// usedAfter reports whether the group has a record or a mark later than t.
func (g *Group) usedAfter(ctx context.Context, t time.Time) (bool, error) {
	if marks, err := g.list(ctx, aliveFolder); err != nil || countUpTo(marks, aliveMark(t)) < len(marks) {
		return true, err
	}
	chunks, err := g.Chunks(ctx)
	if err != nil || len(chunks) == 0 {
		return false, err
	}
	last, err := g.Chunk(ctx, chunks[len(chunks)-1])
	return err != nil || last.LastTime.After(t), err
}
