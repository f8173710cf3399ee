package ownership

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/offsite"
)

var (
	// ErrAbsent matches the error for a location that is not the broker's target.
	ErrAbsent = errors.New("the target is absent")
	// ErrFenced matches the error for a line that another has replaced.
	ErrFenced = errors.New("this broker is fenced")
)

// Memory is what a broker's log remembers of its target. The zero value is nothing.
type Memory struct {
	Target string `json:"target"` // the id
	Line   string `json:"line"`   // the last one that was written there
}

// Request describes a broker that looks for its target.
type Request struct {
	Line       offsite.Line // its present line, as it would be described if it is new
	Remembered Memory
	// HadTarget says that the data shows an earlier target. Releases before 0.3.0 have left no Memory.
	HadTarget bool
	// Ancestors returns the lines from which the data descends, in the form of groupdir.Lines.
	Ancestors func(context.Context) ([]string, error)
	// Former is the location in --cold-from, or nil.
	Former *Target
}

// Find checks that the location is the broker's target, or may become it. It writes nothing.
func (t *Target) Find(ctx context.Context, r Request) (*Lease, error) {
	own, err := t.readLine(ctx, r.Line.ID)
	if err = cmp.Or(err, own.fault); errors.Is(err, offsite.ErrKey) {
		return nil, t.wrongKey(err)
	} else if err != nil && !offsite.Unreadable(err) {
		return nil, err
	}
	l := t.newLease(r, own)
	if own.ID != "" && (r.Remembered.Target == "" || slices.Contains(own.values[targetFact], r.Remembered.Target)) {
		l.id = cmp.Or(r.Remembered.Target, own.first(targetFact), rand.Text())
		return l, own.fence(r.Line.ID)
	}
	lines, err := t.Lines(ctx)
	if err != nil {
		return nil, err
	}
	if own.ID == "" {
		if err := l.findParent(ctx, r, lines); err != nil {
			return nil, err
		}
	}
	if err := l.identify(ctx, r, lines); err != nil {
		return nil, err
	}
	if heir := lines.lastHeir(r.Line.ID); heir != r.Line.ID && !own.exists {
		return nil, fenced(r.Line.ID, heir)
	}
	return l, own.fence(r.Line.ID)
}

// findParent completes a new description with the first ancestor that the target has.
func (l *Lease) findParent(ctx context.Context, r Request, lines *Lines) error {
	ancestors, err := r.Ancestors(ctx)
	if err != nil {
		return err
	}
	for _, marked := range append(ancestors, r.Remembered.Line) {
		id, _, _ := strings.Cut(marked, ":")
		if parent := lines.byID[id]; errors.Is(parent.fault, offsite.ErrKey) {
			return l.target.wrongKey(parent.fault)
		} else if parent.exists && id != r.Line.ID {
			l.Line.Parent, l.Line.EndsParent = id, strings.HasSuffix(marked, groupdir.EndedMark)
			l.claims = strings.HasSuffix(marked, groupdir.ClaimedMark)
			return nil
		}
	}
	return nil
}

// identify sets the id under which the broker takes the location, or says why it must not.
func (l *Lease) identify(ctx context.Context, r Request, lines *Lines) error {
	t, own, parent := l.target, lines.byID[r.Line.ID], lines.byID[l.Line.Parent]
	if lines.hasTargetID(r.Remembered.Target) {
		l.id = r.Remembered.Target
		return nil
	}
	l.id = cmp.Or(own.first(targetFact), parent.first(targetFact), rand.Text())
	related := own.exists || own.established() || parent.exists
	if i := slices.IndexFunc(lines.ids, func(id string) bool { return lines.byID[id].exists }); i >= 0 && !related {
		return t.foreign(r, lines.ids[i])
	}
	if r.Remembered.Target == "" && (related || !r.HadTarget) {
		return nil
	}
	if isNew, err := t.IsNew(ctx); isNew || err != nil {
		return err
	}
	if r.Former != nil {
		if former, err := r.Former.Lines(ctx); err != nil || former.hasTargetID(r.Remembered.Target) {
			return err
		}
	}
	return t.absent()
}

func (t *Target) absent() error {
	return fmt.Errorf("%w: %s lacks this broker's backup, so nothing is written there. Mount it or correct --backup-to; "+
		"to move there, give the old target in --cold-from; if that is lost with its cold messages, run 'millrace target init %s'", ErrAbsent, t, t)
}

func (t *Target) foreign(r Request, line string) error {
	err := fmt.Errorf("%w: %s holds only the backup of another broker, so nothing is written there. Mount the right one, or choose another --backup-to", ErrAbsent, t)
	if r.Remembered.Target != "" {
		return err
	}
	return fmt.Errorf("%w. To replace that broker, restore its backup; if this data comes from it already, write %s to the file %s in the data folder", err, line, groupdir.BackupParent)
}

func (t *Target) wrongKey(err error) error {
	return fmt.Errorf("%w; set --backup-key-file as it was for the backup in %s, or choose another --backup-to", err, t)
}

// fence returns an error if the line has been taken over.
func (f facts) fence(line string) error {
	if value := f.first(takenFact); value != "" {
		_, by := parseDated(value)
		return fenced(line, by)
	}
	return nil
}

func fenced(line, by string) error {
	return fmt.Errorf("%w: line %s has taken over its line %s", ErrFenced, by, line)
}
