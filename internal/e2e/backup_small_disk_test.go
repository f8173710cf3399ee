package e2e_test

import (
	"crypto/rand"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
)

// The log since the last base is three times the free space. Every file has a message that stays, so only compaction frees space.
func TestFullDiskFailsARestoreOnlyIfTheDataDoesNotFit(t *testing.T) {
	const messages, size, keepEvery = 2000, 100 << 10, 8
	b := newBackedUp(t)
	b.Broker = brokertest.Start(t, t.TempDir(), slices.Concat(b.flags(), withoutHistory, []string{"--segment-size", "1MiB"})...)
	b.awaitUploads()
	c := b.Connect(t)
	c.ConfirmMode()
	for _, queue := range []string{"kept", "work"} {
		_, err := c.QueueDeclare(queue, true, false, false, false, nil)
		c.Must(err)
	}
	var kept []string
	for n, body := 0, make([]byte, size); n < messages; n++ {
		rand.Read(body) // otherwise compression would make room
		message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}
		if n%keepEvery == 0 {
			c.SendConfirmed("", "kept", message)
			kept = append(kept, string(body))
			continue
		}
		c.SendConfirmed("", "work", message)
		c.Must(c.Fetch("work").Ack(false))
	}
	c.Disconnect()
	b.awaitUploads()
	b.Stop()

	smalldisk.Each(t, func(t *testing.T, disk *smalldisk.Disk) {
		data := filepath.Join(disk.Folder, "data")
		restore := func() brokertest.Result {
			return brokertest.Run(t, "restore", b.bucket, "--key-file", b.keys, "--data", data)
		}
		disk.Fill(int64(len(kept)) * size * 3 / 4)
		if got := restore(); got.Code != 1 || !strings.Contains(got.Stderr, "no space") {
			t.Fatalf("without room for the queued messages: %+v", got)
		}
		disk.Empty()
		disk.Fill(64 << 20)
		if got := restore(); got.Code != 0 {
			t.Fatalf("with room for them: %+v", got)
		}
		disk.Empty()
		c := brokertest.Start(t, data).Connect(t)
		wantExactly(c, "kept", kept...)
		wantExactly(c, "work")
	})
}
