package shipper

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
)

// openedFile is in a group's folder if a release before 0.3.0 has reached a target from there.
const openedFile = "backup-target"

// markFolder lets later copies of the data folder be recognized. A single node that is such a copy leaves the original's line, unless an
// earlier release has continued it.
func (s *Shipper) markFolder(context.Context) error {
	if s.cfg.Cluster == nil && groupdir.IsCopy(s.cfg.Data) && !s.hasHeld() {
		if err := groupdir.BranchCopy(s.cfg.Data); err != nil {
			return err
		}
	}
	groupdir.MarkOriginal(s.cfg.Data)
	return nil
}

// identify finds the broker's target and line. It writes nothing.
func (w *lineWriter) identify(ctx context.Context) error {
	id, err := w.lineID(ctx)
	if err != nil {
		return err
	}
	w.progress.reset(id)
	request := ownership.Request{Ancestors: w.ancestors, Former: w.target.former}
	err = w.whileOpen(ctx, func() error {
		request.Line = offsite.Line{ID: id, Created: time.Now().UTC(), Cluster: w.store.Control.State().ClusterName()}
		request.Remembered = w.remembered()
		request.HadTarget = request.Remembered.Target != "" || w.hadTarget()
		return nil
	})
	if err != nil {
		return err
	}
	lease, err := w.target.location.Find(ctx, request)
	if err != nil {
		return err
	}
	w.progress.update(func(at *position) { at.lease = lease })
	if lease.Exists() {
		if err := w.checkNotStopped(id); err != nil {
			return err
		}
	}
	w.lease, w.group = lease, lease.Catalog.Group(id, w.cfg.Group)
	return nil
}

// establish makes the line ready for uploads. Group 0 creates it for all groups, so that they agree on the target.
func (w *lineWriter) establish(ctx context.Context) error {
	if w.cfg.Group == 0 {
		w.progress.noteLoss(w.lease.Loss())
		return w.lease.Establish(ctx, func(m ownership.Memory) error { return w.remember(ctx, m) })
	}
	if joined, err := w.lease.Join(ctx); joined || err != nil {
		return err
	}
	return context.Canceled // it is retried without a report
}

func (s *Shipper) remembered() (m ownership.Memory) {
	if note, found := s.store.Control.State().Parameter(access.BackupTarget); found {
		_ = json.Unmarshal([]byte(note.Value), &m) // remember wrote it
	}
	return m
}

func (s *Shipper) remember(ctx context.Context, m ownership.Memory) error {
	return s.whileOpen(ctx, func() error {
		if m == s.remembered() {
			return nil
		}
		value, _ := json.Marshal(m) // strings
		err := s.change(access.SetParameter{Parameter: access.Parameter{Name: access.BackupTarget, Value: string(value)}})
		if err != nil && (s.store.Term().Ended() || m == s.remembered()) { // a node that is late with the change is no fault of the backup
			return context.Canceled
		}
		return err
	})
}

// hadTarget reports whether the data of an earlier release has been in a continuous backup.
func (s *Shipper) hadTarget() bool {
	ancestors, _ := groupdir.Lines(s.cfg.Data) // Find reports the error
	wasRestored := slices.ContainsFunc(ancestors, func(id string) bool { return !strings.HasSuffix(id, groupdir.EndedMark) })
	return wasRestored || groupdir.Has(groupdir.Path(s.cfg.Data, s.cfg.Group), openedFile) || len(s.streams.OnlyCopies()) > 0
}

// whileOpen makes a call to the broker, unless the shipper has stopped and the store may be closed.
func (s *Shipper) whileOpen(ctx context.Context, call func() error) error {
	s.copying.Lock()
	defer s.copying.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	return call()
}
