package restorer

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/tools/restoring"
)

// Restore implements restoring.Source.
func (s *source) Restore(ctx context.Context, dir string, since, until time.Time) (restoring.Result, error) {
	lines, err := s.readSettledLines(ctx)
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
	for i, j := range jobs {
		result.Groups[i].Complete = j.completeUntil()
	}
	if directory.last() < directory.atLeast { // cutting the other groups back would lose messages too: see access.State.LostIn
		s.Warn("changes to users, permissions and virtual hosts after %s may be missing; check them after the start", format(directory.done.Time))
	}
	if dir == "" {
		return result, nil
	}
	return result, s.finish(dir, result, directory.access)
}

// completeUntil returns the last time up to which the restored group is known to lack nothing. An idle group goes on writing marks.
func (j *job) completeUntil() time.Time {
	known := slices.MaxFunc([]time.Time{j.done.Time, j.group.end.Time, j.group.end.Mark.Complete}, time.Time.Compare)
	return slices.MinFunc([]time.Time{known, j.until}, time.Time.Compare).UTC()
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
		j := &job{source: s, group: g, line: l.ID, erasers: l.owners.Heirs(l.ID), bases: g.basesUpTo(from), since: cmp.Or(since, endOfTime), until: until}
		if len(l.groups) > 1 {
			j.label = fmt.Sprintf("group %d: ", g.number)
		}
		jobs = append(jobs, j)
	}
	return jobs, nil
}

// finish checks that no virtual host has lost its group, and writes the files that tell a broker of the restore.
func (s *source) finish(dir string, result restoring.Result, directory *access.State) error {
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
	parent := result.Line
	if s.Replaces {
		parent += groupdir.ClaimedMark
	}
	return os.WriteFile(filepath.Join(dir, groupdir.BackupParent), []byte(parent+"\n"), 0o640)
}
