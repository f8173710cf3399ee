package maintain

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/millrace-mq/millrace/internal/backupstream"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// errNoStream matches the error of a source that has sent nothing. A local one may still be able to copy its folder.
var errNoStream = errors.New("the broker cannot send a backup")

// connect finds the broker. Neither MILLRACE_URL nor a saved context selects one: without --url, a backup is always of the data folder.
func (b *backup) connect(address string) (err error) {
	if b.command.Flags().Changed("url") {
		b.remote, err = url.Parse(address)
		if err != nil || b.remote.Host == "" || b.remote.Scheme != "http" && b.remote.Scheme != "https" {
			return command.Usagef("invalid broker URL; expected http://user:password@host:port, or https:// for TLS")
		}
		if env, err := url.Parse(os.Getenv("MILLRACE_URL")); err == nil && env.Scheme == b.remote.Scheme && env.Host == b.remote.Host {
			b.remote.User = cmp.Or(b.remote.User, env.User)
		}
		b.remote.User = cmp.Or(b.remote.User, url.UserPassword("guest", "guest"))
		return nil
	}
	if b.data, err = logscan.FindFolder(b.command); err != nil {
		return err
	}
	if _, err := os.Stat(b.data); err != nil {
		return err
	}
	if b.socket, err = control.Dial(b.data); errors.Is(err, control.ErrNoBroker) {
		return nil
	}
	return err
}

// running reports whether the source is a running broker.
func (b *backup) running() bool { return b.remote != nil || b.socket != nil }

// stream passes the files of a running broker to take.
func (b *backup) stream(ctx context.Context, take func(backupstream.File) error) (done backupstream.Summary, files []backupFile, err error) {
	var client http.Client
	base := b.remote
	if base == nil {
		base, client.Transport = &url.URL{Scheme: "http", Host: "millrace"}, b.socket.Transport()
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, base.JoinPath(backupstream.Path).String(), nil)
	var response *http.Response
	if err == nil {
		response, err = client.Do(request)
	}
	if err != nil {
		return done, nil, fmt.Errorf("ask the broker for a backup: %w", remote.RequestFailed(err))
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return done, nil, refusalOf(response, base.User.Username())
	}
	progress := terminal.NewProgress(b.command.ErrOrStderr(), "backup", -1, terminal.Bytes)
	defer progress.Close()
	done, err = backupstream.Read(response.Body, listing(ctx, &files, progress, take))
	if errors.Is(err, backupstream.ErrBroken) {
		err = cmp.Or(ctx.Err(), fmt.Errorf("%w; see the broker's log", err))
	}
	return done, files, err
}

func refusalOf(response *http.Response, user string) error {
	answer := struct{ Reason string }{response.Status}
	_ = json.NewDecoder(io.LimitReader(response.Body, 64<<10)).Decode(&answer) // a proxy's answer may not be JSON
	switch response.StatusCode {
	case http.StatusUnauthorized:
		return remote.AccessRefused(user, answer.Reason)
	case http.StatusNotFound:
		answer.Reason = "its version is too old, or the URL is not that of its management API"
	}
	return fmt.Errorf("%w: %s", errNoStream, answer.Reason)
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
	return err != nil && strings.HasSuffix(err.Error(), syscall.ENOENT.Error())
}
