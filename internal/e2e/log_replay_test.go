package e2e_test

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// numbered publishes bodies "0" to n-1 to a durable queue, confirmed.
func numbered(c *brokertest.Chan, queue string, n int) {
	c.T.Helper()
	_, err := c.QueueDeclare(queue, true, false, false, false, nil)
	c.Must(err)
	for i := range n {
		c.SendConfirmed("", queue, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte{byte(i), byte(i >> 8)}, Headers: amqp.Table{"n": int64(i)}})
	}
}

// taken gets and acks all messages of a queue.
func taken(c *brokertest.Chan, queue string) (got []amqp.Delivery) {
	c.T.Helper()
	for {
		d, ok, err := c.Get(queue, true)
		c.Must(err)
		if !ok {
			return got
		}
		got = append(got, d)
	}
}

func number(d amqp.Delivery) int { return int(d.Body[0]) | int(d.Body[1])<<8 }

// An interrupted replay reports the position up to which everything is
// confirmed. Resuming there skips nothing and duplicates little.
func TestAReplayGoesOnWhereItWasInterrupted(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	const n = 300
	dir := t.TempDir()
	b := brokertest.Start(t, filepath.Join(dir, "data"))
	c := b.Connect(t).NewChannel()
	c.ConfirmMode()
	numbered(c, "past", n)
	progress := filepath.Join(dir, "progress")
	args := []string{
		"replay", "--data", filepath.Join(dir, "data"), "--queue", "past", "--to-url", b.URL, "--to-queue", "again", "--declare",
		"--rate", "100", "--progress-file", progress,
	}
	cmd := exec.Command(brokertest.Binary(t), args...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	check(t, cmd.Start())
	brokertest.Eventually(t, "the first messages", func() bool {
		q, err := c.QueueDeclare("again", true, false, false, false, nil)
		return err == nil && q.Messages > 20
	})
	check(t, cmd.Process.Signal(syscall.SIGINT))
	_ = cmd.Wait() // the exit code is checked below
	if code := cmd.ProcessState.ExitCode(); code != 130 {
		t.Fatalf("exit code %d\n%s", code, &out)
	}
	var noted struct {
		LSN      uint64 `json:"lsn"`
		Messages int    `json:"messages"`
	}
	data, err := os.ReadFile(progress)
	if err == nil {
		err = json.Unmarshal(data, &noted)
	}
	check(t, err)
	first := taken(c, "again")
	if noted.Messages != len(first) || noted.Messages >= n || int64(noted.LSN) != first[len(first)-1].Headers["x-millrace-lsn"] {
		t.Errorf("%s says %s, and %d messages arrived\n%s", progress, data, len(first), &out)
	}
	args[len(args)-3] = "100000" // the rate may change on resume
	run(t, args...)
	all := append(first, taken(c, "again")...)
	if len(all) != n {
		t.Fatalf("%d messages arrived, want %d", len(all), n)
	}
	for i, d := range all {
		when, err := time.Parse("2006-01-02T15:04:05.000Z", d.Headers["x-millrace-time"].(string))
		if number(d) != i || d.Headers["n"] != int64(i) || err != nil || time.Since(when) > time.Hour {
			t.Fatalf("message %d is %v, headers %v, %v", i, d.Body, d.Headers, err)
		}
	}
	o := brokertest.Run(t, append(args, "--to-key", "x")...)
	o.WantRefusal(t, 2, "--to-key")
	args[8] = "elsewhere"
	brokertest.Run(t, args...).WantRefusal(t, 1, "belongs to another replay")
}

// Copying a queue's messages does not consume them.
func TestCopiesOfAQueueLeaveItAsItIs(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	c := b.Connect(t).NewChannel()
	c.ConfirmMode()
	source, target := c.Name("source"), c.Name("target")
	numbered(c, source, 150)
	c.AtEnd(func(ch *amqp.Channel) {
		_, _ = ch.QueueDelete(source, false, false, false)
		_, _ = ch.QueueDelete(target, false, false, false)
	})
	out := run(t, "replay", "--from-url", b.URL, "--from-queue", source, "--to-url", b.URL, "--to-queue", target, "--declare", "--force")
	if !strings.HasPrefix(out, "150 messages, 300 payload bytes: confirmed by ") {
		t.Errorf("%s", out)
	}
	for _, queue := range []string{target, source} {
		c.WantReady(queue, 150)
		for i, d := range taken(c, queue) {
			if number(d) != i || d.Redelivered != (queue == source && b.External()) || len(d.Headers) != 1 {
				t.Fatalf("%s: message %d is %v, redelivered %v, headers %v", queue, i, d.Body, d.Redelivered, d.Headers)
			}
		}
	}
}
