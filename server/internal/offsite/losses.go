package offsite

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// childFolder has a line's notes of the lines that descend from it. It sorts before the description, which cleaning deletes last.
const childFolder = "/children/"

// noteChild leaves a trace of a new line in its parent's folder. Without one, the loss of the whole line would make its parent the newest.
// The name has all of the note, so that it needs no key.
func (c *Catalog) noteChild(ctx context.Context, line Line) error {
	if line.Parent == "" {
		return nil
	}
	return c.ensure(ctx, fmt.Sprintf("%s%s%d-%s", line.Parent, childFolder, line.Created.UnixMilli(), line.ID), nil)
}

// LostLines returns the lines that have no description, given the others. Such a line is known by its remaining objects or by its
// parent's note. Without the note, only its id is set.
func (c *Catalog) LostLines(ctx context.Context, described []Line) (lost []Line, err error) {
	folders, err := c.bucket.Folders(ctx, "")
	if err != nil {
		return nil, err
	}
	known := func(id string) bool {
		return slices.ContainsFunc(slices.Concat(described, lost), func(l Line) bool { return l.ID == id })
	}
	for _, parent := range folders {
		for note, err := range c.bucket.List(ctx, parent+childFolder, "") {
			if err != nil {
				return nil, err
			}
			created, id, _ := strings.Cut(strings.TrimPrefix(note.Name, parent+childFolder), "-")
			if ms, err := strconv.ParseInt(created, 10, 64); err == nil && id != "" && !known(id) {
				lost = append(lost, Line{ID: id, Parent: parent, Created: time.UnixMilli(ms).UTC()})
			}
		}
	}
	for _, id := range folders {
		if known(id) {
			continue
		}
		if has, err := c.HasData(ctx, id); err != nil {
			return nil, err
		} else if has {
			lost = append(lost, Line{ID: id})
		}
	}
	return lost, nil
}

// HasData reports whether a line has a base, a part or a chunk.
func (c *Catalog) HasData(ctx context.Context, line string) (bool, error) {
	numbers, err := c.Groups(ctx, line)
	for _, n := range numbers {
		for _, folder := range []string{baseFolder, chunkFolder, partFolder} {
			prefix := c.Group(line, n).prefix + folder + "0" // record numbers are padded with zeros
			for _, err := range c.bucket.List(ctx, prefix, "") {
				return err == nil, err
			}
		}
	}
	return false, err
}

// End says where a group's chunks end.
type End struct {
	Last segment.LSN // the last record that is in a readable chunk or before a marked gap
	Time time.Time   // of the last record in a readable chunk; zero if there is none
	Mark Mark        // the newest one; it may be zero
	Loss error       // matches ErrMissing if other objects prove that later chunks existed
}

// End finds the end of the chunks. Their names alone do not show that the last ones are lost. But a base or a mark is written only after
// the chunk with its last record, and so may prove it.
func (g *Group) End(ctx context.Context) (end End, err error) {
	bases, err := g.list(ctx, baseFolder) // before the chunks, because uploads may be going on
	if err == nil {
		end.Mark, err = g.NewestMark(ctx)
	}
	if err != nil {
		return end, err
	}
	proven := slices.Max(append(bases, end.Mark.Last))
	chunks, gaps, err := g.listLog(ctx)
	if err != nil {
		return end, err
	}
	for _, first := range slices.Backward(chunks[max(0, len(chunks)-8):]) { // with a wrong key, none is readable
		if chunk, err := g.Chunk(ctx, first); err == nil {
			end.Last, end.Time = chunk.Last, chunk.LastTime
			break
		} else if !Unreadable(err) {
			return end, err
		}
		proven = 0 // Spans and Verify report that chunk
	}
	if end.Last = max(end.Last, slices.Max(append(gaps, 1))-1); end.Last < proven {
		end.Loss = g.Missing(end.Last+1, proven)
	}
	return end, nil
}
