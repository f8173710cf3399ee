package restorer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
	"github.com/millrace-mq/millrace/tools/restoring"
)

// endOfTime is later than every record.
var endOfTime = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// line is what the bucket has of one history.
type line struct {
	offsite.Line
	owners      *ownership.Lines // of the whole target
	groups      []*group         // by number, including those that the bucket lacks
	undescribed bool             // the line's description is lost
	vanished    bool             // so is its data; only the parent's note is left
}

// group is what the bucket has of one raft group.
type group struct {
	*offsite.Group
	number int
	bases  []offsite.Base
	spans  []offsite.Span
	fault  error // why no base is readable
	end    offsite.End
}

// readEnd finds the end of the chunks, and closes the last span if later ones are lost or unlisted. hasty is the same group.
func (g *group) readEnd(ctx context.Context, hasty *offsite.Group) (err error) {
	if g.end, err = g.End(ctx); err != nil {
		return err
	}
	// The next chunk's name is known, so an outdated listing can be found out. Some stores answer a missing name with a failure.
	next := g.end.Last + 1
	if _, err := hasty.Chunk(ctx, next); err == nil {
		chunks, err := g.Chunks(ctx) // it may just have been uploaded
		if err != nil {
			return err
		}
		if !slices.Contains(chunks, next) {
			g.end.Loss = fmt.Errorf("group %d: the chunk with record %d exists, but the store's listing lacks it", g.number, next)
		}
	}
	if g.end.Loss != nil && len(g.spans) > 0 {
		g.spans[len(g.spans)-1].Open = false
	}
	return nil
}

// fault returns what is wrong with the line as a whole, or nil.
func (l *line) fault() error {
	switch {
	case l.vanished:
		return fmt.Errorf("line %s, which began at %s, is missing; if it was deleted on purpose, also delete its note in %s/children",
			l.ID, format(l.Created), l.Parent)
	case l.undescribed:
		return fmt.Errorf("%s/line: the line's description is missing or damaged, so its newest records may be missing too", l.ID)
	}
	return nil
}

// use returns the first and last time at which the line is known to have been written. Those need not be times that it can restore.
// If nothing is known, it may have been written at any time.
func (l *line) use() (first, last time.Time) {
	first, last = l.extent()
	times := []time.Time{last, l.Created}
	for _, g := range l.groups {
		times = append(times, g.end.Time)
	}
	return cmp.Or(l.Created, first), cmp.Or(slices.MaxFunc(times, time.Time.Compare), endOfTime)
}

// current leaves out the vanished lines that another has outlived. Users may delete old lines.
func current(lines []*line) []*line {
	return slices.DeleteFunc(slices.Clone(lines), func(l *line) bool {
		return l.vanished && slices.ContainsFunc(lines, func(other *line) bool {
			_, last := other.use()
			return last.After(l.Created)
		})
	})
}

// neededFrom returns the first time at which a group is known to exist. A restore to an earlier time does without it.
func (l *line) neededFrom(g *group) time.Time {
	if g.number == 0 {
		return time.Time{}
	}
	known := []time.Time{endOfTime.Add(time.Millisecond)}
	for _, other := range l.groups {
		for _, base := range other.bases {
			switch {
			case other == g, other.number == 0 && base.Groups > g.number: // adding a group is a record of group 0
				known = append(known, base.Time)
			case base.Groups > g.number:
				known = append(known, base.Created)
			}
		}
	}
	return slices.MinFunc(known, time.Time.Compare)
}

// spans returns the times to which the whole line can be restored.
func (l *line) spans() []restoring.Span {
	var all [][]offsite.Span
	for _, g := range l.groups {
		spans, needed := slices.Clone(g.spans), l.neededFrom(g)
		switch {
		case g.number == 0:
		case needed.After(endOfTime):
			continue
		case len(spans) > 0 && spans[0].From.Equal(needed):
			spans[0].From = time.Time{}
		default:
			spans = slices.Insert(spans, 0, offsite.Span{To: needed.Add(-time.Millisecond)})
		}
		all = append(all, spans)
	}
	common := []restoring.Span{}
	for _, s := range offsite.Common(all...) {
		common = append(common, restoring.Span{From: s.From.UTC(), To: s.To.UTC()})
	}
	return common
}

