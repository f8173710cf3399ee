package e2e_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
)

// flood is a background client that publishes more numbered messages to a queue
// than fit on the disk.
type flood struct {
	*brokertest.Client
	queue          string
	messages, size int
	blocked        <-chan amqp.Blocking
	confirms       <-chan amqp.Confirmation
	confirmed      int
	sent           <-chan error
}

func startFlood(t testing.TB, b *brokertest.Broker, messages, size int) *flood {
	t.Helper()
	f := &flood{Client: b.Connect(t), messages: messages, size: size}
	f.blocked = blockings(f.Client)
	f.queue = f.Declare("q", brokertest.QueueSpec{Durable: true})
	f.ConfirmMode()
	f.confirms = f.NotifyPublish(make(chan amqp.Confirmation, messages))
	sent := make(chan error, 1)
	f.sent = sent
	go func() {
		padding := make([]byte, size)
		for n := range messages {
			rand.Read(padding) // otherwise the broker would make room by compressing the backlog
			err := f.PublishWithContext(context.Background(), "", f.queue, false, false,
				amqp.Publishing{DeliveryMode: amqp.Persistent, Body: fmt.Appendf(nil, "%d %s", n, padding)})
			if err != nil {
				sent <- err
				return
			}
		}
		sent <- nil
	}()
	return f
}

// awaitConfirm checks the next confirm.
func (f *flood) awaitConfirm() {
	f.T.Helper()
	f.confirmed++
	if c := brokertest.Await(f.T, fmt.Sprintf("confirm %d", f.confirmed), f.confirms).Value; !c.Ack || c.DeliveryTag != uint64(f.confirmed) {
		f.T.Fatalf("confirm %+v, want %d", c, f.confirmed)
	}
}

// awaitBlocked returns when the disk is full.
func (f *flood) awaitBlocked() {
	f.T.Helper()
	if got := brokertest.Await(f.T, "connection.blocked", f.blocked); !got.Value.Active || got.Value.Reason != "low on disk" {
		f.T.Fatalf("blocked: %+v", got.Value)
	}
	go func() {
		for range f.blocked { // the connection is blocked repeatedly
		}
	}()
}

// drain consumes all messages on a client that connected while the disk was
// full, acking atOnce at a time. It checks that all are confirmed and delivered
// in order, and calls each after every message.
func (f *flood) drain(consumer *brokertest.Client, atOnce int, each func(n int)) {
	f.T.Helper()
	consumer.Prefetch(5 * atOnce)
	deliveries, err := consumer.Consume(f.queue, "", false, false, false, false, nil)
	consumer.Must(err)
	for n := range f.messages {
		d := brokertest.Await(f.T, fmt.Sprintf("delivery %d", n), deliveries)
		if want := fmt.Sprintf("%d ", n); !strings.HasPrefix(string(d.Value.Body), want) {
			f.T.Fatalf("delivery %.20q, want %s", d.Value.Body, want)
		}
		if n%atOnce == atOnce-1 {
			consumer.Must(d.Value.Ack(true))
		}
		each(n)
	}
	check(f.T, brokertest.Await(f.T, "end of publishing", f.sent).Value)
	for f.confirmed < f.messages {
		f.awaitConfirm()
	}
	f.T.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", f.messages)
}

// startOnSmallDisk runs the broker with its data on a private in-memory file
// system.
func startOnSmallDisk(t *testing.T, megabytes int, flags ...string) *brokertest.Broker {
	t.Helper()
	brokertest.NeedsProcess(t)
	if out, err := exec.Command("unshare", "-rm", "sh", "-c", "mount -t tmpfs tmpfs /tmp").CombinedOutput(); err != nil {
		lane.Unsupported(t, "no file system of our own can be mounted here: %v %s", err, out)
	}
	dir := t.TempDir()
	script := filepath.Join(t.TempDir(), "millrace")
	text := fmt.Sprintf("#!/bin/sh\nexec unshare -rm sh -c 'mount -t tmpfs -o size=%dm tmpfs %s && exec %s \"$@\"' sh \"$@\"\n",
		megabytes, dir, brokertest.Binary(t))
	check(t, os.WriteFile(script, []byte(text), 0o755))
	b, err := brokertest.Launch(script, dir, flags...)
	if b != nil {
		t.Cleanup(func() { // the file system disappears with the broker, so there is no log to verify
			if code := b.Stop(); code != 0 {
				t.Errorf("exit code %d", code)
			}
			if fault := brokertest.ProcessFault(b.Stderr.String()); fault != "" || t.Failed() {
				t.Errorf("%s\n%s", fault, b.Stderr.String())
			}
		})
	}
	check(t, err)
	return b
}

func TestFullDiskHoldsPublishersUpUntilConsumersMakeRoom(t *testing.T) { // FLOW-02
	b := startOnSmallDisk(t, 24, "--disk-free-limit", "4MiB", "--checkpoint-every", "200ms")
	f := startFlood(t, b, 20_000, 2000)
	f.awaitBlocked()
	f.drain(b.Connect(t), 100, func(int) {})
}

// eachDiskAndWritePath runs test on each file system, with each way to write the log there. path is the flag that chooses the way.
func eachDiskAndWritePath(t *testing.T, test func(t *testing.T, disk *smalldisk.Disk, path string)) {
	for mode, kinds := range map[string][]smalldisk.Kind{
		"never":  {smalldisk.Ext4, smalldisk.XFS},
		"always": {smalldisk.Ext4, smalldisk.XFS, smalldisk.Btrfs}, // btrfs falls back to the page cache
	} {
		t.Run("direct-"+mode, func(t *testing.T) {
			smalldisk.EachOf(t, kinds, func(t *testing.T, disk *smalldisk.Disk) { test(t, disk, "--direct-writes="+mode) })
		})
	}
}

