package e2e_test

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func TestMoveAndImportTakeLongPropertiesAndReleasedMessages(t *testing.T) {
	from, to, old, now := twoBrokers(t)
	old.Declare("w", brokertest.QueueSpec{Durable: true})
	now.Declare("w", brokertest.QueueSpec{Durable: true})
	long := amqp1test.Message{Application: amqp1test.Strings("stack", strings.Repeat("x", 200_000)), Value: "long"}
	socket, err := net.Dial("tcp", strings.Trim(from.URL[strings.Index(from.URL, "@"):], "@/"))
	old.Must(err)
	sender := amqp1test.Connect(t, socket, amqp1test.Options{}).Begin().Sender(amqp1test.Queue("w"))
	sender.Publish(long.Encode())
	long.Application = amqp1test.Strings("stack", strings.Repeat("x", 2<<20))
	sender.ExpectRejection(long.Encode(), amqp1.MessageSizeExceeded)
	old.ConfirmMode()
	for _, id := range []string{"released", "waits"} {
		m := brokertest.Persistent(id)
		m.MessageId, m.Headers = id, amqp091.Table{"x-opt-delivery-time": time.Now().Add(time.Hour).UnixMilli()}
		old.SendConfirmed("", "w", m)
	}
	from.Operate(t, "queue", "release", "w", "--message-id", "released")
	file := filepath.Join(t.TempDir(), "archive")
	from.Operate(t, "log", "export", "--queue", "w", "--held", "-o", file)
	run(t, "log", "import", file, "--url", to.URL)
	now.WantReady("w", 2)

	from.Operate(t, "queue", "release", "w", "--all")
	run(t, "move", "--from-url", from.URL, "--to-url", to.URL, "w")
	now.WantReady("w", 5)
}

func TestCopiesOfAQueueWaitAsTheirOriginalsDo(t *testing.T) {
	from, to, old, now := twoBrokers(t)
	old.Bind(old.Declare("w", brokertest.QueueSpec{Durable: true}), "", "amq.fanout", nil)
	now.Bind(now.Declare("w", brokertest.QueueSpec{Durable: true}), "", "amq.fanout", nil)
	old.ConfirmMode()
	at, after := amqp091.Table{"x-opt-delivery-time": time.Now().Add(time.Hour).UnixMilli()}, amqp091.Table{"x-opt-delivery-delay": 3_600_000}
	for id, headers := range map[string]amqp091.Table{"released": at, "at": at, "after": after} {
		m := brokertest.Persistent(id)
		m.MessageId, m.Headers = id, headers
		old.SendConfirmed("amq.fanout", "", m)
	}
	from.Operate(t, "queue", "release", "w", "--message-id", "released")
	for _, route := range []string{"--as-published", "--to-queues"} {
		run(t, "replay", "--from-url", from.URL, "--from-queue", "w", "--to-url", to.URL, route)
		if got, _, err := now.Get("w", true); err != nil || got.MessageId != "released" || got.MessageCount != 0 {
			t.Errorf("%s: got %q before %d others, %v; want only the released message", route, got.MessageId, got.MessageCount, err)
		}
	}
}