// extent returns the first and last time that any group can restore. Both are zero if there is none.
func (l *line) extent() (first, last time.Time) {
	var times []time.Time
	for _, g := range l.groups {
		for _, s := range g.spans {
			times = append(times, s.From, s.To)
		}
	}
	if len(times) == 0 {
		return first, last
	}
	return slices.MinFunc(times, time.Time.Compare), slices.MaxFunc(times, time.Time.Compare)
}

// check returns an error unless a group's backup is unbroken between two times.
func (l *line) check(ctx context.Context, g *group, from, until time.Time) error {
	covers := func(s offsite.Span) bool { return !s.From.After(from) && (s.Open || !s.To.Before(until)) }
	switch {
	case slices.ContainsFunc(g.spans, covers):
		return nil
	case len(g.bases) == 0:
		return l.errNoBase(g)
	case from.Before(g.bases[0].Time):
		return fmt.Errorf("%s is before the oldest base backup; %s", format(from), l)
	}
	when := "at " + format(until)
	if from.Before(until) {
		when = "after " + format(from)
	} else if until.Equal(endOfTime) {
		when = "at its end, so choose a time with --until"
	}
	if n := len(g.spans); g.end.Loss != nil && n > 0 && until.After(g.spans[n-1].To) {
		return fmt.Errorf("%w; the last time that can be reached is --until %s", g.end.Loss, format(g.spans[n-1].To))
	}
	if err := g.readLastChunk(ctx, until); err != nil {
		return fmt.Errorf("%w; %s", err, l)
	}
	return fmt.Errorf("records are missing: the backup has a gap %s; %s", when, l)
}

// readLastChunk reads the last chunk before the first base after a time. Damage to it ends a span like a gap, but should be named.
func (g *group) readLastChunk(ctx context.Context, at time.Time) error {
	chunks, err := g.Chunks(ctx)
	if next := len(g.basesUpTo(at)); next < len(g.bases) {
		n, _ := slices.BinarySearch(chunks, g.bases[next].Last+1)
		chunks = chunks[:n]
	}
	if len(chunks) > 0 {
		_, err = g.Chunk(ctx, chunks[len(chunks)-1])
	}
	return err
}

func (g *group) basesUpTo(t time.Time) []offsite.Base {
	return slices.DeleteFunc(slices.Clone(g.bases), func(b offsite.Base) bool { return b.Time.After(t) })
}

func (l *line) errNoBase(g *group) error {
	return cmp.Or(g.fault, fmt.Errorf("group %d is missing from line %s: it has no complete base backup", g.number, l.ID))
}

// describe includes the faults that verifying each group's objects does not find.
func (l *line) describe() restoring.Line {
	described := restoring.Line{Kind: "line", ID: l.ID, Parent: l.Parent, Groups: len(l.groups), Spans: l.spans()}
	if owner := l.owners.Owner(l.ID); owner != l.ID && !l.vanished {
		described.ReplacedBy = owner
	}
	if err := l.fault(); err != nil {
		described.Faults = append(described.Faults, err.Error())
	}
	for _, g := range l.groups {
		if g.end.Loss != nil {
			described.Faults = append(described.Faults, g.end.Loss.Error())
		}
	}
	return described
}

// String says which times the line covers.
func (l *line) String() string {
	var spans []string
	for _, s := range l.spans() {
		spans = append(spans, format(s.From)+" to "+format(s.To))
	}
	name := l.ID
	if l.Parent != "" {
		name += " (restored from " + l.Parent + ")"
	}
	return "line " + name + " covers " + cmp.Or(strings.Join(spans, " and "), "no time")
}

func format(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
