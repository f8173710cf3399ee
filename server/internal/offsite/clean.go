package offsite

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Clean deletes the objects that no restore to the cutoff or a later time needs. The newest complete base up to the cutoff stays, with
// everything after it. So does the last chunk, which tells a new leader where to continue.
func (g *Group) Clean(ctx context.Context, cutoff time.Time) error {
	bases, err := g.list(ctx, baseFolder)
	if err != nil || len(bases) == 0 {
		return err
	}
	parts, err := g.parts(ctx)
	if err != nil {
		return err
	}
	lacksPart := func(f File) bool {
		return slices.ContainsFunc(f.Parts, func(part string) bool { _, exists := parts[part]; return !exists })
	}
	oldest, used, allRead := 0, map[string]bool{}, true
	for i, last := range slices.Backward(bases) {
		base, err := g.Base(ctx, last)
		if Unreadable(err) {
			allRead = false
			continue
		} else if err != nil {
			return err
		}
		base.addParts(used)
		if !base.Time.After(cutoff) && !slices.ContainsFunc(base.Files, lacksPart) {
			oldest = i
			break
		}
	}
	if err := g.delete(ctx, baseFolder, bases[:oldest]); err != nil {
		return err
	}
	if err := g.cleanLog(ctx, bases[oldest]+1); err != nil || !allRead { // an unreadable list may name any part
		return err
	}
	for part, uploadedFor := range parts {
		if err == nil && !used[part] && uploadedFor <= bases[len(bases)-1] {
			err = g.catalog.bucket.Delete(ctx, g.partName(part))
		}
	}
	return err
}

// cleanLog deletes the chunks and gap marks before record next.
func (g *Group) cleanLog(ctx context.Context, next segment.LSN) error {
	chunks, gaps, err := g.listLog(ctx)
	if err != nil {
		return err
	}
	if err := g.delete(ctx, chunkFolder, chunks[:max(0, countUpTo(chunks, next)-1)]); err != nil {
		return err
	}
	return g.delete(ctx, gapFolder, gaps[:countUpTo(gaps, next-1)])
}

func (g *Group) delete(ctx context.Context, folder string, numbers []segment.LSN) error {
	for _, lsn := range numbers {
		if err := g.catalog.bucket.Delete(ctx, g.name(folder, lsn)); err != nil {
			return err
		}
	}
	return nil
}

// DeleteLine deletes a line, except for its holds, which belong to other brokers. Its description goes after its data, and only if
// beforeDescription succeeds: that may need the room on a full target.
func (c *Catalog) DeleteLine(ctx context.Context, line string, beforeDescription func() error) error {
	prepare := sync.OnceValue(beforeDescription)
	for object, err := range c.bucket.List(ctx, line+"/", "") {
		if err == nil && object.Name > line+"/line" {
			err = prepare()
		}
		if err == nil && !strings.HasPrefix(object.Name, line+holdFolder) {
			err = c.bucket.Delete(ctx, object.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// UsedAfter reports whether any group of a line has a record or a mark later than t.
func (c *Catalog) UsedAfter(ctx context.Context, line string, t time.Time) (bool, error) {
	numbers, err := c.Groups(ctx, line)
	for _, n := range numbers {
		if used, err := c.Group(line, n).usedAfter(ctx, t); used || err != nil {
			return true, err
		}
	}
	return false, err
}
