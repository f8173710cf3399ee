package ownership

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/server/internal/offsite"
)

// handoverSlack allows for clock skew, and for groups that learn late of a new line.
const handoverSlack = time.Minute

// Lines says who owned the lines of a target when they were read. It is immutable.
type Lines struct {
	target        *Target
	ids           []string // of the folders
	byID          map[string]record
	withFragments []string // the lines that have a folder below cold.Root
}

// record is what the target says about one line. The line may have been deleted.
type record struct {
	offsite.Line // zero without a readable description
	facts
	fault     error    // why the description is unreadable
	exists    bool     // it has a description or data
	heirs     []string // the lines to which its objects have passed
	claimants []string // the lines whose claims stand
}

// Lines reads all lines.
func (t *Target) Lines(ctx context.Context) (_ *Lines, err error) {
	ls := &Lines{target: t, byID: map[string]record{}}
	if ls.ids, err = t.folders(ctx); err != nil {
		return nil, err
	}
	for _, id := range ls.ids {
		if ls.byID[id], err = t.readLine(ctx, id); err != nil {
			return nil, err
		}
	}
	for _, id := range ls.ids {
		if err := ls.link(ctx, id); err != nil {
			return nil, err
		}
	}
	groups, err := t.bucket.Folders(ctx, cold.Root)
	for i := 0; i < len(groups) && err == nil; i++ {
		var lines []string
		lines, err = t.bucket.Folders(ctx, cold.Root+groups[i])
		ls.withFragments = append(ls.withFragments, lines...)
	}
	slices.Sort(ls.withFragments)
	ls.withFragments = slices.Compact(ls.withFragments)
	return ls, err
}

func (t *Target) readLine(ctx context.Context, id string) (r record, err error) {
	if r.facts, err = t.readFacts(ctx, id); err != nil {
		return r, err
	}
	if r.exists = r.described; !r.exists {
		r.exists, err = t.catalog.HasData(ctx, id)
		return r, err
	}
	if r.Line, err = t.catalog.Line(ctx, id); offsite.Unreadable(err) && !errors.Is(err, bucket.ErrNotFound) {
		r.fault = err
	} else if !offsite.Unreadable(err) {
		return r, err
	}
	return r, nil
}

// link notes what a line has inherited or claimed.
func (ls *Lines) link(ctx context.Context, id string) error {
	r := ls.byID[id]
	if !r.exists {
		return nil
	}
	for _, other := range r.values[hasFact] {
		inherited := ls.byID[other]
		inherited.heirs = append(inherited.heirs, id)
		ls.byID[other] = inherited
	}
	parent := ls.byID[r.Parent]
	claims := slices.Contains(parent.values[claimedFact], id)
	if !r.EndsParent && !claims || parent.fault != nil || !parent.Created.Before(r.Created) { // the order rules out a cycle
		return nil
	}
	if inUse, err := ls.target.catalog.UsedAfter(ctx, r.Parent, r.Created.Add(handoverSlack)); offsite.Unreadable(err) || err == nil && inUse {
		return nil
	} else if err != nil {
		return err
	}
	if r.EndsParent {
		parent.heirs = append(parent.heirs, id)
	} else {
		parent.claimants = append(parent.claimants, id)
	}
	ls.byID[r.Parent] = parent
	return nil
}

// Heirs returns a line and all lines to which its objects have passed in turn. Their erasures apply to it.
func (ls *Lines) Heirs(id string) []string {
	all := []string{id}
	for i := 0; i < len(all); i++ {
		for _, heir := range ls.byID[all[i]].heirs {
			if !slices.Contains(all, heir) {
				all = append(all, heir)
			}
		}
	}
	return all
}

// Ancestors returns the lines from which a line's data comes, nearest first.
func (ls *Lines) Ancestors(id string) (all []string) {
	for id = ls.byID[id].Parent; id != "" && !slices.Contains(all, id); id = ls.byID[id].Parent {
		all = append(all, id)
	}
	return all
}

// Successors returns the lines that have replaced a line, or claim to.
func (ls *Lines) Successors(id string) []string {
	return slices.Concat(ls.Heirs(id)[1:], ls.byID[id].claimants)
}

// NewestClaim returns when the newest line with a standing claim began, or the zero time.
func (ls *Lines) NewestClaim() (newest time.Time) {
	for _, r := range ls.byID {
		for _, by := range r.claimants {
			if created := ls.byID[by].Created; created.After(newest) {
				newest = created
			}
		}
	}
	return newest
}

// lastHeir returns the line at which a line's succession ends. If that forks, as between clones, nothing has passed.
func (ls *Lines) lastHeir(id string) string {
	last := slices.DeleteFunc(ls.Heirs(id), func(heir string) bool { return len(ls.byID[heir].heirs) > 0 })
	if len(last) != 1 {
		return id
	}
	return last[0]
}

// Owner returns the line whose broker may change the objects of a line, or "" if there is none.
func (ls *Lines) Owner(id string) string {
	if heir := ls.lastHeir(id); ls.byID[heir].exists {
		return heir
	}
	originals := slices.DeleteFunc(slices.Clone(ls.ids), func(other string) bool { return !ls.isOriginal(other) })
	if len(originals) != 1 {
		return ""
	}
	return originals[0]
}

// isOriginal reports whether a line is its own owner, and no copy of a line that has another.
func (ls *Lines) isOriginal(id string) bool {
	if !ls.byID[id].exists || ls.lastHeir(id) != id {
		return false
	}
	return !slices.ContainsFunc(ls.ids, func(member string) bool {
		parentsOwner := ls.lastHeir(ls.byID[member].Parent)
		return ls.lastHeir(member) == id && parentsOwner != id && ls.byID[parentsOwner].exists
	})
}

// ownedBy returns the lines whose objects a line's broker may change, sorted.
func (ls *Lines) ownedBy(owner string) []string {
	all := slices.Concat(ls.ids, ls.withFragments)
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(id string) bool { return ls.Owner(id) != owner })
}

// replacedAt returns when a line was taken over or ended.
func (ls *Lines) replacedAt(id string) (at time.Time) {
	if fence := ls.byID[id].first(takenFact); fence != "" {
		at, _ = parseDated(fence)
		return at
	}
	for _, heir := range ls.byID[id].heirs {
		if r := ls.byID[heir]; r.Parent == id && r.Created.After(at) {
			at = r.Created
		}
	}
	return at
}

// hasTargetID reports whether any line has a target's id.
func (ls *Lines) hasTargetID(id string) bool {
	return slices.ContainsFunc(ls.ids, func(line string) bool { return slices.Contains(ls.byID[line].values[targetFact], id) })
}
