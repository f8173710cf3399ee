package e2e_test

import (
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
)

// startWithBacklog starts a broker whose queue q has 16 messages in each MiB of the log.
func startWithBacklog(t *testing.T, dir string, mebibytes int) (*brokertest.Broker, *brokertest.Client) {
	b := brokertest.Start(t, dir, "--segment-size", "1MiB", "--checkpoint-every", "100ms", "--http", "127.0.0.1:0")
	c := b.Connect(t)
	c.ConfirmMode()
	c.Declare("q", brokertest.QueueSpec{Durable: true})
	for body := make([]byte, 64<<10); mebibytes > 0; mebibytes-- {
		for range 16 {
			rand.Read(body) // so that nothing is compressed
			c.SendConfirmed("", "q", amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
		}
	}
	return b, c
}

// overwriteFiles damages every file below a folder in place.
func overwriteFiles(t *testing.T, dir string) {
	check(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		return os.WriteFile(path, []byte("damaged"), 0o600)
	}))
}

func TestDamageToADataFolderDoesNotReachItsBackups(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b, _ := startWithBacklog(t, t.TempDir(), 3)
	running, stopped := filepath.Join(t.TempDir(), "running"), filepath.Join(t.TempDir(), "stopped")
	run(t, "backup", running, "--data", b.Dir)
	b.Stop()
	run(t, "backup", stopped, "--data", b.Dir)
	overwriteFiles(t, b.Dir)
	for _, backup := range []string{running, stopped} {
		data := filepath.Join(t.TempDir(), "data")
		run(t, "restore", backup, "--data", data)
		restored := brokertest.Start(t, data)
		restored.Connect(t).WantReady("q", 3*16)
		restored.Kill()
		overwriteFiles(t, data)
		wantSums(t, backup)
	}
}

// A reflink takes no space, so the free space shows it.
func TestABackupOnTheDataDiskTakesItsFullSizeOrIsRefused(t *testing.T) {
	const mebibytes = 40
	brokertest.NeedsProcess(t)
	smalldisk.Each(t, func(t *testing.T, disk *smalldisk.Disk) {
		b, c := startWithBacklog(t, filepath.Join(disk.Folder, "data"), mebibytes)
		backup, restored := filepath.Join(disk.Folder, "backup"), filepath.Join(disk.Folder, "restored")
		wantFullSize := func(args ...string) {
			t.Helper()
			before := disk.FreeWhenSynced()
			run(t, args...)
			if taken := before - disk.FreeWhenSynced(); taken < mebibytes<<20*3/4 {
				t.Errorf("%q took %d bytes", args, taken)
			}
		}
		disk.Fill(mebibytes << 20 / 2)
		brokertest.Run(t, "backup", backup, "--data", b.Dir).WantRefusal(t, 1, "choose another disk")
		brokertest.Run(t, "backup", backup, "--url", "http://guest:guest@"+b.Announced(t, "^management API ")).WantRefusal(t, 1, "no space left")
		if _, err := os.Stat(backup); err == nil {
			t.Error("a backup that failed left something")
		}
		disk.Empty()
		c.SendConfirmed("", "q", brokertest.Persistent("after the failures"))
		b.Stop()
		wantFullSize("backup", backup, "--data", b.Dir)
		wantFullSize("restore", backup, "--data", restored)
	})
}
