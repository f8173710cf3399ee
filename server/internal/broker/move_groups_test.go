package broker_test

import (
	"math"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// fillGroups declares the queues "source" and "target". The first gets a message for each word, in the group of its first letter, and with
// rising priorities.
func (c *client) fillGroups(words string) {
	c.durableWith("source", amqp.Table{"x-queue-type": "quorum", "x-message-groups": true, "x-retry-delays": "1h"})
	c.durable("target")
	for i, word := range strings.Fields(words) {
		c.post("", "source", amqp.Properties{DeliveryMode: 2, Priority: uint8(1 + i), Headers: amqp.Table{"x-group-id": word[:1]}}, word)
	}
	c.flush()
}

func TestMoveLeavesHeldGroupsAndKeepsTheOrderOfOthers(t *testing.T) {
	c := open(t).client()
	c.fillGroups("a1 b1 a2 c1 b2 c2 c3")
	c.giveBack("source", queue.Rejected)
	c.takeOne("source")
	c.wantMove("source", broker.Address{Queue: "target"}, nil, broker.MoveResult{Moved: 3, HeldBack: 2, Gone: 2})
	want(t, "moved", c.drain("target"), "c1 c2 c3")
}

func TestMoveLeavesAGroupThatAConsumerBeginsMeanwhile(t *testing.T) {
	f := open(t)
	c, other := f.client(), f.client()
	c.fillGroups("a1 a2 b1")
	c.wantMove("source", broker.Address{Queue: "target"}, atCall(1, func() { other.takeOne("source") }),
		broker.MoveResult{Moved: 1, HeldBack: 1, Gone: 1})
}

func TestMoveLeavesTheGroupOfAnUnroutableMessage(t *testing.T) {
	c := open(t).client()
	c.fillGroups("a1 a2 b1")
	calls := 0
	_, err := c.ch.Move("source", math.MaxInt, func(*message.Message) (broker.Address, bool) {
		calls++
		return broker.Address{Queue: "target"}, calls > 1
	}, func() error { return nil })
	want(t, "error", err, nil)
	want(t, "moved", c.drain("target"), "b1")
}
