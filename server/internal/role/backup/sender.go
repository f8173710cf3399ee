package backup

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/internal/backupstream"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// Sender streams the groups of a backup, one after the other. A group that fails before its first file may be tried again from another
// source. A later failure cannot be taken back, so it ends the stream.
type Sender struct {
	data string
	out  *backupstream.Writer
	ctx  context.Context
	fail context.CancelCauseFunc
}

// Send writes the stream that groups fills. The context of groups ends when the stream fails.
func Send(ctx context.Context, to io.Writer, data string, logger *slog.Logger, groups func(context.Context, *Sender) (backupstream.Summary, error)) error {
	data, err := filepath.Abs(data)
	if err != nil {
		return err
	}
	s := &Sender{data: data, out: backupstream.NewWriter(to)}
	s.ctx, s.fail = context.WithCancelCause(ctx)
	defer s.fail(nil)
	done, err := groups(s.ctx, s)
	if err = cmp.Or(context.Cause(s.ctx), err); err != nil {
		return err
	}
	done.Data = data
	if err := s.out.Finish(done); err != nil {
		return err
	}
	logger.Info("backup complete", "first", done.First, "last", done.Last, "duration", time.Since(done.Time))
	return nil
}

// Local sends a group of this node. It is staged as hard links, so that a slow reader does not hold the log.
func (s *Sender) Local(group int, copyTo func(ctx context.Context, to string) (store.Backup, error)) (done store.Backup, err error) {
	dir, err := groupdir.OutgoingPath(groupdir.Path(s.data, group))
	if err != nil {
		return done, err
	}
	defer os.RemoveAll(dir)
	if done, err = copyTo(s.ctx, dir); err != nil {
		return done, err
	}
	if group > 0 && done.Last == 0 { // the node has not got its first copy
		return done, ErrNoReplica
	}
	err = eachFile(dir, func(name string, size int64, file io.Reader) error {
		return s.add(group, backupstream.File{Reader: file, Name: name, Size: size})
	})
	return done, s.abort(group, err)
}

// Forward passes on a group that another node sends with [SendFiles].
func (s *Sender) Forward(group int, from io.Reader) error {
	for files := tar.NewReader(from); ; {
		head, err := files.Next()
		if err == io.EOF { // HTTP reports a stream that breaks off with another error
			return nil
		}
		if err == nil {
			err = s.add(group, backupstream.File{Reader: files, Name: head.Name, Size: head.Size})
		}
		if err != nil {
			return s.abort(group, err)
		}
	}
}

func (s *Sender) add(group int, f backupstream.File) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}
	f.Name = filepath.Join(groupdir.Path("", group), f.Name)
	return s.out.Add(f)
}

// abort ends the stream unless err is nil.
func (s *Sender) abort(group int, err error) error {
	if err != nil {
		s.fail(fmt.Errorf("group %d: %w", group, err))
	}
	return err
}
