package broker_test

import (
	"math"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// fillGroups declares the queues "source" and "target". The first gets a message for each word, in the group of its first letter, and with
// rising priorities.
func fillGroups(c *coretest.Client, words string) {
	c.DurableWith("source", amqp.Table{"x-queue-type": "quorum", "x-message-groups": true, "x-retry-delays": "1h"})
	c.Durable("target")
	for i, word := range strings.Fields(words) {
		c.Post("", "source", amqp.Properties{DeliveryMode: 2, Priority: uint8(1 + i), Headers: amqp.Table{"x-group-id": word[:1]}}, word)
	}
	c.MustFlush()
}

func TestMoveLeavesHeldGroupsAndKeepsTheOrderOfOthers(t *testing.T) {
	c := coretest.Open(t).Client()
	fillGroups(c, "a1 b1 a2 c1 b2 c2 c3")
	c.GiveBack("source", queue.Rejected)
	c.TakeOne("source")
	c.WantMove("source", broker.Address{Queue: "target"}, nil, broker.MoveResult{Moved: 3, HeldBack: 2, Gone: 2})
	coretest.Want(t, "moved", c.Drain("target"), "c1 c2 c3")
}

func TestMoveLeavesAGroupThatAConsumerBeginsMeanwhile(t *testing.T) {
	f := coretest.Open(t)
	c, other := f.Client(), f.Client()
	fillGroups(c, "a1 a2 b1")
	c.WantMove("source", broker.Address{Queue: "target"}, atCall(1, func() { other.TakeOne("source") }),
		broker.MoveResult{Moved: 1, HeldBack: 1, Gone: 1})
}

func TestMoveLeavesTheGroupOfAnUnroutableMessage(t *testing.T) {
	c := coretest.Open(t).Client()
	fillGroups(c, "a1 a2 b1")
	calls := 0
	_, err := c.Ch.Move("source", broker.MoveLimits{Most: math.MaxInt}, func(*message.Message) (broker.Address, bool) {
		calls++
		return broker.Address{Queue: "target"}, calls > 1
	}, func() error { return nil })
	coretest.Want(t, "error", err, nil)
	coretest.Want(t, "moved", c.Drain("target"), "b1")
}
