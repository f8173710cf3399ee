package maintain

import (
	"bytes"
	"context"
	"errors"
	"fmt"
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
		warns(BackupCommand(Offline{}), dir, "--url", broker.URL, "--partial")
		warns(RestoreCommand(Offline{}), dir, "--data", t.TempDir(), "--dry-run", "--partial")
	}
}

func TestAPartialBackupFailsUnlessItIsAccepted(t *testing.T) {
	for missing, summary := range map[string]control.Backup{
		"may lack messages confirmed after":             {Leaderless: "0"},
		"may lack recent confirmed messages of group 0": {Leaderless: "0", Groups: 1},
		"group 1":                  {Groups: 2},
		"of older stream messages": {ColdBytes: 1 << 20},
	} {
		broker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			stream := backupstream.NewWriter(w)
			_ = stream.Add(backupstream.File{Reader: strings.NewReader("x"), Name: "log/1.seg", Size: 1})
			_ = stream.Finish(backupstream.Summary{Backup: summary})
		}))
		defer broker.Close()
		run := func(newCommand func(Offline) *cobra.Command, args ...string) (stdout string, err error) {
			var out bytes.Buffer
			c := newCommand(Offline{})
			c.SilenceUsage = true
			c.SetArgs(args)
			c.SetOut(&out)
			c.SetErr(io.Discard)
			err = c.ExecuteContext(t.Context())
			return out.String(), err
		}
		dir := t.TempDir()
		folder, archive, data := filepath.Join(dir, "folder"), filepath.Join(dir, "tar"), filepath.Join(dir, "data")
		wantRefusal := func(newCommand func(Offline) *cobra.Command, leavesOut string, args ...string) {
			t.Helper()
			out, err := run(newCommand, args...)
			if said := fmt.Sprint(out, err); err == nil || !strings.Contains(said, missing) || !strings.Contains(said, "--partial") ||
				strings.Contains(out, manifestName) || strings.Contains(out, "0 faults") {
				t.Errorf("%q: got %.200q and the error %v, want %q", args, out, err, missing)
			}
			if _, err := os.Stat(leavesOut); err == nil {
				t.Errorf("%q has left %s", args, leavesOut)
			}
		}
		wantRefusal(BackupCommand, folder, folder, "--url", broker.URL)
		wantRefusal(BackupCommand, folder, "-", "--url", broker.URL)

		tar, err := run(BackupCommand, "-", "--url", broker.URL, "--partial")
		if err := errors.Join(err, os.WriteFile(archive, []byte(tar), 0o600), runBackup(t, io.Discard, folder, "--url", broker.URL, "--partial")); err != nil {
			t.Fatal(err)
		}
		for _, from := range []string{folder, archive} {
			for _, flag := range []string{"--force", "--if-needed", "--dry-run", "--verify"} {
				wantRefusal(RestoreCommand, data, from, "--data", data, flag)
			}
		}
		if out, err := run(RestoreCommand, archive, "--verify", "--partial"); err != nil || !strings.Contains(out, "0 faults") {
			t.Errorf("--verify --partial: got %q and the error %v", out, err)
		}
	}
}
