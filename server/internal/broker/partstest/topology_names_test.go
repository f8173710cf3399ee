package partstest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// QUEUE-01, QUEUE-03: the broker makes names, with the prefix that it is asked for.
func TestGeneratedNames(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	declare := func(args amqp.Table) string {
		return c.Queue(topology.QueueDeclaration{Durable: true, Arguments: args})
	}
	plain, mine := declare(nil), declare(amqp.Table{"x-name-prefix": "mine-"})
	if !strings.HasPrefix(plain, "amq.gen-") || len(plain) != len("amq.gen-")+22 {
		t.Errorf("name %q", plain)
	}
	if !strings.HasPrefix(mine, "mine-") || len(mine) != len("mine-")+22 {
		t.Errorf("name %q", mine)
	}
	long := strings.Repeat("x", 65)
	_, err := c.DeclareQueue(topology.QueueDeclaration{Arguments: amqp.Table{"x-name-prefix": long}})
	coretest.WantError(t, err, refusal.Precondition, "Queue name prefix '"+long+"' exceeds the 64-byte limit")
	f.Restart()
	c = f.Client()
	coretest.Want(t, "names after a restart", c.Exists(plain) && c.Exists(mine), true)
}

// REPLY-03: an answer given in a transaction leaves with its commit.
func TestAnswerInATransactionLeavesWithTheCommit(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	asking, answering := f.Client(), f.Client()
	if err := asking.Ch.Replies.Consume(&queue.Consumer{Tag: "r", NoAck: true, Session: asking.Ch.Session}, func() {}); err != nil {
		t.Fatal(err)
	}
	asking.Durable("requests")
	asking.Post("", "requests", amqp.Properties{ReplyTo: broker.ReplyTo}, "?")
	answering.MustConsume("requests", queue.Consumer{Tag: "c", NoAck: true})
	answering.Sink.Await(t, "request", func() bool { return len(answering.Sink.Mu.Deliveries) == 1 })
	header := answering.ParseHeader(answering.Stored(answering.Sink.Take()[0].LSN).Header)
	to := string(header.ReplyTo())
	if err := answering.Ch.SelectTx(); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "routed", answering.Stage(answering.Ch, "", to, amqp.Properties{}, "dropped"), true)
	answering.Ch.Rollback()
	answering.Stage(answering.Ch, "", to, amqp.Properties{}, "1")
	answering.Stage(answering.Ch, "", to, amqp.Properties{}, "2")
	coretest.Want(t, "answers before the commit", len(asking.Sink.Mu.Replies), 0)
	if err := answering.Ch.Commit(); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "answers", strings.Join(asking.Sink.Mu.Replies, " "), fmt.Sprintf("1:r:1 %[1]s 1:r:2 %[1]s", to))
}
