package e2e_test

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// A queue's current contents come from the index or the running broker, and
// match a scan of the whole log.
func TestLogQueueReadsALongLogOnlySinceTheLastCheckpoint(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), "--checkpoint-every", "100ms")
	c := b.Connect(t)
	c.Declare("q", brokertest.QueueSpec{Durable: true})
	c.Declare("long", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	publish := func(n int) {
		for range n {
			c.SendConfirmed("", "q", brokertest.Persistent("message"))
		}
	}
	publish(20)
	for range 70 { // more than the amount that is always read
		c.SendConfirmed("", "long", brokertest.Persistent(strings.Repeat("x", 1<<20)))
	}
	for range 5 {
		c.Must(c.Fetch("q").Ack(false))
	}
	publish(3)
	c.SendConfirmed("", "q", amqp.Publishing{DeliveryMode: amqp.Transient, Body: []byte("transient")})

	compare := func(when string, messages float64) {
		t.Helper()
		var states [2]map[string]any
		for i, flag := range []string{"--counts=false", "--counts"} {
			got := brokertest.Run(t, "log", "queue", "q", "--json", "--limit", "0", "--data", b.Dir, flag)
			first, rest, _ := strings.Cut(got.Stdout, "\n")
			if err := json.Unmarshal([]byte(first), &states[i]); err != nil || got.Code != 0 || got.Stderr != "" {
				t.Fatalf("%s: %v: %+v", when, err, got)
			}
			if n := strings.Count(rest, "\n"); float64(n) != messages {
				t.Errorf("%s, %s: %d messages are shown", when, flag, n)
			}
		}
		if _, all := states[0]["published"]; all {
			t.Errorf("%s: all of the log was read", when)
		}
		delete(states[1], "published")
		delete(states[1], "left")
		if !maps.EqualFunc(states[0], states[1], func(a, b any) bool { return a == b }) || states[0]["messages"] != messages {
			t.Errorf("%s: the index tells\n%v\nand the log\n%v", when, states[0], states[1])
		}
		var exported struct{ Messages float64 }
		got := brokertest.Run(t, "log", "export", "--queue", "q", "--held", "--json", "-o", filepath.Join(b.Dir, "archive"), "--force", "--data", b.Dir)
		if err := json.Unmarshal([]byte(got.Stdout), &exported); err != nil || exported.Messages != messages {
			t.Errorf("%s: exported %+v", when, got)
		}
		held := 0.0
		for _, line := range brokertest.LogCommand(t, b.Dir, "ls", "--json") {
			var file struct {
				Pins []struct {
					Queue   string
					Records float64
				}
			}
			c.Must(json.Unmarshal([]byte(line), &file))
			for _, pin := range file.Pins {
				if pin.Queue == "q" {
					held += pin.Records
				}
			}
		}
		if held != messages {
			t.Errorf("%s: log ls tells of %v messages", when, held)
		}
		if left, err := filepath.Glob(filepath.Join(b.Dir, "look-*")); err != nil || len(left) > 0 {
			t.Errorf("%s: left behind: %v, %v", when, left, err)
		}
	}
	brokertest.Eventually(t, "the acknowledgements and the final horizon in the log", func() bool {
		shown := strings.Join(brokertest.LogCommand(t, b.Dir, "queue", "q", "--counts", "--limit", "1"), "")
		return strings.Contains(shown, "5 ack") && strings.Contains(shown, "none of them has been delivered")
	})
	compare("while the broker runs", 19)
	b.Kill()
	compare("after a kill", 19)
	b = brokertest.Start(t, b.Dir)
	if code := b.Stop(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	compare("after a stop", 18)
	check(t, os.RemoveAll(filepath.Join(b.Dir, "index")))
	got := brokertest.Run(t, "log", "queue", "q", "--data", b.Dir)
	if got.Code != 0 || !strings.Contains(got.Stdout, "messages published") {
		t.Errorf("without an index: %+v", got)
	}
}
