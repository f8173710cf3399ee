package maintain

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/backupstream"
	"github.com/millrace-mq/millrace/internal/control"
)

func runBackup(t *testing.T, out io.Writer, args ...string) error {
	c := BackupCommand(Offline{})
	c.SilenceUsage = true
	c.SetArgs(args)
	c.SetOut(out)
	c.SetErr(io.Discard)
	return c.ExecuteContext(t.Context())
}

func TestABrokenStreamLeavesNoBackup(t *testing.T) {
	broker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = backupstream.NewWriter(w).Add(backupstream.File{Reader: strings.NewReader("x"), Name: "log/1.seg", Size: 1})
	}))
	defer broker.Close()
	dir := t.TempDir()
	for _, to := range []string{"-", dir, filepath.Join(dir, "new")} {
		var out bytes.Buffer
		err := runBackup(t, &out, to, "--url", broker.URL)
		if left, _ := os.ReadDir(dir); !errors.Is(err, backupstream.ErrBroken) || len(left) > 0 || strings.Contains(out.String(), manifestName) {
			t.Errorf("%s: the error %v left %v", to, err, left)
		}
	}
}

func TestARemoteBackupSurvivesOneBrokenStream(t *testing.T) {
	var asked atomic.Bool
	broker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		stream := backupstream.NewWriter(w)
		_ = stream.Add(backupstream.File{Reader: strings.NewReader("x"), Name: "log/1.seg", Size: 1})
		if asked.Swap(true) {
			_ = stream.Finish(backupstream.Summary{})
		}
	}))
	defer broker.Close()
	dir := t.TempDir()
	err := runBackup(t, io.Discard, dir, "--url", broker.URL)
	if m, _ := readManifest(dir); err != nil || len(m.Files) != 1 {
		t.Errorf("the backup has %v after the error %v", m.Files, err)
	}
}

// olderBroker cannot stream. It sees all paths below root.
type olderBroker struct{ root string }

func (b olderBroker) Backup(_ context.Context, to string) (control.Backup, error) {
	if err := os.Mkdir(b.root+to, 0o750); err != nil {
		return control.Backup{}, control.Refused(err)
	}
	return control.Backup{}, createFiles(b.root+to, "log/1.seg")
}

func TestAnOlderBrokerWritesOnlyWhereTheCommandSeesIt(t *testing.T) {
	for _, root := range []string{"", t.TempDir()} {
		data, dir := t.TempDir(), t.TempDir()
		socket, err := control.Listen(data, olderBroker{root}, slog.New(slog.DiscardHandler))
		if err := errors.Join(err, os.MkdirAll(root+dir, 0o750)); err != nil {
			t.Fatal(err)
		}
		go socket.Serve()
		err = runBackup(t, io.Discard, filepath.Join(dir, "copy"), "--data", data)
		socket.Close()
		if left, _ := os.ReadDir(root + dir); root == "" && (err != nil || len(left) != 1) || root != "" && (err == nil || len(left) > 0) {
			t.Errorf("root %q: the error %v left %v", root, err, left)
		}
	}
}

func TestABackupAndItsRestoreSayThatColdMessagesStayInTheTarget(t *testing.T) {
	for _, coldBytes := range []int64{0, 3 << 30} {
		broker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			stream := backupstream.NewWriter(w)
			_ = stream.Add(backupstream.File{Reader: strings.NewReader("x"), Name: "log/1.seg", Size: 1})
			_ = stream.Finish(backupstream.Summary{Backup: control.Backup{ColdBytes: coldBytes}})
		}))
		defer broker.Close()
		warns := func(c *cobra.Command, args ...string) {
			var warnings bytes.Buffer
			c.SetArgs(args)
			c.SetOut(io.Discard)
			c.SetErr(&warnings)
			if err := c.ExecuteContext(t.Context()); err != nil {
				t.Fatal(err)
			}
			for _, text := range []string{"stay in the target", "--backup-to", "--cold-from", "--backup-key-file", "another line"} {
				if strings.Contains(warnings.String(), text) != (coldBytes > 0) {
					t.Errorf("%s with %d cold bytes, looking for %q: %s", c.Name(), coldBytes, text, &warnings)
				}
			}
		}
		dir := t.TempDir()
		warns(BackupCommand(Offline{}), dir, "--url", broker.URL)
		warns(RestoreCommand(Offline{}), dir, "--data", t.TempDir(), "--dry-run")
	}
}
