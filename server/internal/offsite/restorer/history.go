package restorer

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/wal"
)

// history reads a line in place.
type history struct {
	source  *source
	line    offsite.Line
	chosen  bool
	groups  int
	erasers []string // the other lines whose erasures apply

	mu       sync.Mutex // held from begin to the end of a call; guards the rest, and the layouts of all groups
	chunks   *chunkCache
	progress restoring.Progress
}

// History implements restoring.Source.
func (s *source) History(ctx context.Context, at time.Time) (restoring.History, error) {
	described, lost, err := s.findLines(ctx)
	if err != nil {
		return nil, err
	}
	h := &history{source: s, chosen: len(described)+len(lost) > 1}
	if len(described) == 1 && len(lost) == 0 { // a choice would read a chunk for each base
		h.line = described[0]
	} else if h.line, err = s.lineAt(ctx, cmp.Or(at, endOfTime)); err != nil {
		return nil, err
	}
	if h.groups, err = s.countGroups(ctx, h.line.ID); err != nil {
		return nil, err
	}
	if h.chosen || s.Line != "" {
		owners, err := s.target.Lines(ctx)
		if err != nil {
			return nil, err
		}
		h.erasers = append(owners.Heirs(h.line.ID), owners.Ancestors(h.line.ID)...) // the ancestors' objects are read too
	}
	h.chunks = newChunkCache(ctx)
	return h, nil
}

// lineAt chooses a line as a restore does. The oldest line also serves earlier times, because its base may have such messages.
func (s *source) lineAt(ctx context.Context, at time.Time) (offsite.Line, error) {
	lines, err := s.readSettledLines(ctx)
	if err != nil {
		return offsite.Line{}, err
	}
	if first, _ := lines[0].extent(); first.After(at) {
		at = first
	}
	l, err := s.choose(lines, at)
	if err != nil {
		return offsite.Line{}, err
	}
	return l.Line, nil
}

// countGroups includes the groups that the bucket has lost. Like a restore, it asks every group, because the mark of group 0 may be older
// than the others.
func (s *source) countGroups(ctx context.Context, line string) (int, error) {
	present, err := s.catalog.Groups(ctx, line)
	if err != nil {
		return 0, err
	}
	count := 1
	for _, n := range present {
		known, err := groupsKnownTo(ctx, s.catalog.Group(line, n))
		if err != nil {
			return 0, err
		}
		count = max(count, n+1, known)
	}
	return min(count, groupdir.Max), nil
}

// groupsKnownTo returns the number of groups in a group's mark or, without one, in its bases.
func groupsKnownTo(ctx context.Context, g *offsite.Group) (count int, err error) {
	mark, err := g.NewestMark(ctx)
	if err != nil || mark.Groups > 0 {
		return mark.Groups, err
	}
	bases, err := g.Bases(ctx)
	if err != nil && !offsite.Unreadable(err) {
		return 0, err
	}
	for _, base := range bases {
		count = max(count, base.Groups)
	}
	return count, nil
}

// Line implements restoring.History.
func (h *history) Line() (id string, chosen bool) { return h.line.ID, h.chosen }

// Groups implements restoring.History.
func (h *history) Groups() int { return h.groups }

// Close implements restoring.History.
func (h *history) Close() { h.chunks.close() }

// begin starts a call that may download objects, and returns the function that ends it.
func (h *history) begin() (end func()) {
	h.mu.Lock()
	h.progress = h.source.Progress("fetch", -1, "bytes")
	return func() {
		h.progress.Close()
		h.mu.Unlock()
	}
}

// Log implements restoring.History.
func (h *history) Log(ctx context.Context, group int, wanted restoring.Extent) (wal.Source, error) {
	defer h.begin()()
	l, err := h.readLayout(ctx, h.line, group, wanted)
	if err != nil {
		return nil, err
	}
	if l.erased, err = h.source.catalog.Erased(ctx, h.line.ID, h.erasers, group); err != nil {
		return nil, err
	}
	if err := l.endAfter(wanted); err != nil {
		return nil, err
	}
	if err := l.listWanted(wanted); err != nil {
		return nil, err
	}
	if i := l.completeFrom(noEnd); i < len(l.pieces) && l.pieces[i].first > 1 { // the tools say at what time the history begins
		if _, err := l.timeOf(i); err != nil && !isLoss(err) {
			return nil, err
		}
	}
	return l, nil
}

// inherit replaces the compacted start of a line, up to its oldest base, by its parent's records. The bucket does not say where the two
// have parted. So the parent must end just there, or have the line's next batch too.
func (l *layout) inherit(line offsite.Line, group int, oldestBase segment.LSN) error {
	own := l.completeFrom(oldestBase)
	if line.Parent == "" || own == len(l.pieces) || l.pieces[own].first == 1 {
		return nil
	}
	first := l.pieces[own].first
	parent, err := l.readParent(line, group)
	joins := parent != nil && parent.next() == first
	if parent != nil && parent.next() > first {
		var ours, theirs time.Time
		if ours, err = l.timeOf(own); err == nil {
			err = parent.list(first, first)
		}
		if err == nil {
			theirs, err = parent.batchTime(first)
		}
		joins = !ours.IsZero() && ours.Equal(theirs)
	}
	switch {
	case isLoss(err):
		l.pieces = slices.Replace(l.pieces, 0, own, piece{first: 1, last: first - 1, fault: err})
	case err != nil:
		return err
	case joins:
		parent.cut(first - 1)
		l.pieces = append(parent.pieces, l.pieces[own:]...)
		for last, tail := range parent.tails {
			if last < first {
				l.tails[last] = tail
			}
		}
	}
	return nil
}

// readParent returns nil if a line's parent has been deleted, or never had the group.
func (l *layout) readParent(child offsite.Line, group int) (*layout, error) {
	s := l.history.source
	parent, err := s.catalog.Line(l.ctx, child.Parent)
	if errors.Is(err, bucket.ErrNotFound) {
		if has, err := s.catalog.HasData(l.ctx, child.Parent); !has {
			return nil, err
		}
	}
	if err != nil || !parent.Created.Before(child.Created) { // the order rules out a cycle
		return nil, err
	}
	if count, err := s.countGroups(l.ctx, parent.ID); group >= count {
		return nil, err
	}
	return l.history.readLayout(l.ctx, parent, group, restoring.Extent{})
}

// isLoss reports whether an error concerns only some records. It then fails only the commands that need those.
func isLoss(err error) bool { return offsite.Unreadable(err) || errors.Is(err, offsite.ErrMissing) }
