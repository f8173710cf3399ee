package offsite

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
)

// Line describes one unbroken history.
type Line struct {
	ID      string    `json:"id"`
	Parent  string    `json:"parent,omitempty"` // the line that its data comes from
	Created time.Time `json:"created"`
	Cluster string    `json:"cluster,omitempty"` // the cluster's name
	// EndsParent says that the parent's broker went on with this line. After a restore it is false, because that broker may still exist.
	EndsParent bool `json:"ends_parent,omitempty"`
}

// Line reads a line's description, which proves the keys. The error matches bucket.ErrNotFound if there is no such line.
func (c *Catalog) Line(ctx context.Context, id string) (Line, error) {
	fault := fmt.Errorf("line %s: %w", id, bucket.ErrNotFound)
	for object, err := range c.bucket.List(ctx, id+"/line/", "") {
		if err != nil {
			return Line{}, err
		}
		var line Line
		if fault = c.getJSON(ctx, object.Name, &line); !Unreadable(fault) {
			return line, fault
		}
	}
	return Line{}, fault
}

func (c *Catalog) lineName(id string) string {
	return fmt.Sprintf("%s/line/%x", id, c.keys.sealing().id)
}

// Lines returns all lines, oldest first. It ignores other folders, and fails if the keys do not open one of the lines.
func (c *Catalog) Lines(ctx context.Context) ([]Line, error) {
	folders, err := c.bucket.Folders(ctx, "")
	if err != nil {
		return nil, err
	}
	var lines []Line
	for _, folder := range folders {
		line, err := c.Line(ctx, path.Base(folder))
		if err == nil {
			lines = append(lines, line)
		} else if !errors.Is(err, bucket.ErrNotFound) {
			return nil, err
		}
	}
	slices.SortStableFunc(lines, func(a, b Line) int { return a.Created.Compare(b.Created) })
	return lines, nil
}

// EnsureLine creates a line, or checks that the keys open the existing one. Call it before the first upload of a term: it also seals the
// description with a new first key, so that the old key can be dropped later.
func (c *Catalog) EnsureLine(ctx context.Context, line Line) error {
	existing, err := c.Line(ctx, line.ID)
	if err == nil {
		line = existing
	} else if !errors.Is(err, bucket.ErrNotFound) {
		return err
	} else if err := c.noteChild(ctx, line); err != nil {
		return err
	}
	return c.ensureJSON(ctx, c.lineName(line.ID), line)
}
