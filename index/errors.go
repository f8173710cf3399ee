package index

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace-mq/millrace/segment"
)

// ErrCorrupt marks a view that is damaged. The caller may delete the folder and rebuild the view from the log. Errors
// that match it match segment.ErrCorrupt too.
var ErrCorrupt error = corrupt{}

// RebuildMarker is the path of the file that marks the view in a folder as damaged, beside that folder. It holds the error. A process that finds
// the damage writes it; it is removed when the view is rebuilt.
func RebuildMarker(dir string) string { return dir + ".rebuild" }

type corrupt struct{}

func (corrupt) Error() string { return "index: view is damaged, to be rebuilt from the log" }

// Is puts the damage into the family of segment.ErrCorrupt.
func (corrupt) Is(target error) bool { return target == segment.ErrCorrupt }

// ErrOutdated marks a view that an older millrace wrote. It is not damaged, but it has to be rebuilt in the same way: so
// it matches ErrCorrupt.
var ErrOutdated error = outdated{}

type outdated struct{}

func (outdated) Error() string {
	return "index: view was written by an older millrace, to be rebuilt from the log"
}

// Is makes callers that rebuild a damaged view rebuild an outdated one too.
func (outdated) Is(target error) bool { return target == ErrCorrupt || target == segment.ErrCorrupt }

var (
	// ErrVersion marks a view written by a newer millrace. It is no damage:
	// the folder must not be deleted because of it.
	ErrVersion = errors.New("index: view was written by a newer millrace")

	// ErrForeign marks a Pebble folder that holds something other than an index.
	ErrForeign = errors.New("index: folder holds a database that is not a millrace index")

	// ErrNoQueue says that the view holds nothing of a queue.
	ErrNoQueue = errors.New("index: no such queue in the view")

	// ErrClosed says that the store was closed.
	ErrClosed = errors.New("index: store is closed")
)

// corruptf makes an error that matches ErrCorrupt and tells where and what.
func corruptf(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrCorrupt, fmt.Errorf(format, args...))
}

// readError wraps an error of a Pebble read, marking those that speak of damage.
func readError(where string, err error) error {
	if pebble.IsCorruptionError(err) || errors.Is(err, ErrCorrupt) {
		return fmt.Errorf("%w: %s: %w", ErrCorrupt, where, err)
	}
	return fmt.Errorf("index: %s: %w", where, err)
}

// openError judges why Pebble could not open a folder that exists and whose lock is held. Errors of the system
// (permissions, space, a failed read) are no damage: the caller must not delete the view for them. A missing file is
// damage, and so is every error of Pebble's own.
func openError(dir string, err error) error {
	if err == nil {
		return nil
	}
	var errno syscall.Errno
	var fatal *fatalError // speaks of a write
	refused := errors.As(err, &errno) && !errors.Is(err, fs.ErrNotExist) || errors.As(err, &fatal)
	if refused && !pebble.IsCorruptionError(err) {
		return fmt.Errorf("index: open %s: %w", dir, err)
	}
	return fmt.Errorf("%w: open %s: %w", ErrCorrupt, dir, err)
}
