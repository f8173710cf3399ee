package maintain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/backupstream"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal"
)

// backupEntries are the entries that a backup's folder may have, the manifest first.
var backupEntries = []string{manifestName, manifestName + ".tmp", "log", "index", logscan.GroupsDir("")}

// writeFolder makes the backup in a folder that is empty or missing.
func (b *backup) writeFolder(ctx context.Context) (m manifest, err error) {
	to, existed, err := b.checkFolder()
	if err != nil {
		return m, err
	}
	if err := b.checkRoom(to, existed); err != nil {
		return m, err
	}
	defer func() {
		if err != nil && !errors.Is(err, control.ErrRefused) { // after a refusal, the files may be those of another backup
			err = errors.Join(err, removeBackup(to, existed))
		}
	}()
	done, files, err := b.fill(ctx, to, existed)
	if err != nil {
		return m, err
	}
	if m, err = b.describe(done, files); err != nil {
		return m, err
	}
	if err := b.checkDirectory(&m, to); err != nil {
		return m, err
	}
	return m, m.write(to)
}

// checkFolder returns the real path of the destination, which must be empty and outside the data folder.
func (b *backup) checkFolder() (to string, existed bool, err error) {
	if to, err = filepath.Abs(b.to); err != nil {
		return "", false, err
	}
	if real, err := filepath.EvalSymlinks(to); err == nil {
		to, existed = real, true
	} else if parent, err := filepath.EvalSymlinks(filepath.Dir(to)); err == nil {
		to = filepath.Join(parent, filepath.Base(to))
	}
	entries, err := os.ReadDir(to)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", false, err
	}
	for _, entry := range entries {
		if !groupdir.IsSystemEntry(entry.Name()) {
			return "", false, fmt.Errorf("%s is not empty: it contains %s%s", b.to, entry.Name(), b.hint(to))
		}
	}
	if !b.isRemote() && groupdir.Contains(b.data, to) {
		return "", false, fmt.Errorf("%s is inside the data folder %s", to, b.data)
	}
	return to, existed, nil
}

// checkRoom refuses a backup that would fill the data folder's own disk, where a broker would give up its history and stop publishers.
func (b *backup) checkRoom(to string, existed bool) error {
	if !existed {
		to = filepath.Dir(to)
	}
	var log, dest unix.Stat_t
	free, err := wal.Free(to)
	if b.isRemote() || errors.Join(err, unix.Stat(logscan.LogDir(b.data), &log), unix.Stat(to, &dest)) != nil || log.Dev != dest.Dev {
		return nil // the copy reports errors
	}
	if size := backupSize(b.data); size > int64(free)/10*9 {
		return fmt.Errorf("%s is on the data folder's disk, which has %s free, too little for a backup of about %s; choose another disk",
			b.to, units.RoundSize(int64(free)), units.RoundSize(size))
	}
	return nil
}

// backupSize estimates the size of a data folder's backup. It leaves out what it cannot read.
func backupSize(data string) (size int64) {
	groups, _ := groupdir.List(data)
	for _, n := range groups {
		dir := groupdir.Path(data, n)
		var index manifest
		index.Files, _ = listFiles(filepath.Join(dir, "index"))
		size += index.bytes()
		if log, err := wal.OpenReader(logscan.LogDir(dir)); err == nil {
			for _, file := range log.Files() {
				if file.Sealed {
					size += file.Size
				} else {
					size += file.End
				}
			}
			log.Close()
		}
	}
	return size
}

