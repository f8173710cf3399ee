package index

import (
	"context"
	"fmt"
	"log/slog"
	"math/bits"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	defaultCacheBytes = 8 << 20

	// pebbleFormat is pinned: a Pebble upgrade must not change what we write. This
	// one has checksums in the footers of tables.
	pebbleFormat = pebble.FormatTableFormatV6

	// lockName is the file that locks the folder.
	lockName = "LOCK"

	// pebbleFormatMarker begins the name of the file whose name ends in the
	// version of Pebble's own format.
	pebbleFormatMarker = "marker.format-version."
)

// pebbleOf returns a store's database. No field or method of Store names Pebble's large types, because every package that can reach a
// generic type through its imports compiles that type's methods again. For Pebble's, that takes seconds in each of 40 packages.
func pebbleOf(s *Store) *pebble.DB { return s.db.(*pebble.DB) }

// batchWriter is a *pebble.Batch. See pebbleOf.
type batchWriter interface {
	Set(key, value []byte, _ *pebble.WriteOptions) error
	Merge(key, value []byte, _ *pebble.WriteOptions) error // appends to the value
	Delete(key []byte, _ *pebble.WriteOptions) error
	DeleteRange(start, end []byte, _ *pebble.WriteOptions) error
}

// lockFolder makes the folder of a view and locks it against others.
func lockFolder(cfg Config) (*pebble.Lock, error) {
	if !cfg.ReadOnly {
		if err := cfg.FS.MkdirAll(cfg.Dir, 0o755); err != nil {
			return nil, fmt.Errorf("index: make folder: %w", err)
		}
	}
	lock, err := pebble.LockDirectory(cfg.Dir, cfg.FS)
	if err != nil {
		return nil, fmt.Errorf("index: lock %s: %w", cfg.Dir, err)
	}
	return lock, nil
}

// openPebble opens the database in a folder that is locked: what goes wrong is not another process's doing. fresh says
// that the folder was empty.
func openPebble(cfg Config, d *disk) (db *pebble.DB, fresh bool, err error) {
	if fresh, err = inspect(cfg.Dir, cfg.FS); err != nil {
		return nil, false, err
	}
	var opened *pebble.DB // a caller may still read db after Pebble has failed for good
	if err := d.guard("open", func() (err error) { opened, err = pebble.Open(cfg.Dir, options(cfg, d)); return err }); err != nil {
		return nil, false, openError(cfg.Dir, err)
	}
	d.compactions.open()
	return opened, fresh, nil
}

// inspect looks at a folder before Pebble does: is it empty, and is it of our time?
func inspect(dir string, fs vfs.FS) (fresh bool, err error) {
	names, err := fs.List(dir)
	if err != nil {
		return false, fmt.Errorf("index: list %s: %w", dir, err)
	}
	fresh = true
	for _, name := range names {
		fresh = fresh && (name == lockName || strings.HasPrefix(name, sparePrefix))
		if err := checkPebbleFormat(dir, name); err != nil {
			return false, err
		}
	}
	return fresh, nil
}

// checkPebbleFormat refuses a folder that a newer Pebble wrote: that is not damage.
func checkPebbleFormat(dir, name string) error {
	suffix, ok := strings.CutPrefix(name, pebbleFormatMarker)
	if !ok {
		return nil
	}
	// marker.format-version.<iteration>.<version>
	_, version, _ := strings.Cut(suffix, ".")
	v, err := strconv.ParseUint(version, 10, 64)
	if err == nil && v > uint64(pebble.FormatNewest) {
		return fmt.Errorf("%w: %s has Pebble format %d, known up to %d", ErrVersion, dir, v, pebble.FormatNewest)
	}
	return nil
}

