package e2e_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// Each way of restoring a deleted queue brings back its messages, arguments and
// bindings.
func TestADeletedQueueComesBackWhole(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	c.ConfirmMode()
	args := amqp.Table{"x-max-length": int32(100)}
	c.Must(c.ExchangeDeclare("shop", "topic", true, false, false, false, nil))
	c.Must(c.ExchangeDeclare("gone", "fanout", true, false, false, false, nil))
	archive := filepath.Join(t.TempDir(), "archive")
	for name, restore := range map[string]func(last uint64) string{
		"replay": func(uint64) string {
			return run(t, "replay", "--data", b.Dir, "--queue", "replay", "--to-queue", "replay", "--declare", "--flat-out", "--to-url", b.URL)
		},
		"held": func(last uint64) string {
			return run(t, "replay", "--data", b.Dir, "--queue", "held", "--at", fmt.Sprint(last), "--declare", "--flat-out", "--to-url", b.URL)
		},
		"archive": func(last uint64) string {
			run(t, "log", "export", "--data", b.Dir, "--queue", "archive", "--at", fmt.Sprint(last), "-o", archive)
			return run(t, "log", "import", archive, "--declare", "--url", b.URL)
		},
	} {
		c.Declare(name, brokertest.QueueSpec{Durable: true, Args: args})
		c.SendConfirmed("", name, brokertest.Persistent("before it was bound"))
		c.Bind(name, name+".#", "shop", nil)
		c.Bind(name, "", "gone", nil)
		c.SendConfirmed("shop", name+".x", brokertest.Persistent("after"))
		lines := brokertest.LogCommand(t, b.Dir, "cat", "--queue", name, "--kind", "publish", "--json")
		last := lookLine(t, lines[len(lines)-1]).LSN
		_, err := c.QueueDelete(name, false, false, false)
		c.Must(err)
		c.Must(c.ExchangeDelete("gone", false, false))

		out := restore(last)
		if !strings.Contains(out, "binding missing: queue "+name+" was bound to exchange gone") || strings.Count(out, "binding missing") != 1 {
			t.Errorf("%s: said\n%s", name, out)
		}
		_, definition, _ := strings.Cut(out, "    {")
		if !json.Valid([]byte("{" + definition)) {
			t.Errorf("%s: no definition: %s", name, definition)
		}
		c.SendConfirmed("shop", name+".y", brokertest.Persistent("new"))
		c.Declare(name, brokertest.QueueSpec{Durable: true, Args: args}) // would fail if the arguments differed
		c.WantBodies(name, "before it was bound", "after", "new")
		c.Must(c.ExchangeDeclare("gone", "fanout", true, false, false, false, nil))

		// The queue was declared again, without its bindings.
		_, err = c.QueueDelete(name, false, false, false)
		c.Must(err)
		c.Declare(name, brokertest.QueueSpec{Durable: true, Args: args})
		out = run(t, "replay", "--data", b.Dir, "--queue", name, "--at", fmt.Sprint(last), "--flat-out", "--to-url", b.URL)
		if strings.Count(out, "binding missing: queue "+name) != 2 || !strings.Contains(out, "but no longer has this binding") {
			t.Errorf("%s, declared again: said\n%s", name, out)
		}
	}
}