// fill puts all files but the manifest into the folder. If a local broker's stream fails, that broker is asked to write them itself. That
// also works with a full data disk, and with a group whose node fails halfway.
func (b *backup) fill(ctx context.Context, to string, existed bool) (done backupstream.Summary, files []backupFile, err error) {
	var failure error
	if b.running() {
		done, files, failure = b.receive(ctx, to, existed)
		if b.isRemote() && errors.Is(failure, backupstream.ErrBroken) && removeBackup(to, existed) == nil {
			display.Warn(b.command, "trying once more: %v", failure) // if a peer was lost, the broker now asks another
			return b.receive(ctx, to, existed)
		}
		if b.socket == nil || !errors.Is(failure, errNoStream) && !errors.Is(failure, backupstream.ErrBroken) {
			return done, files, failure
		}
		if err := removeBackup(to, existed); err != nil || b.isHidden(ctx, filepath.Dir(to)) {
			return done, nil, errors.Join(failure, err)
		}
	}
	if done, err = b.copy(ctx, to); err != nil {
		return done, nil, errors.Join(failure, err)
	}
	var m manifest
	if m.Files, err = listFiles(to); err != nil {
		return done, nil, err
	}
	progress := terminal.NewProgress(b.command.ErrOrStderr(), "backup", m.bytes(), terminal.Bytes)
	defer progress.Close()
	return done, m.Files, unshare(ctx, to, m.Files, progress)
}

// unshare replaces the files of a snapshot that may share blocks with the data folder by copies, and fills in all checksums.
func unshare(ctx context.Context, dir string, files []backupFile, progress *terminal.Progress) error {
	root, err := os.OpenRoot(dir) // the folder may belong to the broker's user
	if err != nil {
		return err
	}
	defer root.Close()
	var folders []string
	for i, f := range files {
		if files[i], err = unshareFile(ctx, root, f.Name, progress); err != nil {
			return err
		}
		if folder := filepath.Join(dir, filepath.Dir(f.Name)); !slices.Contains(folders, folder) {
			folders = append(folders, folder)
		}
	}
	return groupdir.Sync(folders...)
}

func unshareFile(ctx context.Context, root *os.Root, name string, progress *terminal.Progress) (f backupFile, err error) {
	from, err := root.Open(name)
	if err != nil {
		return f, err
	}
	defer from.Close()
	// The log links a file or writes its bytes. Pebble may also make a reflink, which no link count shows.
	if filepath.Base(filepath.Dir(name)) == "log" && !wal.IsShared(filepath.Join(root.Name(), name)) {
		return checksum(ctx, name, from, progress)
	}
	to, err := root.OpenFile(name+".tmp", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return f, err
	}
	f, err = checksum(ctx, name, io.TeeReader(from, to), progress) // io.Copy between files may make a reflink
	if err := errors.Join(err, to.Sync(), to.Close()); err != nil {
		return f, err
	}
	return f, root.Rename(name+".tmp", name)
}

// receive writes and syncs the files that the broker streams.
func (b *backup) receive(ctx context.Context, to string, existed bool) (done backupstream.Summary, files []backupFile, err error) {
	if !existed {
		err = os.Mkdir(to, 0o700)
	}
	if err == nil {
		err = os.Mkdir(logscan.LogDir(to), 0o700) // only one of two commands with the same destination succeeds
	}
	if err != nil {
		return done, nil, control.Refused(err)
	}
	folders := []string{to}
	done, files, err = b.stream(ctx, func(f backupstream.File) error {
		path := filepath.Join(to, f.Name)
		for dir := filepath.Dir(path); !slices.Contains(folders, dir); dir = filepath.Dir(dir) {
			folders = append(folders, dir)
		}
		return save(f, path)
	})
	if err != nil {
		return done, nil, err
	}
	for _, n := range done.Fetched {
		report, err := wal.VerifyWatched(logscan.LogDir(groupdir.Path(to, n)), func(int64) error { return ctx.Err() })
		if err == nil && len(report.Faults) > 0 {
			err = fmt.Errorf("%w: the copy of group %d is damaged: %w", backupstream.ErrBroken, n, report.Faults[0])
		}
		if err != nil {
			return done, nil, err
		}
	}
	if err := groupdir.Sync(filepath.Dir(to)); err != nil && !existed && !errors.Is(err, fs.ErrPermission) {
		return done, nil, err
	}
	return done, files, groupdir.Sync(folders...)
}

// save writes and syncs one file.
func save(f backupstream.File, path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, f)
	return errors.Join(err, file.Sync(), file.Close())
}

