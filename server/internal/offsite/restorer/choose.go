package restorer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
)

// readSettledLines is readLines for a caller that chooses among them. It waits until the newest claim could have been refuted.
func (s *source) readSettledLines(ctx context.Context) ([]*line, error) {
	lines, err := s.readLines(ctx)
	if err != nil || len(lines) == 1 {
		return lines, err
	}
	wait := min(time.Until(lines[0].owners.NewestClaim().Add(ownership.ClaimTime)), ownership.ClaimTime)
	if wait <= 0 {
		return lines, nil
	}
	s.Warn("a broker has just replaced another; waiting %v to see whether that one still runs", wait.Round(time.Second))
	if !chans.Sleep(ctx, wait) {
		return nil, ctx.Err()
	}
	return s.readLines(ctx)
}

// choose returns the line to restore to a time. It never guesses: an idle or stopped broker's line looks like one that has ended, and any
// copy may be a rehearsal. Nor does it settle for an older line because a later one is damaged. Both take --line.
func (s *source) choose(lines []*line, at time.Time) (*line, error) {
	shown := current(lines)
	live := shown
	if len(shown) > 1 {
		live = slices.DeleteFunc(slices.Clone(shown), func(l *line) bool { return !l.wasLive(at, shown) })
	}
	switch {
	case len(live) == 0:
		return nil, fmt.Errorf("no line covers that time: %s", join(shown))
	case len(live) > 1:
		return nil, fmt.Errorf("several lines may be the right one, so choose one with --line: %s%s. If one has replaced another, "+
			"'millrace target take-over' settles that for later restores", join(live), firstFault(live))
	}
	l := live[0]
	if first, _ := l.extent(); len(shown) > 1 && (first.IsZero() || first.After(at)) {
		why := cmp.Or(l.fault(), fmt.Errorf("line %s was written later, but has no usable base backup for that time", l.ID))
		return nil, fmt.Errorf("%w; --line %s restores the older data: %s", why, cmp.Or(l.Parent, "with an earlier line"), join(shown))
	}
	if err := l.fault(); err != nil && s.Line == "" {
		return nil, fmt.Errorf("%w; --line %s restores what is left: %s", err, l.ID, join(shown))
	} else if err != nil {
		s.Warn("%v", err)
	}
	if len(shown) > 1 {
		s.Warn("using line %s; --line chooses another: %s", l.ID, join(shown))
	}
	return l, nil
}

// wasLive reports whether a line had begun at a time, and was not replaced yet.
func (l *line) wasLive(at time.Time, all []*line) bool {
	first, last := l.use()
	if first.IsZero() { // it has neither a description nor a base, so it matters only if the time is past the others
		return !slices.ContainsFunc(all, func(other *line) bool { _, end := other.extent(); return !end.Before(at) })
	} else if !l.hadBegun(at) {
		return false
	}
	successors := l.owners.Successors(l.ID)
	return last.After(at) || !slices.ContainsFunc(all, func(next *line) bool { return slices.Contains(successors, next.ID) && next.hadBegun(at) })
}

func (l *line) hadBegun(at time.Time) bool {
	created, _ := l.use()
	first, _ := l.extent()
	return !created.After(at) || !first.IsZero() && !first.After(at)
}

// firstFault returns a clause about the first line that is damaged as a whole, or "".
func firstFault(lines []*line) string {
	for _, l := range lines {
		if err := l.fault(); err != nil {
			return "; " + err.Error()
		}
	}
	return ""
}

func join(lines []*line) string {
	var texts []string
	for _, l := range lines {
		texts = append(texts, l.String())
	}
	return strings.Join(texts, "; ")
}
