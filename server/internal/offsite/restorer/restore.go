package restorer

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/tools/restoring"
)

// Restore implements restoring.Source.
func (s *source) Restore(ctx context.Context, dir string, since, until time.Time) (restoring.Result, error) {
	lines, err := s.readLines(ctx)
	if err != nil {
		return restoring.Result{}, err
	}
	for _, t := range []time.Time{until, since} {
		if t.After(time.Now()) {
			return restoring.Result{}, fmt.Errorf("%s is in the future; %s", format(t), join(current(lines)))
		}
	}
	since, until = since.Truncate(time.Millisecond), cmp.Or(until, endOfTime).Truncate(time.Millisecond) // as in the log
	l, err := s.choose(lines, until)
	if err != nil {
		return restoring.Result{}, err
	}
	jobs, err := s.plan(ctx, l, since, until)
	if err != nil {
		return restoring.Result{}, err
	}
	result, directory := restoring.Result{Kind: "restore", DryRun: dir == "", Line: l.ID}, jobs[0]
	for _, j := range slices.Backward(jobs) {
		if dir != "" {
			j.dir = groupdir.Path(dir, j.group.number)
		}
		if err := j.run(ctx); err != nil {
			return result, fmt.Errorf("%s%w", j.label, err)
		}
		if j.access != nil && j != directory {
			directory.atLeast = max(directory.atLeast, segment.LSN(j.access.Revision().Record))
		}
		result.Groups = slices.Insert(result.Groups, 0, j.done)
	}
	if until.Equal(endOfTime) {
		newest := slices.MaxFunc(result.Groups, func(a, b restoring.Group) int { return a.Time.Compare(b.Time) })
		for i, g := range result.Groups {
			result.Groups[i].EndsEarly = g.Time.Before(newest.Time)
		}
	}
	s.warnOfLag(jobs, until)
	if directory.last() < directory.atLeast { // cutting the other groups back would lose messages too: see access.State.LostIn
		s.Warn("changes to users, permissions and virtual hosts after %s may be missing; check them after the start", format(directory.done.Time))
	}
	if dir == "" {
		return result, nil
	}
	return result, finish(dir, result, directory.access)
}

// maxLag allows for the time between two marks of an idle group, and for clock skew.
const maxLag = 2 * time.Minute

// warnOfLag names the groups whose uploads stopped while others went on. An idle group would have kept writing marks.
func (s *source) warnOfLag(jobs []*job, until time.Time) {
	var complete []time.Time // for each group, the last time up to which it is known to lack nothing
	for _, j := range jobs {
		complete = append(complete, slices.MaxFunc([]time.Time{j.done.Time, j.group.end.Time, j.group.end.Mark.Complete}, time.Time.Compare))
	}
	newest := slices.MaxFunc(complete, time.Time.Compare)
	for i, j := range jobs {
		if hasMarks := j.group.end.Mark.Last > 0; hasMarks && min(newest.Sub(complete[i]), until.Sub(complete[i])) > maxLag {
			s.Warn("%sits uploads stopped at %s while other groups went on, so its later records are missing", j.label, format(complete[i]))
		}
	}
}

// choose returns the line to restore to a time. It never settles for an older line because a later one is damaged: that takes --line.
func (s *source) choose(lines []*line, at time.Time) (*line, error) {
	shown := current(lines)
	l, err := liveAt(shown, at)
	if err != nil {
		return nil, err
	}
	_, end := l.use()
	for _, other := range lines {
		if first, last := other.use(); end.Before(at) && !first.After(at) && last.After(end) {
			why := cmp.Or(other.fault(), fmt.Errorf("line %s was written later, but has no usable base backup for that time", other.ID))
			return nil, fmt.Errorf("%w; --line %s restores the older data: %s", why, l.ID, join(shown))
		}
	}
	if err := l.fault(); err != nil && s.Line == "" {
		return nil, fmt.Errorf("%w; --line %s restores what is left: %s", err, l.ID, join(shown))
	} else if err != nil {
		s.Warn("%v", err)
	}
	if len(shown) > 1 { // an idle broker's line looks like one that has ended
		s.Warn("using line %s; --line chooses another: %s", l.ID, join(shown))
	}
	return l, nil
}

// liveAt returns the line that was live at a time: of those that had begun, the one that ends last. It refuses if another was written
// beside it, because either may be a test restore. A gap does not end a line.
func liveAt(lines []*line, at time.Time) (*line, error) {
	if len(lines) == 1 {
		return lines[0], nil
	}
	var begun []*line
	var from, to time.Time // of the line that ends last
	for _, l := range lines {
		if first, last := l.extent(); !last.IsZero() && !first.After(at) {
			if begun = append(begun, l); last.After(to) {
				from, to = first, last
			}
		}
	}
	if !to.Before(at) { // then lines that ended earlier do not matter
		from = at
	}
	live := slices.DeleteFunc(begun, func(l *line) bool {
		_, last := l.extent()
		return last.Before(from)
	})
	switch {
	case len(live) == 0:
		return nil, fmt.Errorf("no line covers that time: %s", join(lines))
	case len(live) > 1:
		return nil, fmt.Errorf("several lines were written at the same time, so choose one with --line: %s", join(live))
	}
	return live[0], nil
}

func join(lines []*line) string {
	var texts []string
	for _, l := range lines {
		texts = append(texts, l.String())
	}
	return strings.Join(texts, "; ")
}

// plan returns a job for each group that existed at the time, in order. It refuses a time that one of them cannot reach.
func (s *source) plan(ctx context.Context, l *line, since, until time.Time) (jobs []*job, err error) {
	for _, g := range l.groups {
		from, needed := cmp.Or(since, until), l.neededFrom(g)
		if needed.After(until) {
			continue
		}
		if needed.After(from) && g.number >= l.groups[0].bases[0].Groups { // it was added later; group 0 has passed its check
			from = needed
		}
		if bases := g.basesUpTo(until); len(bases) > 0 && bases[0].Whole && bases[0].Time.After(from) {
			from = bases[0].Time
		}
		if err := l.check(ctx, g, from, until); err != nil {
			return nil, err
		}
		j := &job{source: s, group: g, bases: g.basesUpTo(from), since: cmp.Or(since, endOfTime), until: until}
		if len(l.groups) > 1 {
			j.label = fmt.Sprintf("group %d: ", g.number)
		}
		jobs = append(jobs, j)
	}
	return jobs, nil
}

// finish checks that no virtual host has lost its group, and writes the files that tell a broker of the restore.
func finish(dir string, result restoring.Result, directory *access.State) error {
	restored := map[int]bool{}
	for _, g := range result.Groups {
		restored[g.Group] = true
	}
	for v := range directory.VHosts() {
		for _, group := range v.Groups() {
			if !restored[group] {
				return fmt.Errorf("group %d, which holds virtual host %q, is missing from line %s at that time", group, v.Name, result.Line)
			}
		}
	}
	for n := range result.Groups[len(result.Groups)-1].Group + 1 {
		folder, marker := groupdir.Path(dir, n), groupdir.PauseBridges
		if !restored[n] {
			marker = groupdir.Afresh
		}
		if err := cmp.Or(os.MkdirAll(folder, 0o750), os.WriteFile(filepath.Join(folder, marker), nil, 0o640)); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, groupdir.BackupParent), []byte(result.Line+"\n"), 0o640)
}
