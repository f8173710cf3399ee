package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// Backup describes a finished backup.
type Backup struct {
	First, Last segment.LSN // of the log; Last = First-1 when it is empty
	Mark        segment.LSN // of the index; 0 = the backup has no index, and a start builds it from the log
	Time        time.Time   // the backup has everything that was confirmed before
}

// ErrNoBackup marks the error of a backup that was not begun: nothing was made or changed.
var ErrNoBackup = errors.New("no backup was begun")

// notBegun makes an error match ErrNoBackup.
type notBegun struct{ error }

func (e notBegun) Unwrap() error        { return e.error }
func (e notBegun) Is(target error) bool { return target == ErrNoBackup }

// Backup copies the data folder as of now to a folder, which must be empty or missing. A broker started on the copy has everything that
// was confirmed before the call. Work goes on meanwhile; only retirement and compaction of the log wait. After an error, also the end
// of ctx, the copy is removed.
//
// The order makes the copy consistent. The log is held first, so that no file goes that the copied index needs. The index is copied
// before the log: everything in its last checkpoint was synced to the log then, so it is in the log's copy, which is made later.
// Newer records are replayed from there, as after a crash.
func (d *Store) Backup(ctx context.Context, to string) (Backup, error) {
	if !d.backup.TryLock() {
		return Backup{}, notBegun{errors.New("another backup is running")}
	}
	defer d.backup.Unlock()
	store := d.Index
	if d.indexDamaged.Load() {
		store = nil
	}
	ctx, cancel := contextUntil(ctx, d.cfg.Stop)
	defer cancel()
	d.cfg.Journal.Await(journalPatience) // so that fewer messages are redelivered from the copy
	done, err := backup(ctx, d.cfg.Data, d.Log, store, to)
	if err == nil {
		d.cfg.Logger.Info("backup made", "in", to, "first", uint64(done.First), "last", uint64(done.Last), "duration", time.Since(done.Time))
	}
	return done, err
}

// BackupFolder does the same for a data folder that no broker uses, and changes nothing there. A damaged index is left out.
func BackupFolder(ctx context.Context, data, to string, logger *slog.Logger) (done Backup, err error) {
	if _, err := os.Stat(filepath.Join(data, "log")); err != nil {
		return Backup{}, notBegun{err}
	}
	lock, err := lockFolder(data)
	if err != nil {
		return Backup{}, notBegun{err}
	}
	defer lock.Close()
	log, err := wal.Open(wal.Config{Dir: filepath.Join(data, "log"), Logger: logger})
	if err != nil {
		return Backup{}, notBegun{err}
	}
	defer log.Close()
	dir := filepath.Join(data, "index")
	_, condemnedErr := os.Stat(index.RebuildMarker(dir))
	_, missing := os.Stat(dir)
	if condemnedErr == nil || errors.Is(missing, fs.ErrNotExist) {
		return backup(ctx, data, log, nil, to)
	}
	store, err := index.Open(index.Config{Dir: dir, Logger: logger})
	if errors.Is(err, index.ErrCorrupt) {
		logger.Warn("the index cannot be used and is left out of the backup; a start rebuilds it from the log", "why", err)
		return backup(ctx, data, log, nil, to)
	}
	if err != nil {
		return Backup{}, notBegun{err}
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	return backup(ctx, data, log, store, to)
}

func backup(ctx context.Context, data string, log *wal.Log, store *index.Store, to string) (done Backup, err error) {
	remove, err := makeEmpty(data, to)
	if err != nil {
		return Backup{}, notBegun{err}
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("backup to %s: %w", to, err), remove())
		}
	}()
	done.Time = time.Now()
	release := log.Hold()
	defer release()
	if store != nil {
		if done.Mark, err = store.CopyTo(filepath.Join(to, "index")); err != nil {
			return done, err
		}
	}
	dir := filepath.Join(to, "log")
	if err := os.Mkdir(dir, 0o750); err != nil {
		return done, err
	}
	copied, err := log.CopyTo(ctx, dir)
	if err != nil {
		return done, err
	}
	done.First, done.Last = copied.First, copied.Last
	if err := restrictAccess(to); err != nil { // hard links have the mode of the original
		return done, err
	}
	return done, syncFolders(to)
}

// makeEmpty creates a folder, or checks that it is empty. It returns a function that removes everything put into it.
func makeEmpty(data, to string) (remove func() error, err error) {
	if !filepath.IsAbs(to) {
		return nil, fmt.Errorf("%s is not an absolute path", to)
	}
	own, err := filepath.EvalSymlinks(data)
	if err == nil {
		own, err = filepath.Abs(own)
	}
	if err != nil {
		return nil, err
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(to))
	if err != nil {
		return nil, err
	}
	if within := filepath.Join(parent, filepath.Base(to)); within == own || strings.HasPrefix(within, own+string(filepath.Separator)) {
		return nil, fmt.Errorf("%s lies in the data folder %s", to, data)
	}
	err = os.Mkdir(to, 0o750)
	if err == nil {
		return func() error { return os.RemoveAll(to) }, nil
	}
	if !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	entries, err := os.ReadDir(to)
	if err != nil {
		return nil, err
	}
	if len(entries) > 0 {
		return nil, fmt.Errorf("%s is not empty: it has %s", to, entries[0].Name())
	}
	return func() error {
		return errors.Join(os.RemoveAll(filepath.Join(to, "log")), os.RemoveAll(filepath.Join(to, "index")))
	}, nil
}

// CopyIndex copies the index as of its last checkpoint to a new folder with this name in the data folder. The caller removes it later.
// Only the next checkpoint waits, while hard links are made.
func (d *Store) CopyIndex(name string) error {
	if name != filepath.Base(name) || name == "." || name == ".." {
		return notBegun{fmt.Errorf("%q is not a folder name", name)}
	}
	if d.indexDamaged.Load() {
		return notBegun{errors.New("the index is damaged; the next start rebuilds it")}
	}
	to := filepath.Join(d.cfg.Data, name)
	if _, err := os.Lstat(to); err == nil {
		return notBegun{fmt.Errorf("%s already exists", to)}
	}
	if _, err := d.Index.CopyTo(to); err != nil {
		return errors.Join(err, os.RemoveAll(to))
	}
	return nil
}
