package restorer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
	"github.com/millrace-mq/millrace/tools/restoring"
)

type source struct {
	restoring.Config
	target  *ownership.Target
	catalog *offsite.Catalog  // waits while the store is busy
	hasty   *ownership.Target // does not wait, and can write
}

// Open reads the key file. It does not contact the bucket yet.
func Open(cfg restoring.Config) (restoring.Source, error) {
	keys, err := offsite.ReadKeys(cfg.KeyFile)
	if err != nil {
		return nil, err
	}
	// The only objects that are written are empty, so it does not matter if two writers overwrite each other.
	b, err := bucket.Open(cfg.Location, bucket.Config{Unconditional: true, Encryption: cfg.SSE, KMSKey: cfg.SSEKMSKey})
	if err != nil {
		return nil, err
	}
	return New(cfg, b, keys), nil
}

// New is Open for a bucket that the caller has opened.
func New(cfg restoring.Config, b bucket.Bucket, keys offsite.Keys) restoring.Source {
	target := ownership.New(bucket.Patient(b, cfg.Warn), keys)
	return &source{cfg, target, target.Catalog(), ownership.New(b, keys)}
}

// Init implements restoring.Source.
func (s *source) Init(ctx context.Context) error { return s.hasty.Init(ctx) }

// TakeOver implements restoring.Source.
func (s *source) TakeOver(ctx context.Context, original string, force bool) ([]string, error) {
	return s.hasty.TakeOver(ctx, s.Line, original, force)
}

// List implements restoring.Source.
func (s *source) List(ctx context.Context) (list []restoring.Line, err error) {
	lines, err := s.readLines(ctx)
	for _, l := range current(lines) {
		described := l.describe()
		for _, g := range l.groups {
			if len(g.bases) == 0 && !l.vanished {
				described.Faults = append(described.Faults, l.errNoBase(g).Error())
			}
		}
		list = append(list, described)
	}
	return list, err
}

// Verify implements restoring.Source.
func (s *source) Verify(ctx context.Context) (list []restoring.Line, err error) {
	lines, err := s.readLines(ctx)
	progress := s.Progress("verify", -1, "bytes")
	defer progress.Close()
	fragments := s.catalog.NewFragmentVerifier(progress.Add)
	for _, l := range current(lines) {
		described := l.describe()
		for _, g := range l.groups {
			if l.vanished {
				break
			}
			report, err := g.Verify(ctx, progress.Add)
			if err == nil {
				err = fragments.Verify(ctx, &report)
			}
			if err != nil {
				return nil, err
			}
			if _, err := s.catalog.Erased(ctx, l.ID, nil, g.number); errors.Is(err, offsite.ErrDamaged) {
				report.Faults = append(report.Faults, err)
			} else if err != nil {
				return nil, err
			}
			for _, fault := range report.Faults {
				described.Faults = append(described.Faults, fault.Error())
			}
			g.spans = report.Spans
			described.Bytes += report.Bytes
		}
		described.Spans = l.spans()
		list = append(list, described)
	}
	return list, err
}

// readLines returns at least one line, or an error.
func (s *source) readLines(ctx context.Context) (lines []*line, err error) {
	described, lost, err := s.findLines(ctx)
	if err != nil {
		return nil, err
	}
	if len(described)+len(lost) == 0 {
		return nil, s.errNoBackup(ctx)
	}
	owners, err := s.target.Lines(ctx)
	if err != nil {
		return nil, err
	}
	for i, description := range slices.Concat(described, lost) {
		l := &line{Line: description, owners: owners, undescribed: i >= len(described)}
		if l.undescribed {
			hasData, err := s.catalog.HasData(ctx, l.ID)
			if err != nil {
				return nil, err
			}
			l.vanished = !hasData
		}
		if err := s.readGroups(ctx, l); err != nil {
			return nil, err
		}
		lines = append(lines, l)
	}
	return lines, nil
}

func (s *source) errNoBackup(ctx context.Context) error {
	isNew, err := s.target.IsNew(ctx)
	if err != nil {
		return err
	} else if isNew {
		return fmt.Errorf("%s has %w yet", s.Location, restoring.ErrNoBackup)
	}
	return fmt.Errorf("%s has %w; give the location as it was given to --backup-to", s.Location, restoring.ErrUnseen)
}

// findLines returns the lines that have a description, and those that have lost it.
func (s *source) findLines(ctx context.Context) (described, lost []offsite.Line, err error) {
	if s.Line == "" {
		if described, err = s.catalog.Lines(ctx); err == nil {
			lost, err = s.catalog.LostLines(ctx, described)
		}
		return described, lost, err
	}
	description, err := s.catalog.Line(ctx, s.Line)
	if !errors.Is(err, bucket.ErrNotFound) && !errors.Is(err, offsite.ErrDamaged) {
		return []offsite.Line{description}, nil, err
	}
	hasData, err := s.catalog.HasData(ctx, s.Line)
	if err == nil && !hasData {
		err = fmt.Errorf("%s has no line %q; --list shows the lines", s.Location, s.Line)
	}
	return nil, []offsite.Line{{ID: s.Line}}, err
}

func (s *source) readGroups(ctx context.Context, l *line) error {
	present, err := s.catalog.Groups(ctx, l.ID)
	if err != nil {
		return err
	}
	for n, count := 0, slices.Max(append(present, 0))+1; n < min(count, groupdir.Max); n++ {
		g := &group{Group: s.catalog.Group(l.ID, n), number: n}
		if g.bases, g.fault = g.Bases(ctx); g.fault == nil {
			g.spans, g.fault = g.Spans(ctx, g.bases)
		}
		if g.fault != nil && !offsite.Unreadable(g.fault) {
			return g.fault
		}
		if err := g.readEnd(ctx, s.hasty.Catalog().Group(l.ID, n)); err != nil {
			return err
		}
		count = max(count, g.end.Mark.Groups)
		for _, base := range g.bases {
			count = max(count, base.Groups)
		}
		l.groups = append(l.groups, g)
	}
	return nil
}
