package offsite

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
)

// Objects never change, so an erasure leaves its messages in them. Readers learn of it from a note, which also counts for earlier times.
// Notes hold only numbers, and stay as long as their line.

func erasedFolder(line string, group int) string { return fmt.Sprintf("%s/erased/%d/", line, group) }

// NoteErasure stores the list of the erasure with a record number.
func (c *Catalog) NoteErasure(ctx context.Context, line string, group int, record segment.LSN, listed []segment.Erased) error {
	return c.ensure(ctx, erasedFolder(line, group)+formatLSN(record), segment.AppendErased(nil, listed))
}

// Erased returns what the notes of some lines erase from a group. It skips notes whose key has been dropped, because the objects with their
// messages are older still.
func (c *Catalog) Erased(ctx context.Context, lines []string, group int) (*erasure.Set, error) {
	var all []segment.Erased
	for _, line := range lines {
		for object, err := range c.bucket.List(ctx, erasedFolder(line, group), "") {
			if err != nil {
				return nil, err
			}
			listed, err := c.readErasure(ctx, object.Name)
			if errors.Is(err, ErrDamaged) {
				return nil, fmt.Errorf("%w; it lists erased messages, which come back if you delete it", err)
			} else if err != nil && !Unreadable(err) {
				return nil, err
			}
			all = append(all, listed...)
		}
	}
	return (*erasure.Set)(nil).With(all), nil
}

func (c *Catalog) readErasure(ctx context.Context, name string) ([]segment.Erased, error) {
	record, ok := parseLSN(path.Base(name))
	if !ok {
		return nil, nil
	}
	content, err := c.get(ctx, name)
	if err != nil {
		return nil, err
	}
	listed, err := segment.DecodeErased(content, record)
	if err != nil {
		return nil, damaged(name, "invalid list")
	}
	return listed, nil
}
