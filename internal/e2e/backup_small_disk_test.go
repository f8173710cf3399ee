package e2e_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
)

// The log since the last base is three times the free space. Every file has a message that stays, so only compaction frees space.
// That must neither drop the history that --since asks for, nor bring back an erased message.
func TestFullDiskFailsARestoreOnlyIfTheDataDoesNotFit(t *testing.T) {
	const messages, size, keepEvery, secret = 2000, 100 << 10, 8, "sk_live_51Hx"
	b := newBackedUp(t)
	b.Broker = brokertest.Start(t, t.TempDir(), slices.Concat(b.flags(), withoutHistory, []string{"--segment-size", "1MiB"})...)
	b.awaitUploads()
	c := b.Connect(t)
	c.ConfirmMode()
	c.Declare("kept", brokertest.QueueSpec{Durable: true})
	c.Declare("work", brokertest.QueueSpec{Durable: true})
	c.SendConfirmed("", "kept", brokertest.Persistent(secret))
	var kept []string
	send := func(count int) (end string) {
		for n, body := 0, make([]byte, size); n < count; n++ {
			rand.Read(body) // noise keeps compression from making room
			message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}
			if n%keepEvery == keepEvery-1 {
				c.SendConfirmed("", "kept", message)
				kept = append(kept, string(body))
				continue
			}
			c.SendConfirmed("", "work", message)
			c.Must(c.Fetch("work").Ack(false))
		}
		return time.Now().Format(time.RFC3339Nano)
	}
	early := send(keepEvery)
	late := send(messages * 4 / 5)
	keptUntilLate := len(kept)
	send(messages / 5)
	c.Disconnect()
	b.Operate(t, "erase", secret, "--yes")
	b.awaitUploads()
	b.Stop()

	smalldisk.Each(t, func(t *testing.T, disk *smalldisk.Disk) {
		data := filepath.Join(disk.Folder, "data")
		restore := func(free int64, flags ...string) brokertest.Result {
			check(t, os.RemoveAll(data))
			disk.Fill(free)
			defer disk.Empty()
			return brokertest.Run(t, append([]string{"restore", b.bucket, "--key-file", b.keys, "--data", data}, flags...)...)
		}
		start := func(restored brokertest.Result) *brokertest.Broker {
			t.Helper()
			if restored.Code != 0 {
				t.Fatalf("with room for the queued messages: %+v", restored)
			}
			return brokertest.Start(t, data)
		}
		const enough = 64 << 20
		for what, got := range map[string]brokertest.Result{
			"the queued messages":   restore(int64(len(kept)) * size * 3 / 4),
			"the requested history": restore(enough, "--since", early),
		} {
			if got.Code != 1 || !strings.Contains(got.Stderr, "no space") {
				t.Errorf("without room for %s: %+v", what, got)
			}
		}
		older := start(restore(enough, "--until", late))
		wantExactly(older.Connect(t), "kept", kept[:keptUntilLate]...)
		older.Stop()

		c := start(restore(enough)).Connect(t)
		wantExactly(c, "kept", kept...)
		wantExactly(c, "work")
	})
}