// Another process fills the disk completely during publishing. Publishers
// block, consumers continue, and all recovers once space is freed. Covers
// in-place and copy-on-write file systems.
func TestFullDiskFilledByOthersHoldsPublishersUp(t *testing.T) { // FLOW-02
	brokertest.NeedsProcess(t)
	eachDiskAndWritePath(t, func(t *testing.T, disk *smalldisk.Disk, path string) {
		b := brokertest.Start(t, filepath.Join(disk.Folder, "data"), "--segment-size", "4MiB", "--disk-free-limit", "0", path)
		f, consumer := startFlood(t, b, 10_000, 5000), b.Connect(t)
		f.awaitConfirm()
		disk.Fill(0)
		f.awaitBlocked()
		enough := min(200, consumer.Ready(f.queue)) - 1 // may be few if the disk filled early
		f.drain(consumer, 50, func(n int) {
			if n == enough {
				disk.Empty()
			}
		})
	})
}

// A broker killed on a full disk with no spare segment still starts, and
// consumers free space for publishers.
func TestFullDiskWithoutASpareSegmentDoesNotKeepABrokerFromStarting(t *testing.T) { // FLOW-02
	brokertest.NeedsProcess(t)
	smalldisk.EachOf(t, []smalldisk.Kind{smalldisk.Ext4, smalldisk.XFS}, func(t *testing.T, disk *smalldisk.Disk) {
		data := filepath.Join(disk.Folder, "data")
		flags := []string{"--segment-size", "4MiB", "--disk-free-limit", "0", "--retain-bytes", "0", "--checkpoint-every", "200ms"}
		b, err := brokertest.Launch(brokertest.Binary(t), data, flags...)
		if err != nil {
			t.Fatal(err)
		}
		const most, size = 10_000, 5000
		f, filler := startFlood(t, b, most, size), b.Connect(t)
		f.awaitConfirm()
		disk.Fill(0)
		f.awaitBlocked()
		for n := 0; hasSpare(t, data); n++ { // topology records may use the last spare
			filler.Must(filler.ExchangeDeclare(fmt.Sprint("filler", n), "fanout", true, false, false, false,
				amqp.Table{"filler": strings.Repeat("x", 100_000)}))
		}
		b.Kill()
		disk.Fill(0)

		b = brokertest.Start(t, data, flags...)
		consumer := b.Connect(t)
		stored := consumer.Ready(f.queue)
		if stored < len(f.confirms)+f.confirmed {
			t.Errorf("%d messages, %d were confirmed", stored, len(f.confirms)+f.confirmed)
		}
		consumer.Prefetch(100)
		deliveries, err := consumer.Consume(f.queue, "", false, false, false, false, nil)
		consumer.Must(err)
		for n := range stored {
			d := brokertest.Await(t, fmt.Sprintf("delivery %d", n), deliveries)
			if want := fmt.Sprintf("%d ", n); !strings.HasPrefix(string(d.Value.Body), want) {
				t.Fatalf("delivery %.20q, want %s", d.Value.Body, want)
			}
			consumer.Must(d.Value.Ack(false))
		}
		publisher := b.Connect(t)
		publisher.ConfirmMode()
		publisher.SendConfirmed("", f.queue, amqp.Publishing{Body: []byte("room")})
		t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", stored)
	})
}

// A shutdown on a full disk is clean and loses nothing.
func TestFullDiskIsNoFaultOfAStop(t *testing.T) { // FLOW-02
	brokertest.NeedsProcess(t)
	eachDiskAndWritePath(t, func(t *testing.T, disk *smalldisk.Disk, path string) {
		data := filepath.Join(disk.Folder, "data")
		flags := []string{"--segment-size", "4MiB", "--disk-free-limit", "0", "--checkpoint-every", "200ms", path}
		b := brokertest.Start(t, data, flags...)
		const messages, acked = 2000, 1500
		f, consumer := startFlood(t, b, messages, 1000), b.Connect(t)
		for f.confirmed < messages {
			f.awaitConfirm()
		}
		disk.Fill(0)
		deliveries, err := consumer.Consume(f.queue, "", false, false, false, false, nil)
		consumer.Must(err)
		for n := range acked {
			d := brokertest.Await(t, fmt.Sprintf("delivery %d", n), deliveries)
			consumer.Must(d.Value.Ack(false))
		}
		consumer.WantReady(f.queue, 0) // the broker has processed the acks
		disk.Fill(0)
		if code := b.Stop(); code != 0 {
			t.Errorf("exit code %d\n%s", code, b.Stderr.String())
		}
		disk.Empty()
		b = brokertest.Start(t, data, flags...)
		b.Connect(t).WantReady(f.queue, messages-acked)
		t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", messages)
	})
}

// hasSpare reports whether a spare segment is ready. An empty file means that
// the disk had no room for it.
func hasSpare(t *testing.T, data string) bool {
	t.Helper()
	spares, err := filepath.Glob(filepath.Join(data, "log", "spare-*.seg"))
	check(t, err)
	return slices.ContainsFunc(spares, func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && info.Size() > 0
	})
}
