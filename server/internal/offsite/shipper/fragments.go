package shipper

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
)

var errNotReached = errors.New("the continuous backup has not reached its target yet")

// Origin implements tiering.Writer. Fragments wait while the backup fails: the target may not be the one that the other nodes will read.
func (s *Shipper) Origin() (cold.Origin, error) {
	lease, err := s.openLease()
	if err != nil {
		return cold.Origin{}, err
	}
	return cold.Origin{Group: s.cfg.Group, Line: lease.Line.ID}, nil
}

// openLease returns the lease of the open line, unless the target fails.
func (s *Shipper) openLease() (*ownership.Lease, error) {
	at := s.progress.get()
	if problem := cmp.Or(at.problems[logTask], at.problems[checkTask]); problem != nil {
		return nil, errors.New(problem.Error()) // the caller must not take the cause for one of its own requests
	} else if at.checked.IsZero() {
		return nil, errNotReached
	}
	return at.lease, nil
}

// Verify implements tiering.Writer. It succeeds in a full target too, which still has the fragments so far.
func (s *Shipper) Verify(ctx context.Context) error {
	lease := s.progress.get().lease
	if lease == nil {
		_, err := s.Origin()
		return cmp.Or(err, errNotReached)
	}
	_, err := offsite.Detach(ctx, func() (struct{}, error) { return struct{}{}, lease.Verify(ctx) })
	return err
}

// Put implements tiering.Writer.
func (s *Shipper) Put(ctx context.Context, o cold.Object, content []byte) error {
	lease, err := s.openLease()
	if err != nil {
		return err
	}
	return lease.Catalog.PutFragment(ctx, o, content)
}

// needs returns the fragments that the streams need now.
func (s *Shipper) needs(ctx context.Context) (needs cold.Needs, err error) {
	err = s.whileOpen(ctx, func() error {
		needs, err = s.streams.Needs(ctx)
		return err
	})
	return needs, err
}

// addNeeds adds what uploads and undos have added to some earlier needs. The result covers every moment in between, such as that of a copy.
func (s *Shipper) addNeeds(ctx context.Context, earlier *cold.Needs) error {
	now, err := s.needs(ctx)
	earlier.Runs = cold.MergeNeeds(append(earlier.Runs, now.Runs...))
	return err
}

// holdFragments keeps the broker that has continued the line from deleting the fragments that this one needs.
func (s *Shipper) holdFragments(ctx context.Context) error {
	needs, err := s.needs(ctx)
	if err != nil {
		return err
	}
	lease := s.progress.get().lease
	if _, err := lease.Join(ctx); err != nil {
		return err
	}
	hold, err := lease.Catalog.Hold(ctx, lease.Line.ID, needs.Runs)
	if hold != "" && err == nil {
		s.progress.logger.Warn("the target keeps this broker's cold messages; delete this object when the broker is gone, or has a line of its own with a base backup",
			"object", hold)
	}
	return err
}

// heldFile, in a group's folder, names the line in which this copy of a data folder has left a hold for its original.
const heldFile = "backup-held"

func (s *Shipper) heldPath() string {
	return filepath.Join(groupdir.Path(s.cfg.Data, s.cfg.Group), heldFile)
}

// hasHeld reports whether this very copy has continued its original's line.
func (s *Shipper) hasHeld() bool {
	note, _ := os.ReadFile(s.heldPath()) // a first term finds none
	return strings.HasSuffix(string(note), ": "+groupdir.Identity(s.cfg.Data))
}

// holdForOriginal keeps the fragments of a stopped cluster whose line this one, a copy of its data folders, is about to continue. From then
// on the line's bases describe only the copy. A member cannot begin a new line as a single node does, because it may just have been moved.
func (w *lineWriter) holdForOriginal(ctx context.Context) error {
	if !groupdir.IsCopy(w.cfg.Data) {
		return nil
	}
	path, line := w.heldPath(), w.lease.Line.ID
	note := w.heading(line) + groupdir.Identity(w.cfg.Data)
	if before, _ := os.ReadFile(path); string(before) == note { // a first term finds none
		return nil
	}
	hold, err := w.lease.Catalog.HoldLine(ctx, line, w.cfg.Group)
	if err != nil {
		return err
	}
	if hold != "" {
		w.progress.logger.Warn("the data folder is a copy, so the target keeps the cold messages of the original; delete this object when the original is gone",
			"object", hold)
	}
	_ = os.WriteFile(path, []byte(note), 0o640) // otherwise the next term adds a hold
	return nil
}
