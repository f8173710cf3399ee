package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Backup describes a finished backup.
type Backup struct {
	First, Last segment.LSN // range of the log; Last is First-1 if it is empty
	Mark        segment.LSN // the index's mark; 0 if the backup has no index, so that a start rebuilds it
	Time        time.Time   // the backup holds everything confirmed before this time
	Newest      time.Time   // when its last record was logged
	Stale       bool        // it may lack records that the cluster has confirmed since
	ColdBytes   int64       // of streams' messages that it lacks, because they have left the disks
}

// AsStale describes a replica's copy for which no leader vouches. It is only as recent as its last record.
func (b Backup) AsStale() Backup {
	if b.Stale = true; !b.Newest.IsZero() {
		b.Time = b.Newest
	}
	return b
}

// ClearOutgoing removes the backups that a crash has left in [groupdir.Outgoing], unless a process has the data folder open.
func ClearOutgoing(data string) error {
	lock, err := lockFolder(data)
	if err != nil {
		return nil // the folder is new, or Open will report the cause
	}
	return errors.Join(groupdir.RemoveOutgoing(data), lock.Close())
}

// ErrNoBackup matches the error of a backup that did not start, and so changed nothing.
var ErrNoBackup = errors.New("no backup is in progress")

// notStarted makes an error match ErrNoBackup.
type notStarted struct{ error }

func (e notStarted) Unwrap() error        { return e.error }
func (e notStarted) Is(target error) bool { return target == ErrNoBackup }

// Backups makes copies of an open data folder.
type Backups struct {
	cfg              *Config
	state            *state.State
	log              *wal.Log
	index            *IndexFolder
	checkpointNow    func() error
	findMissingFiles func()

	turn chan struct{} // capacity 1; allows one Write at a time
}

// Write copies the data folder to a folder that is empty or missing. The copy holds everything confirmed before the call. Clients are
// served meanwhile; only retirement, compaction and other backups wait. If it fails or ctx ends, the copy is removed.
//
// The order of the steps makes the copy consistent. The log is held first, so that no file that the copied index needs is removed. The
// index is copied next. Its last checkpoint covers only synced records, so the later copy of the log has them all. A start replays newer
// records, as after a crash.
func (b *Backups) Write(ctx context.Context, to string) (Backup, error) {
	ctx, cancel := chans.Until(ctx, b.cfg.Stop)
	defer cancel()
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return Backup{}, ctx.Err()
	}
	ix := b.state.Index
	if b.index.isDamaged() || b.index.isSpilled() {
		ix = nil
	}
	b.cfg.Journal.Await(journalTimeout) // so that fewer messages are redelivered from the copy
	done, err := backup(ctx, b.cfg.Data, b.log, ix, to)
	if err != nil {
		b.findMissingFiles()
	}
	done.ColdBytes = b.ColdBytes()
	if err == nil && filepath.Base(filepath.Dir(to)) != groupdir.Outgoing {
		b.cfg.Logger.Info("backup complete", "in", to, "first", uint64(done.First), "last", uint64(done.Last), "duration", time.Since(done.Time))
	}
	return done, err
}

// BackupFolder is like [Backups.Write] for a data folder that no broker has open. It leaves the folder unchanged and omits a damaged index.
func BackupFolder(ctx context.Context, data, to string, logger *slog.Logger) (done Backup, err error) {
	if _, err := os.Stat(filepath.Join(data, "log")); err != nil {
		return Backup{}, notStarted{err}
	}
	unlock, err := lockToRead(data)
	if err != nil {
		return Backup{}, notStarted{err}
	}
	defer unlock()
	log, err := wal.Open(wal.Config{Dir: filepath.Join(data, "log"), Logger: logger})
	if err != nil {
		return Backup{}, notStarted{err}
	}
	defer log.Close()
	dir := filepath.Join(data, "index")
	_, markerErr := os.Stat(index.RebuildMarker(dir))
	_, missing := os.Stat(dir)
	if markerErr == nil || errors.Is(missing, fs.ErrNotExist) {
		return backup(ctx, data, log, nil, to)
	}
	ix, err := index.Open(index.Config{Dir: dir, Logger: logger, ReadOnly: true})
	if errors.Is(err, index.ErrCorrupt) {
		logger.Warn("the index is unusable and was left out of the backup; it will be rebuilt from the log at startup", "why", err)
		return backup(ctx, data, log, nil, to)
	}
	if err != nil {
		return Backup{}, notStarted{err}
	}
	defer func() { err = errors.Join(err, ix.Close()) }()
	done, err = backup(ctx, data, log, ix, to)
	done.ColdBytes = checkpointedColdBytes(ix)
	return done, err
}

