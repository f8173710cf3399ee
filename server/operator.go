package server

import (
	"context"
	"errors"
	"log/slog"
	"net/http"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// operator answers the requests to the control socket.
type operator struct {
	folder       folder
	version      string
	http.Handler // of the management API, for the folder's owner
}

// folder is an open data folder: that of a broker, or of a cluster's node in any role.
type folder interface {
	Backup(ctx context.Context, to string) (store.Backup, error)
	CopyIndex(name string) error
}

// Backup implements control.Operator.
func (o operator) Backup(ctx context.Context, to string) (control.Backup, error) {
	done, err := o.folder.Backup(ctx, to)
	return told(done, o.version, err)
}

// CopyIndex implements control.IndexCopier.
func (o operator) CopyIndex(name string) error {
	err := o.folder.CopyIndex(name)
	if errors.Is(err, store.ErrNoBackup) {
		err = control.Refused(err)
	}
	return err
}

// BackupFolder makes a folder, given by its absolute path, which must be empty or missing, a copy of a data folder that
// no broker runs on; what is there stays as it is. Errors are those of control.Operator.
func BackupFolder(ctx context.Context, data, to, version string, logger *slog.Logger) (control.Backup, error) {
	if groups, err := groupdir.List(data); err != nil {
		return control.Backup{}, control.Refused(err)
	} else if len(groups) > 1 {
		return backupGroups(ctx, data, to, version, groups, func(group int, to string) (store.Backup, error) {
			return store.BackupFolder(ctx, groupdir.Path(data, group), to, logger)
		})
	}
	done, err := store.BackupFolder(ctx, data, to, logger)
	return told(done, version, err)
}

func told(b store.Backup, version string, err error) (control.Backup, error) {
	if errors.Is(err, store.ErrNoBackup) {
		err = control.Refused(err)
	}
	if err != nil {
		return control.Backup{}, err
	}
	return control.Backup{
		Version: version, First: uint64(b.First), Last: uint64(b.Last), Mark: uint64(b.Mark), Time: b.Time,
	}, nil
}