// options keep Pebble small: the view is a few hundred bytes an idle queue and two
// bytes a message, written in one batch every few seconds.
func options(cfg Config, d *disk) *pebble.Options {
	log := &pebbleLog{log: cfg.Logger, disk: d}
	compactions := newCompactions(cfg.Logger, d)
	d.compactions = compactions
	opts := &pebble.Options{
		FS:                 d,
		ReadOnly:           cfg.ReadOnly,
		CacheSize:          defaultCacheBytes,
		FormatMajorVersion: pebbleFormat,
		MaxOpenFiles:       256,
		MemTableSize:       d.reserve.memory,
		// A checkpoint must not wait for compactions: one may fail for as long as the disk does.
		L0StopWritesThreshold: 1 << 20,
		Logger:                log,
		EventListener: &pebble.EventListener{
			BackgroundError: func(err error) {
				if !compactions.reported(err) {
					log.backgroundError(err)
				}
			},
			CompactionEnd: compactions.ended,
			// The default ends the process; the read that found it tells its caller.
			DataCorruption: func(info pebble.DataCorruptionInfo) {
				d.noteDamage(info.Path, info.Details)
				log.Errorf("found damage in %s", info.Path)
			},
		},
	}
	if cfg.Forgets {
		opts.Cleaner = noReuse{}
	}
	if cfg.CacheBytes > 0 {
		opts.CacheSize = cfg.CacheBytes
	}
	// Blocks keep their default size. Larger ones would compress the entries of broadcasts better, but Pebble's search for a flipped bit
	// in a damaged block is quadratic: it takes seconds for 64 KiB, while the state lock is held.
	// A page is read once as a rule: reads must not set off compactions.
	opts.Experimental.ReadSamplingMultiplier = -1
	opts.Experimental.CompactionScheduler = compactions
	return opts
}

// pebbleLog hands Pebble's messages on. Its information is for those who debug.
type pebbleLog struct {
	log    *slog.Logger
	disk   *disk
	errors atomic.Uint64
}

func (l *pebbleLog) Infof(format string, args ...any) {
	if l.log.Enabled(context.Background(), slog.LevelDebug) {
		l.log.Debug("index: pebble: " + fmt.Sprintf(format, args...))
	}
}

func (l *pebbleLog) Errorf(format string, args ...any) {
	if l.mayTell() {
		l.log.Error("index: pebble: " + fmt.Sprintf(format, args...))
	}
}

// backgroundError is called for each failed flush, which Pebble repeats at once.
func (l *pebbleLog) backgroundError(err error) {
	if l.mayTell() {
		l.log.Warn("index: pebble background work", "error", plain(err))
	}
}

// mayTell limits log lines, since Pebble repeats failed work: only the first error, the second, the fourth and so on are
// logged. Errors of a detached disk are not logged, for Commit returns them.
func (l *pebbleLog) mayTell() bool {
	return l.disk.failure() == nil && bits.OnesCount64(l.errors.Add(1)) == 1
}

// Fatalf must not return, for Pebble's state is undefined from here on. Nor may it unwind the stack: deferred functions
// would unlock some locks twice. So the goroutine blocks for ever, and its caller learns of the failure from the disk.
func (l *pebbleLog) Fatalf(format string, args ...any) {
	l.Errorf(format, args...)
	fatal := &fatalError{text: fmt.Sprintf(format, args...)}
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			fatal.causes = append(fatal.causes, err)
		}
	}
	l.disk.halt(fatal)
	select {}
}

// fatalError is what Fatalf was told.
type fatalError struct {
	text   string
	causes []error
}

func (e *fatalError) Error() string   { return "pebble cannot go on: " + e.text }
func (e *fatalError) Unwrap() []error { return e.causes }

// guard calls into Pebble. It returns panics, which Pebble raises for damaged files, and fatal errors as errors. Then
// the goroutine of the call is abandoned.
func (d *disk) guard(what string, fn func() error) error {
	done := make(chan error, 1)
	go func() {
		defer func() {
			switch r := recover().(type) {
			case nil:
			case error:
				done <- fmt.Errorf("index: %s: %w", what, r)
			default:
				done <- fmt.Errorf("index: %s: pebble panicked: %v", what, r)
			}
		}()
		done <- fn()
	}()
	select {
	case err := <-done:
		return err
	case <-d.halted:
		return fmt.Errorf("index: %s: %w", what, d.failure())
	}
}
