package e2e_test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// blockings listens for connection.blocked and connection.unblocked.
func blockings(c *brokertest.Client) <-chan amqp.Blocking {
	return c.Conn.NotifyBlocked(make(chan amqp.Blocking, 16))
}

// wantFolderTold checks that the broker reports the folder whose disk is full, the free space and the limit.
func wantFolderTold(t *testing.T, b *brokertest.Broker) {
	t.Helper()
	folder := regexp.QuoteMeta(filepath.Join(b.Dir, "log"))
	for what, c := range map[string]struct{ text, want string }{
		"log":       {b.Stderr.String(), "alarm: publishers are blocked.* folder=" + folder + " free_bytes=[1-9][0-9]* free_limit_bytes=1099511627776000"},
		"attention": {strings.Join(strings.Fields(brokertest.Run(t, "attention", "--data", b.Dir).Stdout), " "), "[0-9.]+ [MGT]B free in " + folder + ", minimum 1.1 PB"},
		"status":    {brokertest.Run(t, "status", "--data", b.Dir).Stdout, "publishers are blocked until you free up space in " + regexp.QuoteMeta(b.Dir)},
	} {
		if !regexp.MustCompile(c.want).MatchString(c.text) {
			t.Errorf("%s does not say %s:\n%s", what, c.want, c.text)
		}
	}
}

func TestAlarmsBlockPublishersAndNobodyElse(t *testing.T) { // CONN-20, CONN-21, FLOW-02
	brokertest.NeedsProcess(t)
	for reason, flags := range map[string][]string{
		"low on memory":        {"--memory-limit", "1B"},
		"low on disk":          {"--disk-free-limit", "1000TiB"},
		"low on memory & disk": {"--memory-limit", "1B", "--disk-free-limit", "1000TiB"},
	} {
		t.Run(reason, func(t *testing.T) {
			b := brokertest.New(t, flags...)
			publisher, consumer := b.Connect(t), b.Connect(t)
			blocked := blockings(publisher)
			queue := publisher.Declare("q", brokertest.QueueSpec{Durable: true})
			publisher.ConfirmMode()
			deliveries, err := consumer.Consume(queue, "", false, false, false, false, nil)
			consumer.Must(err)
			publisher.SendConfirmed("", queue, amqp.Publishing{Body: []byte("the first")}) // still accepted
			if got := brokertest.Await(t, "connection.blocked", blocked); !got.Value.Active || got.Value.Reason != reason {
				t.Fatalf("blocked: %+v", got.Value)
			}
			if strings.Contains(reason, "disk") {
				wantFolderTold(t, b)
			}
			publisher.Send("", queue, "waits")
			consumer.Must(brokertest.Await(t, "delivery", deliveries).Value.Ack(false))
			consumer.WantReady(queue, 0) // consumers and other non-publishers are not blocked
			if other := b.Connect(t); other.Ready(queue) != 0 {
				t.Error("what a blocked connection sent was handled")
			}
			if code := b.Stop(); code != 0 { // a blocked connection does not delay shutdown
				t.Errorf("exit code %d", code)
			}
			publisher.WantConnectionClosed(amqp.ConnectionForced, "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'")
		})
	}
}
