package e2e_test

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// idleWakes is the exclusive limit on wakeups per second for an idle broker.
const idleWakes = 5

// An idle broker wakes fewer than five times a second, whatever it stores. A
// busy machine may cause extra wakeups for a while, so the quietest of several
// samples counts.
func TestIdleBrokerSleeps(t *testing.T) {
	brokertest.NeedsProcess(t)
	const queues, connections = 10_000, 1000
	b := brokertest.Start(t, t.TempDir(), "--http", "127.0.0.1:0", "--metrics", "127.0.0.1:0")
	var ch *amqp.Channel
	for range connections {
		conn, err := amqp.Dial(b.URL + "?heartbeat=0")
		check(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		if ch, err = conn.Channel(); err != nil {
			t.Fatal(err)
		}
	}
	for i := range queues {
		if _, err := ch.QueueDeclare(fmt.Sprint("idle.", i), true, false, false, i < queues-1, nil); err != nil {
			t.Fatal(err)
		}
	}
	const window = 4 * time.Second
	least := 0.0
	// The declarations are followed by a checkpoint, the index's compactions and a return of memory, which take long on a busy machine.
	for end := time.Now().Add(4 * brokertest.Timeout); time.Now().Before(end); {
		before := wakesOf(t, b)
		brokertest.LetRealTimePass(window)
		least = float64(wakesOf(t, b)-before) / window.Seconds()
		t.Logf("%.1f wakes a second", least)
		if least < idleWakes {
			return
		}
	}
	t.Errorf("an idle broker wakes %.1f times a second, want fewer than %d", least, idleWakes)
}
