package e2e_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var secondsOfHistory = []string{"--segment-size=256KiB", "--retain-bytes=256KiB", "--checkpoint-every=100ms"}

// floodAway sends traffic through a broker until a message that was consumed just now has left all the data folders.
func floodAway(t *testing.T, b *brokertest.Broker, dirs ...string) {
	t.Helper()
	c, landmark := b.Connect(t), rand.Text()
	defer c.Disconnect()
	c.ConfirmMode()
	b.Operate(t, "queue", "declare", "flood")
	pass := func(body string) {
		c.SendConfirmed("", "flood", brokertest.Persistent(body))
		_, _, err := c.Get("flood", true)
		c.Must(err)
	}
	pass(landmark)
	brokertest.Eventually(t, "the end of the history", func() bool {
		for range 10 {
			pass(strings.Repeat("x", 100_000))
		}
		return !slices.ContainsFunc(dirs, func(dir string) bool {
			out := brokertest.Run(t, "log", "cat", "--body", landmark, "--data", dir)
			return out.Code != 0 || strings.Contains(out.Stdout, landmark)
		})
	})
}

// liveThroughIncidents leaves a purge, a deletion, a new user and three consumed orders far behind the complete history.
func liveThroughIncidents(t *testing.T, b *brokertest.Broker, dirs ...string) {
	b.Operate(t, "policy", "set", "week", "^orders$", "history-time=7d")
	c := b.Connect(t)
	defer c.Disconnect()
	c.ConfirmMode()
	for _, name := range []string{"orders", "purged", "deleted"} {
		b.Operate(t, "queue", "declare", name)
		b.Operate(t, "binding", "add", "amq.direct", name, "created")
	}
	for _, id := range []string{"order-1", "order-2", "order-3"} {
		c.SendConfirmed("amq.direct", "created", amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: id, Body: []byte(id)})
		c.Must(c.Fetch("orders").Ack(false))
		floodAway(t, b, dirs...)
	}
	b.Operate(t, "queue", "purge", "purged")
	b.Operate(t, "queue", "delete", "deleted", "--yes")
	b.Operate(t, "user", "add", "second-admin", "--no-password")
	floodAway(t, b, dirs...)
}

func wantTheWayBack(t *testing.T, b *brokertest.Broker) {
	orders := []string{"order-1", "order-2", "order-3"}
	for command, words := range map[string][]string{
		"audit --since 1h":                  {"user.put second-admin", "queue.purge purged", "queue.delete deleted", "policy.put week"},
		"log search order --queue orders":   orders,
		"log explain --message-id order-2":  {"acked by", "purged", "deleted", "guest"},
		"log cat --queue orders --kind ack": {"orders"},
		"log export --queue orders -o " + filepath.Join(t.TempDir(), "orders.archive"): {"3 messages"},
	} {
		out := brokertest.Run(t, append(strings.Fields(command), "--data", b.Dir)...)
		text := out.Stdout + out.Stderr
		if out.Code != 0 || slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) }) || strings.Contains(text, "still in the queue") {
			t.Errorf("%s: exit code %d, want %q in:\n%s", command, out.Code, words, text)
		}
	}
	c := b.Connect(t)
	c.ConfirmMode()
	c.WantReady("orders", 0)
	c.WantReady("purged", 0)
	b.Operate(t, "queue", "declare", "replayed")
	b.Operate(t, "replay", "--queue", "orders", "--since", "1h", "--to-queue", "replayed", "--flat-out")
	b.Operate(t, "queue", "seek", "orders", "--to", "1h", "--yes")
	b.Operate(t, "undo", "--queue", "purged", "--yes")
	b.Operate(t, "undo", "--queue", "deleted", "--yes")
	for _, name := range []string{"replayed", "orders", "purged", "deleted"} {
		c.WantBodies(name, orders...)
	}
	c.SendConfirmed("amq.direct", "created", brokertest.Persistent("order-4"))
	c.WantBodies("deleted", "order-4")
}

func TestTheWayBackOutlastsAFlood(t *testing.T) {
	t.Parallel()
	bucket, backup := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	b := brokertest.Start(t, t.TempDir(), append([]string{"--backup-to", bucket}, secondsOfHistory...)...)
	liveThroughIncidents(t, b, b.Dir)
	b.Operate(t, "backup", backup)
	b.Stop()
	for name, source := range map[string]string{"after a restore": backup, "from a continuous backup": bucket, "without the index": ""} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			if source == "" {
				dir = b.Dir
				check(t, os.RemoveAll(filepath.Join(dir, "index")))
			} else if out := brokertest.Run(t, "restore", source, "--data", dir); out.Code != 0 {
				t.Fatalf("restore: %s", out.Stderr)
			}
			b := brokertest.Start(t, dir, secondsOfHistory...)
			floodAway(t, b, dir)
			wantTheWayBack(t, b)
		})
	}
}

func TestClusterKeepsTheWayBackThroughAFloodAndAFailover(t *testing.T) {
	t.Parallel()
	cluster := brokertest.StartCluster(t, secondsOfHistory...)
	var dirs []string
	for _, n := range cluster.Active() {
		dirs = append(dirs, n.Dir)
	}
	first := cluster.Leader(t)
	liveThroughIncidents(t, first.Broker, dirs...)
	first.Kill()
	next := cluster.Leader(t)
	first.Start(t)
	cluster.AwaitReady(t)
	floodAway(t, next.Broker, dirs...)
	wantTheWayBack(t, next.Broker)
	cluster.AwaitReady(t)
	for _, n := range cluster.Active() {
		if strings.Contains(n.Log(), "no longer in this log") {
			t.Errorf("%s lacked a restored message:\n%s", n, n.Log())
		}
	}
}
