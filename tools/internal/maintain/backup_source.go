package maintain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/millrace-mq/millrace/internal/backupstream"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// errNoStream matches the error of a source that has sent nothing. A local one may still be able to copy its folder.
var errNoStream = errors.New("the broker cannot send a backup")

// connect finds the broker, or the folder of a stopped one.
func (b *backup) connect() (err error) {
	c := b.command
	chosen, err := choice.Broker(c.Flags())
	if err != nil {
		return err
	}
	if chosen.Remote {
		b.source, err = chosen.Connect()
		return err
	}
	if chosen, err = logscan.FindFolder(c); err != nil {
		return err
	}
	b.data = chosen.Address
	if _, err := os.Stat(b.data); err != nil {
		return err
	}
	if b.socket, err = control.Dial(b.data); err == nil {
		b.source = remote.AtSocket(b.data, b.socket)
	} else if errors.Is(err, control.ErrNoBroker) {
		return nil
	}
	return err
}

// running reports whether the source is a running broker.
func (b *backup) running() bool { return b.source != nil }

// isRemote reports whether the source is reached by its URL.
func (b *backup) isRemote() bool { return b.running() && b.socket == nil }

// stream passes the files of a running broker to take.
func (b *backup) stream(ctx context.Context, take func(backupstream.File) error) (done backupstream.Summary, files []backupFile, err error) {
	body, err := b.source.Stream(ctx, http.MethodPost, backupstream.Path, nil)
	switch refusal, refused := errors.AsType[*remote.Refusal](err); {
	case err == nil:
	case !refused:
		return done, nil, fmt.Errorf("ask the broker for a backup: %w", err)
	case refusal.Status == http.StatusUnauthorized:
		return done, nil, err
	case refusal.Status == http.StatusNotFound:
		return done, nil, fmt.Errorf("%w: its version is too old, or the URL is not that of its management API", errNoStream)
	default:
		return done, nil, fmt.Errorf("%w: %w", errNoStream, err)
	}
	defer body.Close()
	progress := terminal.NewProgress(b.command.ErrOrStderr(), "backup", -1, terminal.Bytes)
	defer progress.Close()
	done, err = backupstream.Read(body, listing(ctx, &files, progress, take))
	if errors.Is(err, backupstream.ErrBroken) {
		err = cmp.Or(ctx.Err(), fmt.Errorf("%w; see the broker's log", err))
	}
	return done, files, err
}

// copy has the local broker write the backup itself, or copies the data folder if there is none.
func (b *backup) copy(ctx context.Context, to string) (done backupstream.Summary, err error) {
	if done.Data, err = filepath.Abs(b.data); err != nil {
		return done, err
	}
	if b.socket != nil {
		done.Backup, err = b.socket.Backup(ctx, to)
	} else {
		done.Backup, err = b.offline.Backup(ctx, b.data, to, warningLogger(b.command))
	}
	return done, err
}

// isHidden reports whether the local broker sees another folder at a path, such as a private /tmp. It asks for a backup below a new
// regular file. That always fails, and the error tells whether the broker has found the file.
func (b *backup) isHidden(ctx context.Context, dir string) bool {
	probe, err := os.CreateTemp(dir, ".millrace-")
	if err != nil {
		return false // a temporary folder would be writable
	}
	probe.Close()
	defer os.Remove(probe.Name())
	_, err = b.socket.Backup(ctx, filepath.Join(probe.Name(), "probe"))
	return brokerMissesPath(err)
}

// brokerMissesPath recognizes ENOENT in a broker's answer. The control socket sends only an error's text.
func brokerMissesPath(err error) bool {
	return err != nil && strings.HasSuffix(err.Error(), syscall.ENOENT.Error())
}
