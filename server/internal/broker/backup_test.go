package broker_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// A broker can open a backup, and finds all messages confirmed before it, whatever the state of checkpoints and queues.
func TestABackupIsADataFolder(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	c.SendConfirmed("q", "one", "two", "three")
	to := filepath.Join(t.TempDir(), "backup")
	done, err := f.Broker.Backup(t.Context(), to)
	if err != nil || done.Last == 0 || done.First != 1 || done.Time.IsZero() {
		t.Fatalf("%+v: %v", done, err)
	}
	c.SendConfirmed("q", "four")
	if _, err := f.Broker.Backup(t.Context(), to); !errors.Is(err, store.ErrNoBackup) {
		t.Errorf("into one that is there: %v", err)
	}

	f.Stop()
	f.Config.Data = to
	f.Start()
	coretest.Want(t, "messages of the backup", f.Client().Ready("q"), 3)
}

func TestABackupThatFailsLeavesNothing(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	f.Client().Durable("q")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	to := filepath.Join(t.TempDir(), "backup")
	if _, err := f.Broker.Backup(ended, to); !errors.Is(err, context.Canceled) || errors.Is(err, store.ErrNoBackup) {
		t.Errorf("interrupted: %v", err)
	}
	if _, err := os.Stat(to); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("left: %v", err)
	}
	if err := os.Mkdir(to, 0o750); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Broker.Backup(ended, to); err == nil {
		t.Error("not interrupted")
	}
	if entries, err := os.ReadDir(to); err != nil || len(entries) > 0 {
		t.Errorf("left %v: %v", entries, err)
	}
	if _, err := f.Broker.Backup(t.Context(), "relative"); !errors.Is(err, store.ErrNoBackup) {
		t.Errorf("a relative path: %v", err)
	}
	if _, err := f.Broker.Backup(t.Context(), to); err != nil { // nothing is held any more
		t.Error(err)
	}
}
