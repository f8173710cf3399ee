package restorer

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/restoring"
	"github.com/millrace-mq/millrace/server/internal/offsite"
)

type source struct {
	restoring.Config
	catalog *offsite.Catalog
}

// Open reads the key file. It does not contact the bucket yet.
func Open(cfg restoring.Config) (restoring.Source, error) {
	keys, err := offsite.ReadKeys(cfg.KeyFile)
	if err != nil {
		return nil, err
	}
	b, err := bucket.Open(cfg.Location, bucket.Config{})
	if err != nil {
		return nil, err
	}
	return &source{cfg, offsite.New(b, keys)}, nil
}

// List implements restoring.Source.
func (s *source) List(ctx context.Context) (list []restoring.Line, err error) {
	lines, err := s.readLines(ctx)
	for _, l := range lines {
		described := l.describe()
		for _, g := range l.groups {
			if len(g.bases) == 0 {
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
	for _, l := range lines {
		described := l.describe()
		for _, g := range l.groups {
			report, err := g.Verify(ctx, progress.Add)
			if err != nil {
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
	found := make([]offsite.Line, 1)
	if s.Line == "" {
		found, err = s.catalog.Lines(ctx)
	} else if found[0], err = s.catalog.Line(ctx, s.Line); errors.Is(err, bucket.ErrNotFound) {
		err = fmt.Errorf("%s has no line %q; --list shows the lines", s.Location, s.Line)
	}
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("%s has no continuous backup; give the location as it was given to --backup-to", s.Location)
	}
	for _, description := range found {
		l := &line{Line: description}
		if err := l.readGroups(ctx, s.catalog); err != nil {
			return nil, err
		}
		lines = append(lines, l)
	}
	return lines, nil
}
