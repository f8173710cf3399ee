package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// A backup contains every message confirmed before it began, whatever the
// broker does during and after it. Here the broker serves traffic, retires,
// compacts and reuses segments, and is finally killed.
func TestBackupUnderLoadHoldsWhatWasConfirmedBefore(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), "--retain-bytes", "0", "--checkpoint-every", "100ms")
	c := b.Connect(t)
	c.Declare("kept", brokertest.QueueSpec{Durable: true})
	c.Declare("drained", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	backups := t.TempDir()
	body := func(n int) string { return fmt.Sprintf("%06d %s", n, strings.Repeat("k", n%300)) }

	load, stopLoad := context.WithCancel(t.Context())
	defer stopLoad()
	loaded := make(chan error, 1)
	go func() { loaded <- flow(load, b.URL, "drained") }()

	const rounds, each = 4, 300
	n := 0
	for round := range rounds {
		for range each {
			c.SendConfirmed("", "kept", brokertest.Persistent(body(n)))
			n++
		}
		// Keep some unconfirmed publishes in flight.
		for i := range 50 {
			c.SendMessage("", "drained", brokertest.Persistent(fmt.Sprint("late ", i)))
		}
		if got := brokertest.Run(t, "backup", filepath.Join(backups, fmt.Sprint(round)), "--data", b.Dir); got.Code != 0 {
			t.Fatalf("backup %d: %+v", round, got)
		}
	}
	// Write more than all segments hold, so that reusing a segment shared with a
	// backup would overwrite it.
	stopLoad()
	if err := <-loaded; err != nil && load.Err() == nil {
		t.Fatal(err)
	}
	bulk := strings.Repeat("b", 64<<10)
	for range 100 {
		c.SendConfirmed("", "drained", brokertest.Persistent(bulk))
	}
	if _, err := c.QueuePurge("drained", false); err != nil {
		t.Fatal(err)
	}
	for range 100 {
		c.SendConfirmed("", "drained", brokertest.Persistent(bulk))
	}
	b.Kill()

	for round := range rounds {
		from := filepath.Join(backups, fmt.Sprint(round))
		wantSums(t, from)
		to := filepath.Join(t.TempDir(), "restored")
		if got := brokertest.Run(t, "restore", from, "--data", to); got.Code != 0 {
			t.Fatalf("restore %d: %+v", round, got)
		}
		restored := brokertest.Start(t, to)
		rc := restored.Connect(t)
		deliveries, err := rc.Consume("kept", "", true, false, false, false, nil)
		check(t, err)
		for n := range (round + 1) * each {
			if got := brokertest.Await(t, "message", deliveries); string(got.Value.Body) != body(n) {
				t.Fatalf("backup %d: message %d is %.30q", round, n, got.Value.Body)
			}
		}
		restored.Kill()
		wantSums(t, from) // the restored folder shares no data with the backup
	}
	// Back up the folder of the killed broker, then that of a stopped one.
	for _, name := range []string{"killed", "stopped"} {
		to := filepath.Join(backups, name)
		if got := brokertest.Run(t, "backup", to, "--data", b.Dir); got.Code != 0 {
			t.Fatalf("backup of a folder that was %s: %+v", name, got)
		}
		data := filepath.Join(t.TempDir(), "data")
		if got := brokertest.Run(t, "restore", to, "--data", data); got.Code != 0 {
			t.Fatalf("%+v", got)
		}
		brokertest.Start(t, data).Connect(t).WantReady("kept", rounds*each)
		again := brokertest.Start(t, b.Dir)
		again.Connect(t).WantReady("kept", rounds*each)
		again.Stop()
		wantSums(t, to)
	}
}

// flow publishes to a queue and consumes from it until the context ends.
func flow(ctx context.Context, url, queue string) error {
	conn, err := amqp.Dial(url)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	text := strings.Repeat("flow ", 200)
	for range 8 {
		if err := ch.PublishWithContext(ctx, "", queue, false, false, brokertest.Persistent(text)); err != nil {
			return err
		}
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case d, ok := <-deliveries:
			if !ok {
				return fmt.Errorf("the consumer ended")
			}
			if err := d.Ack(false); err != nil {
				return err
			}
			if err := ch.PublishWithContext(ctx, "", queue, false, false, brokertest.Persistent(text)); err != nil {
				return err
			}
		}
	}
}

