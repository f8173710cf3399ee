package ownership

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/server/internal/offsite"
)

// Rights is what a broker may change in its target at one moment.
type Rights struct {
	Owned []string // the lines, including its own

	lease *Lease
	lines *Lines
}

// Owns reports whether the broker may change the objects of a line.
func (r *Rights) Owns(line string) bool { return slices.Contains(r.Owned, line) }

// DeleteReplaced deletes the lines that the broker's own has replaced before the cutoff, provided that all of its groups have a base.
// Their fragments stay, and remain the broker's.
func (r *Rights) DeleteReplaced(ctx context.Context, groups int, cutoff time.Time) error {
	l, ls := r.lease, r.lines
	expired := slices.DeleteFunc(slices.Clone(r.Owned), func(id string) bool {
		old := ls.byID[id]
		return id == l.Line.ID || len(old.heirs) == 0 || !old.exists && len(old.values) == 0 || ls.replacedAt(id).After(cutoff)
	})
	if len(expired) == 0 {
		return nil
	}
	for n := range groups {
		if bases, err := l.Catalog.Group(l.Line.ID, n).Bases(ctx); len(bases) == 0 {
			return err
		}
	}
	// A line leads to its predecessors, so those go first. The next run then finds whatever a crash has left.
	slices.SortFunc(expired, func(a, b string) int { return len(ls.Heirs(b)) - len(ls.Heirs(a)) })
	for _, id := range expired {
		if err := l.Catalog.DeleteLine(ctx, id, func() error { return r.keepFragments(ctx, id) }); err != nil {
			return err
		}
	}
	return nil
}

// keepFragments notes that the broker owns the fragments of a line that is about to go, and of those that are gone.
func (r *Rights) keepFragments(ctx context.Context, going string) error {
	l, ls := r.lease, r.lines
	for _, id := range ls.withFragments {
		if r.Owns(id) && (id == going || !ls.byID[id].exists) {
			if err := l.target.ensure(ctx, factName(l.Line.ID, hasFact, id)); err != nil {
				return err
			}
		}
	}
	return nil
}

// Erase removes messages from the broker's fragments of a group. It first tells the other lines that read those fragments. It fills in the
// fields Line, Owned and Announce.
//
// If another broker's fragment among the needed ones has such a message, Erase leaves it, and returns its owner's line.
func (r *Rights) Erase(ctx context.Context, e offsite.Erasing) (foreign string, err error) {
	l := r.lease
	readers := sync.OnceValues(func() (map[string]cold.Needs, error) { return r.readers(ctx, e.Group) })
	told := map[string]bool{}
	e.Line, e.Owned = l.Line.ID, r.Owned
	e.Announce = func(o cold.Object) error {
		others, err := readers()
		for line, needs := range others {
			if err == nil && !told[line] && (needs.AsOf == 0 || needs.Has(o)) {
				err = l.target.ensure(ctx, factName(line, erasedFact, dated(time.Now(), l.Line.ID)))
				told[line] = err == nil
			}
		}
		return err
	}
	if foreign, err = l.Catalog.EraseFragments(ctx, e); foreign != "" {
		foreign = cmp.Or(r.lines.Owner(foreign), foreign)
	}
	return foreign, err
}

// readers returns what the newest base of each other broker needs. A broker without a readable base has the zero value, and may need anything.
func (r *Rights) readers(ctx context.Context, group int) (map[string]cold.Needs, error) {
	all := map[string]cold.Needs{}
	for _, id := range r.lines.ids {
		if !r.lines.byID[id].exists || r.lines.Owner(id) != id || r.Owns(id) {
			continue
		}
		bases, err := r.lease.Catalog.Group(id, group).Bases(ctx)
		if err != nil && !offsite.Unreadable(err) {
			return nil, err
		}
		if all[id] = (cold.Needs{}); len(bases) > 0 {
			all[id] = bases[len(bases)-1].ColdNeeds()
		}
	}
	return all, nil
}
