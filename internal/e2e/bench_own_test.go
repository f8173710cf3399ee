package e2e_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestBenchSendsBodiesUnchanged(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir())
	c, file := b.Connect(t), filepath.Join(t.TempDir(), "orders.jsonl")
	long := `{"note": "` + strings.Repeat("é", 100_000) + `"}`
	text := "{}\n" + long + "\n"
	check(t, os.WriteFile(file, []byte(text), 0o600))
	for _, protocol := range []string{"amqp", "amqp1", "amqp010"} {
		benchJSON(t, "--url", b.URL, "--protocol", protocol, "--body-lines", file, "--publish-only", "--window", "1", "--queue-name", protocol, "--messages", "3")
		c.WantBodies(protocol, "{}", long, "{}")
	}
	benchJSON(t, "--url", b.URL, "--body", file, "--body-content-type", "text/plain", "--publish-only", "--queue-name", "whole", "--messages", "1")
	if got := c.WantBodies("whole", text)[0].ContentType; got != "text/plain" {
		t.Errorf("content type %q", got)
	}
}

func TestBenchChecksOwnBodiesWithSlowConsumers(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "orders.jsonl")
	check(t, os.WriteFile(file, []byte("{}\n{\"order\": 4711, \"state\": \"paid\"}\n"), 0o600))
	for _, protocol := range []string{"amqp", "amqp1", "amqp010", "stream", "mqtt --qos 1"} {
		args := strings.Fields("--messages 20 --consumer-time 5ms --rate 100000 --protocol " + protocol)
		r := benchJSON(t, append(args, "--body-lines", file)...).Results[0]
		if r.Delivered != 20 || len(r.Unchecked) > 0 || time.Duration(r.EndToEnd.P99) < 18*5*time.Millisecond {
			text, _ := json.Marshal(r)
			t.Errorf("%s: %s", protocol, text)
		}
	}
}

func TestBenchLeavesExistingQueuesAloneWithoutATerminal(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	c.ConfirmMode()
	c.Declare("empty", brokertest.QueueSpec{Durable: true})
	c.Declare("orders", brokertest.QueueSpec{Durable: true})
	c.SendConfirmed("", "orders", brokertest.Persistent("precious"))
	for _, args := range []string{"--queue-name empty", "--queue-name orders", "--queue-name orders --publish-only", "--queue-name orders --consume-only", "--from-queue orders"} {
		if got := brokertest.Run(t, strings.Fields("bench --messages 1 --url "+b.URL+" "+args)...); got.Code != 1 || !strings.Contains(got.Stderr, "--yes") {
			t.Errorf("%s: %+v", args, got)
		}
	}
	c.WantReady("empty", 0)
	c.WantBodies("orders", "precious")

	benchJSON(t, "--url", b.URL, "--publish-only", "--messages", "50", "--window", "10")
	benchJSON(t, "--url", b.URL, "--messages", "10") // it has queues of its own
	if n := benchJSON(t, "--url", b.URL, "--consume-only").Results[0].Delivered; n != 50 {
		t.Errorf("%d messages of the first run were left", n)
	}
}

func TestBenchAsksBeforeItDiscardsMessages(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	c.ConfirmMode()
	const own, second = "--url URL --queue-name orders ", "millrace-bench.transient-1k.0"
	for _, test := range []struct {
		args, queue, typed string
		asks, kept         bool
	}{
		{own, "orders", "\n", true, true},
		{own + "--queues 3", "orders.2", "n\n", true, true},
		{own + "--publish-only --json", "orders", "n\n", true, true},
		{own + "--consume-only", "orders", "n\n", true, true},
		{own + "--protocol amqp1", "orders", "n\n", true, true},
		{"--find-limit 1s --queue-name orders --against millrace --against URL", "orders", "n\n", true, true},
		{"--url URL --workload W1,W2 --publish-only", second, "n\n", true, true},
		{"--url URL --workload W2 --messages 1", second, "n\n", false, true},
		{"run compare --against URL --only W2 --scale 0.0001", second, "n\n", false, true},
		{"--url URL --from-queue orders", "orders", "n\n", true, true},
		{own + "--dry-run", "orders", "", false, true},
		{own + "--messages 1", "orders", "y\n", true, false},
		{own + "--messages 1 --yes", "orders", "n\n", false, false},
	} {
		c.Declare(test.queue, brokertest.QueueSpec{Durable: true})
		c.SendConfirmed("", test.queue, brokertest.Persistent("precious"))
		var err error
		shown := brokertest.OnTerminal(t, test.typed, func(terminal *os.File) {
			cmd := exec.Command("sh", "-c", `"$0" bench `+strings.ReplaceAll(test.args, "URL", b.URL), brokertest.Binary(t))
			cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
			err = cmd.Run()
		})
		asked, declined := strings.Contains(shown, "[y/N]"), test.asks && test.kept
		if asked != test.asks || asked && !strings.Contains(shown, "queue "+test.queue) || (err != nil) != declined || declined && strings.Contains(shown, "published") {
			t.Fatalf("%s: error %v:\n%s", test.args, err, shown)
		}
		c.Declare(test.queue, brokertest.QueueSpec{Durable: true})
		if test.kept {
			c.WantBodies(test.queue, "precious")
		}
		c.WantReady(test.queue, 0)
	}
}
