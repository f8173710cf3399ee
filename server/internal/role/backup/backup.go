package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// ErrNoReplica reports that a node has no data of a group.
var ErrNoReplica = errors.New("the node has no replica of the group")

// Folder backs up a data folder that no broker has open.
func Folder(ctx context.Context, data, to, version string, logger *slog.Logger) (control.Backup, error) {
	copyGroup := func(group int, to string) (store.Backup, error) {
		done, err := store.BackupFolder(ctx, groupdir.Path(data, group), to, logger)
		if groupdir.IsMember(data) { // the other nodes may have gone on
			done = done.AsStale()
		}
		return done, err
	}
	if groups, err := groupdir.List(data); err != nil {
		return control.Backup{}, control.Refused(err)
	} else if len(groups) > 1 {
		return Groups(ctx, data, to, version, groups, copyGroup)
	}
	done, err := copyGroup(0, to)
	return Result(done, version, err)
}

// Result converts the result of one group's backup for the control socket.
func Result(b store.Backup, version string, err error) (control.Backup, error) {
	if err != nil {
		return control.Backup{}, MarkRefused(err)
	}
	done := control.Backup{Version: version, First: uint64(b.First), Last: uint64(b.Last), Mark: uint64(b.Mark), Time: b.Time, ColdBytes: b.ColdBytes}
	if b.Stale {
		done.Leaderless = "0"
	}
	return done, nil
}

// MarkRefused makes the error of a copy that did not start match control.ErrRefused.
func MarkRefused(err error) error {
	if errors.Is(err, store.ErrNoBackup) {
		return control.Refused(err)
	}
	return err
}

// EachGroup copies several groups, and leaves out those above 0 for which copyGroup fails. Group 0 comes last: a restored
// group deletes the virtual hosts that the directory lacks, so the directory must not be the older copy.
func EachGroup(ctx context.Context, version string, groups []int, copyGroup func(group int) (store.Backup, error)) (done control.Backup, err error) {
	oldest := time.Now()
	var problems, stale []string
	var b store.Backup
	var coldBytes int64
	for _, group := range append(slices.Clone(groups[1:]), 0) {
		if b, err = copyGroup(group); err == nil {
			coldBytes += b.ColdBytes
		}
		switch {
		case err != nil && group == 0:
			return done, fmt.Errorf("group 0: %w", err)
		case ctx.Err() != nil:
			return done, ctx.Err()
		case err != nil:
			problems = append(problems, fmt.Sprintf("group %d: %v", group, err))
		case b.Stale:
			if stale = append(stale, strconv.Itoa(group)); b.Time.Before(oldest) {
				oldest = b.Time
			}
		}
	}
	done, err = Result(b, version, nil)
	done.Time, done.Groups, done.ColdBytes = oldest, slices.Max(groups)+1, coldBytes
	done.Problems, done.Leaderless = strings.Join(problems, "; "), strings.Join(stale, ", ")
	return done, err
}

// Groups is [EachGroup] for a backup in a folder.
func Groups(
	ctx context.Context, data, to, version string, groups []int, copyGroup func(group int, to string) (store.Backup, error),
) (done control.Backup, err error) {
	remove, err := store.MakeTarget(data, to)
	if err != nil {
		return done, control.Refused(err)
	}
	parent := filepath.Dir(groupdir.Path(to, 1))
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(parent), remove())
		}
	}()
	if err := os.Mkdir(parent, 0o750); err != nil {
		return done, err
	}
	last := filepath.Join(parent, "0") // a copy needs an empty folder
	done, err = EachGroup(ctx, version, groups, func(group int) (store.Backup, error) {
		if group == 0 {
			return copyGroup(0, last)
		}
		b, err := copyGroup(group, groupdir.Path(to, group))
		if err == nil && b.Last == 0 { // the node has not got its first copy
			err = cmp.Or(os.RemoveAll(groupdir.Path(to, group)), ErrNoReplica)
		}
		return b, err
	})
	if err != nil {
		return done, err
	}
	for _, name := range []string{"index", "log"} {
		if err := os.Rename(filepath.Join(last, name), filepath.Join(to, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return done, err
		}
	}
	return done, errors.Join(os.Remove(last), groupdir.Sync(parent, to, filepath.Dir(to)))
}
