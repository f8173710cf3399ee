package index

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// Forget rewrites the files that have deleted or replaced objects, and has Pebble delete them. It needs Config.Forgets. No call of Resume,
// Rebuild or Close may run meanwhile. It may wait for as long as the disk fails, so ctx must have a deadline.
func (s *Store) Forget(ctx context.Context) error {
	s.open.RLock()
	defer s.open.RUnlock()
	if s.open.closed {
		return ErrClosed
	}
	if err := s.disk.failure(); err != nil {
		return err
	}
	from := []byte{prefixObject}
	err := s.disk.guard("forget", func() error { return pebbleOf(s).Compact(ctx, from, keyAfter(from), false) }) // it flushes Pebble's log first
	return errors.Join(err, s.disk.failure())
}

// noReuse deletes Pebble's old logs. Pebble would overwrite them only in part, and only once it needs one. It reuses none if its cleaner
// needs their contents, and only an ArchiveCleaner can say so: the methods of the shallower DeleteCleaner win.
type noReuse struct {
	pebble.DeleteCleaner
	needsContents
}

type needsContents struct{ pebble.ArchiveCleaner }