// hint suggests what to do about a folder that is not empty.
func (b *backup) hint(to string) string {
	if _, err := readManifest(to); err != nil {
		return ""
	}
	return "; use --force to replace that backup"
}

// replace makes the new backup beside the old one, and renames it when it is complete. It replaces nothing but a backup.
func (b *backup) replace(ctx context.Context) (m manifest, err error) {
	if _, err := readManifest(b.to); err != nil { // writeFolder refuses a folder that is not empty
		return b.writeFolder(ctx)
	}
	to, err := filepath.EvalSymlinks(b.to)
	if err != nil {
		return m, err
	}
	if !canRename(to) {
		return b.replaceWithin(ctx, to)
	}
	beside := fmt.Sprintf("%s.%08x.", to, rand.Uint32())
	fresh := *b
	fresh.to = beside + "new"
	if m, err = fresh.writeInPlaceOf(ctx, to); err != nil {
		return m, err
	}
	if err := os.Rename(to, beside+"old"); err != nil {
		return m, errors.Join(err, os.RemoveAll(fresh.to))
	}
	return m, errors.Join(os.Rename(fresh.to, to), os.RemoveAll(beside+"old"))
}

// writeInPlaceOf is writeFolder for a backup that is to replace another. It refuses a stale copy that lacks records of the other,
// although --partial has accepted it: a nightly job with a cold stream always has that flag.
func (b *backup) writeInPlaceOf(ctx context.Context, earlier string) (m manifest, err error) {
	if m, err = b.writeFolder(ctx); err != nil {
		return m, err
	}
	for _, n := range m.Stale {
		// This is raft's rule: the records that a deposed leader has added do not make up for those of its successor.
		ours, theirs := lastBatch(groupdir.Path(b.to, n)), lastBatch(groupdir.Path(earlier, n))
		if cmp.Or(cmp.Compare(ours.Term, theirs.Term), cmp.Compare(ours.Last, theirs.Last)) < 0 {
			return m, errors.Join(fmt.Errorf("%s was kept, because it is newer than the copy of this node, which is stopped or has no leader; "+
				"back up another node, or choose another folder", earlier), os.RemoveAll(b.to))
		}
	}
	return m, nil
}

// lastBatch describes the last readable batch of a folder's log. It is zero if there is none.
func lastBatch(data string) (last wal.Stored) {
	log, err := wal.OpenReader(logscan.LogDir(data))
	if err != nil {
		return last
	}
	defer log.Close()
	for _, file := range slices.Backward(log.Files()) {
		for entries := log.Entries(file.Base); ; {
			entry, err := entries.Next()
			if err != nil {
				break
			}
			last, _ = entry.Peek() // Next has checked it
		}
		if last.Last > 0 {
			break
		}
	}
	return last
}

// canRename reports whether a folder is no mount point and has a writable parent.
func canRename(dir string) bool {
	return !platform.IsMountPoint(dir) && unix.Access(dir+"/..", unix.W_OK) == nil
}

// replaceWithin is replace for a folder that cannot be renamed. The folder has no manifest while it has parts of both backups.
func (b *backup) replaceWithin(ctx context.Context, to string) (m manifest, err error) {
	fresh := *b
	fresh.to = filepath.Join(to, fmt.Sprintf("%08x.new", rand.Uint32()))
	if m, err = fresh.writeInPlaceOf(ctx, to); err != nil {
		return m, err
	}
	if err := removeBackup(to, true); err != nil {
		return m, fmt.Errorf("%w; the new backup is in %s", err, fresh.to)
	}
	for _, name := range slices.Backward(backupEntries) {
		if err := os.Rename(filepath.Join(fresh.to, name), filepath.Join(to, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return m, err
		}
	}
	return m, errors.Join(os.Remove(fresh.to), groupdir.Sync(to))
}

// removeBackup removes a backup, and its folder unless that existed before.
func removeBackup(to string, existed bool) error {
	if !existed {
		return os.RemoveAll(to)
	}
	var errs []error
	for _, name := range backupEntries {
		errs = append(errs, os.RemoveAll(filepath.Join(to, name)))
	}
	return errors.Join(errs...)
}