// wantSums checks the files of a backup against its checksums.
func wantSums(t *testing.T, dir string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "millrace-backup.json"))
	check(t, err)
	var made struct {
		Files []struct {
			Name   string
			Bytes  int
			CRC32C string
		}
	}
	if err := json.Unmarshal(text, &made); err != nil || len(made.Files) == 0 {
		t.Fatalf("%v: %s", err, text)
	}
	for _, f := range made.Files {
		data, err := os.ReadFile(filepath.Join(dir, f.Name))
		sum := fmt.Sprintf("%08x", crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
		if err != nil || len(data) != f.Bytes || sum != f.CRC32C {
			t.Errorf("%s of %s: %d bytes, sum %s, want %d and %s: %v", f.Name, dir, len(data), sum, f.Bytes, f.CRC32C, err)
		}
	}
}

func TestBackupThatCannotBeIsToldAndLeavesNothing(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	taken := filepath.Join(t.TempDir(), "taken")
	check(t, os.MkdirAll(filepath.Join(taken, "log"), 0o750))
	brokertest.Run(t, "backup", taken, "--data", b.Dir).WantRefusal(t, 1, "not empty", "log")
	brokertest.Run(t, "backup", filepath.Join(b.Dir, "own"), "--data", b.Dir).WantRefusal(t, 1, "is inside the data folder")
	brokertest.Run(t, "backup", filepath.Join(taken, "no", "parent"), "--data", b.Dir).WantRefusal(t, 1, "no such file")
	brokertest.Run(t, "backup", taken+"2", "--data", filepath.Join(b.Dir, "nothing")).WantRefusal(t, 1, "no such file")
	if _, err := os.Stat(taken + "2"); err == nil {
		t.Error("something was made")
	}
	if entries, err := os.ReadDir(taken); err != nil || len(entries) != 1 {
		t.Errorf("what was there has changed: %v, %v", entries, err)
	}
	brokertest.Run(t, "restore", taken, "--data", t.TempDir()).WantRefusal(t, 1, "not a finished backup")

	// A running broker whose socket is missing must not be bypassed.
	check(t, os.Remove(filepath.Join(b.Dir, "control.sock")))
	brokertest.Run(t, "backup", taken+"2", "--data", b.Dir).WantRefusal(t, 1, "in use by another millrace")
}

func TestRestoreRefusesWhatIsDamagedOrInTheWay(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	from := filepath.Join(t.TempDir(), "backup")
	data := brokertest.StoreOneMessage(t)
	if got := brokertest.Run(t, "backup", from, "--data", data); got.Code != 0 {
		t.Fatalf("%+v", got)
	}
	brokertest.Run(t, "restore", from, "--data", data).WantRefusal(t, 1, "not empty")
	to := filepath.Join(t.TempDir(), "data")
	segment := filepath.Join(from, "log", filepath.Base(brokertest.FirstSegment(t, data)))
	whole, err := os.ReadFile(segment)
	check(t, err)
	rewrite := func(data []byte) { check(t, os.WriteFile(segment, data, 0o640)) }
	flipped := append([]byte(nil), whole...)
	flipped[len(flipped)/2] ^= 1
	rewrite(flipped)
	brokertest.Run(t, "restore", from, "--data", to).WantRefusal(t, 1, segment, "damaged")
	rewrite(whole[:len(whole)-1])
	brokertest.Run(t, "restore", from, "--data", to).WantRefusal(t, 1, segment, "bytes")
	if _, err := os.Stat(to); err == nil {
		t.Error("a restore that failed left something")
	}
	rewrite(whole)
	if got := brokertest.Run(t, "restore", from, "--data", to); got.Code != 0 {
		t.Fatalf("%+v", got)
	}
	brokertest.Start(t, to).Connect(t).WantBodies("q", "kept")
}

// A socket address holds 107 bytes, but a path may have 4096.
func TestADataFolderMayHaveALongPath(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	data := filepath.Join(t.TempDir(), strings.Repeat("long", 40), strings.Repeat("longer", 30))
	b := brokertest.Start(t, data)
	c := b.Connect(t)
	c.Declare("q", brokertest.QueueSpec{Durable: true})
	to := filepath.Join(t.TempDir(), "backup")
	if got := brokertest.Run(t, "backup", to, "--data", data, "--json"); got.Code != 0 || !strings.Contains(got.Stdout, `"files":[`) {
		t.Errorf("%+v", got)
	}
	if conn, err := net.Dial("unix", filepath.Join(data, "control.sock")); err == nil {
		conn.Close()
		t.Error("the path is not long at all")
	}
}
