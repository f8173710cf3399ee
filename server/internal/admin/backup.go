package admin

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/backupstream"
)

// Backup writes a backup of all groups, in the format of package backupstream. Its errors can be shown to an administrator.
type Backup func(ctx context.Context, to io.Writer) error

const (
	// mostBackups is how many backups are sent at a time; others wait. Each keeps a copy of the newest segment on the disk.
	mostBackups = 4
	// backupStall is how long a client may read nothing. Its backup keeps deleted log files on the disk meanwhile.
	backupStall = time.Minute
)

// IsBackup reports whether a request asks for a backup. In a cluster, the [NodeAPI] answers it in any role.
func IsBackup(r *http.Request) bool { return "/"+strings.Trim(r.URL.Path, "/") == backupstream.Path }

// backupAnswer is a response that streams a backup. Like the log routes, it needs the administrator tag and no permission in any virtual
// host, because an administrator can grant those.
type backupAnswer struct{}

func sendBackup(r *request) (any, error) {
	if r.api.Backup == nil {
		return nil, notFound
	}
	return backupAnswer{}, nil
}

// write implements list.
func (backupAnswer) write(w http.ResponseWriter, r *request) (err error) {
	ctx, out, end := r.streamLines(w)
	defer end()
	select {
	case r.api.backups <- struct{}{}:
		defer func() { <-r.api.backups }()
		r.api.Logger.Info("sending a backup", "user", r.user.Name, "peer", r.client.Peer)
		w.Header().Set("Content-Type", "application/x-tar")
		err = r.api.Backup(ctx, backupWriter{ctx, w, out.control})
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		r.api.Logger.Warn("backup not sent", "user", r.user.Name, "error", err)
		return &failure{http.StatusServiceUnavailable, "backup_failed", err.Error()}
	}
	return nil
}

// backupWriter limits the time of each write instead of the whole response. A blocked write ends with ctx.
type backupWriter struct {
	ctx     context.Context
	to      io.Writer
	control *http.ResponseController
}

func (w backupWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	_ = w.control.SetWriteDeadline(time.Now().Add(backupStall)) // a test's recorder has none
	interrupted := make(chan struct{})
	stop := context.AfterFunc(w.ctx, func() {
		_ = w.control.SetWriteDeadline(time.Now())
		close(interrupted)
	})
	n, err := w.to.Write(p)
	if !stop() {
		<-interrupted // the controller must not be used after the request
	}
	_ = w.control.SetWriteDeadline(time.Time{}) // HTTP/2 would apply it while the next group is prepared
	return n, err
}
