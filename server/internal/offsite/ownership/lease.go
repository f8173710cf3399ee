package ownership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/offsite"
)

// Lease is a broker's right to change a target that it has identified. It is safe for concurrent use, except for Establish.
type Lease struct {
	Line offsite.Line
	// Catalog refuses to change the objects of other brokers, and any object of an absent folder or a fenced line.
	Catalog *offsite.Catalog

	target  *Target
	request Request
	id      string // the target's
	found   record // the line, as Find saw it
	claims  bool   // a new line claims its parent

	identified atomic.Bool              // the line is known to have had the target's id
	owned      atomic.Pointer[[]string] // the last result of Rights
}

func (t *Target) newLease(r Request, own record) *Lease {
	l := &Lease{Line: cmp.Or(own.Line, r.Line), target: t, request: r, found: own}
	l.Catalog = offsite.New(guard{t.bucket, l}, t.keys)
	l.owned.Store(&[]string{r.Line.ID})
	return l
}

// Exists reports whether Find has found the line's description.
func (l *Lease) Exists() bool { return l.found.ID != "" }

// Loss returns an error that matches offsite.ErrLost if Find has found the line, but not its description.
func (l *Lease) Loss() error {
	if l.Exists() || !l.found.established() && !l.found.exists {
		return nil
	}
	return lostDescription(l.Line.ID)
}

func lostDescription(line string) error {
	return fmt.Errorf("%w the description of line %s", offsite.ErrLost, line)
}

// Join prepares the uploads of a group other than 0. It reports false until the leader of group 0 has established the line.
func (l *Lease) Join(ctx context.Context) (bool, error) {
	if !l.Exists() {
		return false, nil
	}
	return true, l.target.checkBucket(ctx)
}

// Establish creates the line if it is new, and gives it the target's id. It then calls remember, which must return once the log has the
// memory. Establish may be repeated.
func (l *Lease) Establish(ctx context.Context, remember func(Memory) error) error {
	t, line := l.target, l.Line
	if l.Exists() { // the location may have changed since Find
		if err := l.Verify(ctx); err != nil {
			return err
		}
	}
	if err := t.checkBucket(ctx); err != nil {
		return err
	}
	if l.claims {
		if err := t.ensure(ctx, factName(line.Parent, claimedFact, line.ID)); err != nil {
			return err
		}
	}
	if err := t.catalog.EnsureLine(ctx, line); err != nil {
		return err
	}
	if !slices.Contains(l.found.values[targetFact], l.id) {
		if _, err := t.Find(ctx, l.request); err != nil { // a folder that has just been unmounted must not get the id
			return err
		}
		if err := t.ensure(ctx, factName(line.ID, targetFact, l.id)); err != nil {
			return err
		}
	}
	l.identified.Store(true)
	if err := remember(Memory{l.id, line.ID}); err != nil {
		return err
	}
	if isNew, err := t.IsNew(ctx); !isNew || err != nil {
		return err
	}
	_ = t.bucket.Delete(ctx, newMarker) // keys that may not delete can still make backups
	return nil
}

// read returns the line's facts, unless the target is absent or the line is fenced.
func (l *Lease) read(ctx context.Context) (facts, error) {
	f, err := l.target.readFacts(ctx, l.Line.ID)
	if err != nil {
		return f, err
	}
	hadID := l.identified.Load() || slices.Contains(l.found.values[targetFact], l.id)
	if hadID && !slices.Contains(f.values[targetFact], l.id) || !f.established() {
		return f, l.target.absent()
	}
	return f, f.fence(l.Line.ID)
}

// Verify returns an error unless the target is present, and the line is not fenced. It takes one request.
func (l *Lease) Verify(ctx context.Context) error {
	_, err := l.read(ctx)
	return err
}

// News is what other brokers and operators have told a line.
type News struct {
	// Inherited counts the lines whose objects have been given to this one.
	Inherited int
	// Erasures lists the times when other lines have erased messages that this one reads, oldest first.
	Erasures []Erasure
}

// Erasure is another line's notice that it has erased messages from its fragments.
type Erasure struct {
	At time.Time
	By string
}

// Check is like Verify, but also wants the line's description, and refutes the claims that this broker is lost.
func (l *Lease) Check(ctx context.Context) (News, error) {
	f, err := l.read(ctx)
	if err != nil {
		return News{}, err
	}
	if !f.described {
		return News{}, lostDescription(l.Line.ID)
	}
	for _, by := range f.values[claimedFact] {
		_ = l.target.bucket.Delete(ctx, factName(l.Line.ID, claimedFact, by)) // otherwise the line's later marks refute it
	}
	news := News{Inherited: len(f.values[hasFact])}
	for _, value := range f.values[erasedFact] {
		at, by := parseDated(value)
		news.Erasures = append(news.Erasures, Erasure{at, by})
	}
	return news, nil
}

// Rival returns another line that a restore could choose just as well, or "". It takes one request if the target has no other line.
func (l *Lease) Rival(ctx context.Context) (string, error) {
	if folders, err := l.target.folders(ctx); len(folders) < 2 {
		return "", err
	}
	lines, err := l.target.Lines(ctx)
	if err != nil {
		return "", err
	}
	for _, id := range lines.ids {
		if id != l.Line.ID && lines.byID[id].exists && len(lines.Successors(id)) == 0 {
			return id, nil
		}
	}
	return "", nil
}

// Dismiss deletes a notice.
func (l *Lease) Dismiss(ctx context.Context, e Erasure) error {
	return l.target.bucket.Delete(ctx, factName(l.Line.ID, erasedFact, dated(e.At, e.By)))
}

// Rights reads which objects the broker may change now. The lease's catalog allows those from then on.
func (l *Lease) Rights(ctx context.Context) (*Rights, error) {
	lines, err := l.target.Lines(ctx)
	if err == nil {
		err = l.Verify(ctx) // afterwards, so that the lines are those of the right target
	}
	if err != nil {
		return nil, err
	}
	r := &Rights{lease: l, lines: lines, Owned: lines.ownedBy(l.Line.ID)}
	if !r.Owns(l.Line.ID) { // a clone has declared the line ended, and this broker has yet to write to it again
		r.Owned = append(r.Owned, l.Line.ID)
	}
	l.owned.Store(&r.Owned)
	return r, nil
}
