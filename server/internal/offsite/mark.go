package offsite

import (
	"context"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Mark is a leader's note on its group's backup. Its name shows that the line is in use. Its content spares the next leader from reading
// the chunks, whose names do not tell whether one is missing.
type Mark struct {
	From segment.LSN `json:"from"` // the chunks that begin with records From to Last had no hole
	Last segment.LSN `json:"last"` // the last record in those chunks
	Sum  uint64      `json:"sum"`  // of their names and sizes
	// Complete is a time at which the log had no record after Last. It is zero if uploads were behind.
	Complete time.Time `json:"complete,omitzero"`
	Groups   int       `json:"groups,omitempty"` // in the cluster; a base may be a day older than a new group
}

// Marker replaces a group's mark. It is not safe for concurrent use.
type Marker struct {
	group  *Group
	listed bool
	old    []segment.LSN // the marks to delete
}

// NewMarker returns a marker. It does no I/O.
func (g *Group) NewMarker() *Marker { return &Marker{group: g} }

// Put writes a mark, and deletes the others. It reports false if this second has a mark already.
func (m *Marker) Put(ctx context.Context, now time.Time, mark Mark) (written bool, err error) {
	g, name := m.group, markNumber(now)
	if !m.listed {
		if m.old, err = g.list(ctx, markFolder); err != nil {
			return false, err
		}
		m.listed = true
	}
	if slices.Contains(m.old, name) {
		return false, nil
	}
	if err := g.catalog.ensureJSON(ctx, g.name(markFolder, name), mark); err != nil {
		return false, err
	}
	_ = g.delete(ctx, markFolder, m.old) // keys that may not delete can still make backups
	m.old = []segment.LSN{name}
	return true, nil
}

// markNumber returns the number that names a mark. It is written like a record number.
func markNumber(t time.Time) segment.LSN { return segment.LSN(t.Unix()) }

// NewestMark returns the group's mark. That is zero if there is none, or if it is unreadable or empty, as those of older versions are.
func (g *Group) NewestMark(ctx context.Context) (Mark, error) {
	marks, err := g.list(ctx, markFolder)
	if err != nil || len(marks) == 0 {
		return Mark{}, err
	}
	var mark Mark
	if err = g.catalog.getJSON(ctx, g.name(markFolder, marks[len(marks)-1]), &mark); Unreadable(err) {
		return Mark{}, nil
	}
	return mark, err
}

// usedAfter reports whether the group has a record or a mark later than t.
func (g *Group) usedAfter(ctx context.Context, t time.Time) (bool, error) {
	if marks, err := g.list(ctx, markFolder); err != nil || countUpTo(marks, markNumber(t)) < len(marks) {
		return true, err
	}
	chunks, err := g.Chunks(ctx)
	if err != nil || len(chunks) == 0 {
		return false, err
	}
	last, err := g.Chunk(ctx, chunks[len(chunks)-1])
	return err != nil || last.LastTime.After(t), err
}