func backup(ctx context.Context, data string, log *wal.Log, ix *index.Store, to string) (done Backup, err error) {
	remove, err := MakeTarget(data, to)
	if err != nil {
		return Backup{}, notStarted{err}
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("backup to %s: %w", to, err), remove())
		}
	}()
	done.Time = time.Now()
	release := log.Hold()
	defer release()
	if ix != nil {
		if done.Mark, err = ix.CopyTo(filepath.Join(to, "index")); err != nil {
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
	done.Newest, _ = log.RecordTime(copied.Last) // zero for an empty log
	if err := restrictAccess(to); err != nil {   // hard links have the mode of the original
		return done, err
	}
	return done, syncFolders(to)
}

// MakeTarget creates the folder of a backup, or checks that it is empty. It must be outside the data folder, or in [groupdir.Outgoing]. The returned
// function removes the log and index that a backup put there.
func MakeTarget(data, to string) (remove func() error, err error) {
	if !filepath.IsAbs(to) {
		return nil, fmt.Errorf("%s is not an absolute path", to)
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(to))
	if err != nil {
		return nil, err
	}
	if groupdir.Contains(filepath.Join(data, groupdir.Outgoing), parent) || groupdir.Contains(filepath.Join(data, "log", groupdir.Outgoing), parent) {
		err = checkRoom(filepath.Join(data, "log"), parent)
	} else if groupdir.Contains(data, filepath.Join(parent, filepath.Base(to))) {
		err = fmt.Errorf("%s is inside the data folder %s", to, data)
	}
	if err != nil {
		return nil, err
	}
	if err := os.Mkdir(to, 0o750); !errors.Is(err, fs.ErrExist) {
		return func() error { return os.RemoveAll(to) }, err
	}
	entries, err := os.ReadDir(to)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if !groupdir.IsSystemEntry(entry.Name()) {
			return nil, fmt.Errorf("%s is not empty: it contains %s", to, entry.Name())
		}
	}
	return func() error {
		return errors.Join(os.RemoveAll(filepath.Join(to, "log")), os.RemoveAll(filepath.Join(to, "index")))
	}, nil
}

// checkRoom keeps a log that has its own disk, and so cannot be linked, from filling the disk of the index.
func checkRoom(log, dir string) error {
	var from, to syscall.Stat_t
	free, err := wal.Free(dir)
	if errors.Join(err, syscall.Stat(log, &from), syscall.Stat(dir, &to)) != nil || from.Dev == to.Dev {
		return nil // the copy reports errors
	}
	room := int64(free) / 10 * 9
	entries, err := os.ReadDir(log)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			room -= info.Size()
		}
	}
	if room < 0 {
		return fmt.Errorf("%s is on another file system than %s, which has no room for a copy of it", log, dir)
	}
	return err
}

// CopyIndex copies the index's last checkpoint to a new folder of this name in the data folder. The caller removes it later. Only the next
// checkpoint waits, while the hard links are made.
func (b *Backups) CopyIndex(name string) error {
	if name != filepath.Base(name) || name == "." || name == ".." {
		return notStarted{fmt.Errorf("%q is not a folder name", name)}
	}
	if b.index.isDamaged() {
		return notStarted{errors.New("the index is damaged; the next start rebuilds it")}
	}
	if b.index.isSpilled() {
		if err := b.checkpointNow(); err != nil {
			return err
		}
	}
	to := filepath.Join(b.cfg.Data, name)
	if _, err := os.Lstat(to); err == nil {
		return notStarted{fmt.Errorf("%s already exists", to)}
	}
	if _, err := b.state.Index.CopyTo(to); err != nil {
		return errors.Join(err, os.RemoveAll(to))
	}
	return nil
}
