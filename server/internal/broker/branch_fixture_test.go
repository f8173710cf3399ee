package broker_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

var (
	branchOwner = access.Identity{Name: "owner", ID: 7}
	anOperator  = broker.Decider{Operator: "admin", Peer: "127.0.0.1:1"}
)

// branchID returns an XA branch's ID for a name that starts with x, and a transactional message's for any other.
func branchID(name string) broker.BranchID {
	if strings.HasPrefix(name, "x") {
		return broker.XID(1, name, "")
	}
	return broker.MessageID(branchOwner, name)
}

// workOf returns work that publishes persistent messages to a queue.
func (c *client) workOf(queueName string, bodies ...string) *broker.Work {
	c.f.Helper()
	w := c.VHost().NewWork()
	for _, body := range bodies {
		_, err := c.ch.PublishTo(w, publication("", queueName, persistent, body))
		c.f.succeeds(err)
	}
	return w
}

// acceptNext gets the next n messages of a queue, and accepts them into w.
func (c *client) acceptNext(w *broker.Work, queueName string, n int) *broker.Work {
	c.f.Helper()
	for range n {
		c.f.succeeds(c.get(queueName))
		c.received(1)
		c.f.succeeds(c.ch.AcceptInto(w, c.ch.Last()))
	}
	return w
}

func (c *client) prepareAs(name string, w *broker.Work) {
	c.f.Helper()
	c.f.succeeds(w.Prepare(branchID(name), branchOwner))
}

// stageHeldAs stages a transactional message without a flush.
func (c *client) stageHeldAs(name, exchange, key string, p amqp.Properties, body string) error {
	m := publication(exchange, key, p, body)
	m.Time = c.f.broker.Now()
	_, err := c.ch.PublishHeld(branchID(name), "checks", m)
	return err
}

// holdEach sends a transactional message to a queue for each name, which is also its body.
func (c *client) holdEach(queueName string, names ...string) {
	c.f.Helper()
	for _, name := range names {
		c.f.succeeds(c.stageHeldAs(name, "", queueName, persistent, name))
	}
	c.flush()
}

func (c *client) endEach(commit bool, by broker.Decider, names ...string) {
	c.f.Helper()
	for _, name := range names {
		_, err := c.VHost().Decide(branchID(name), commit, by)
		c.f.succeeds(err)
	}
}

func (c *client) commitEach(names ...string) {
	c.f.Helper()
	c.endEach(true, broker.Decider{}, names...)
}

func (c *client) rollBackEach(names ...string) {
	c.f.Helper()
	c.endEach(false, broker.Decider{}, names...)
}

// branchTable describes all branches: name, outcome, messages and acknowledgements.
func (c *client) branchTable() string {
	var rows []string
	for b := range c.VHost().Branches.List(broker.XABranches | broker.OpenMessages | broker.DecidedMessages) {
		_, name := b.ID.Message()
		if b.ID.IsXA() {
			_, name, _ = b.ID.XID()
		}
		rows = append(rows, fmt.Sprintf("%s %s %d+%d", name, b.Outcome, b.Messages, b.Acks))
	}
	slices.Sort(rows)
	return strings.Join(rows, ", ")
}

// branchRecords counts the records that the hidden queue keeps.
func (c *client) branchRecords() int {
	vh := c.VHost()
	vh.LockQueues()
	defer vh.UnlockQuiet()
	return vh.Topology.Holding[state.HoldingKey{Purpose: queue.ForBranches}].Ready()
}

// awaitAnswers waits until publish number seq has been confirmed or refused, and returns all refusals.
func (c *client) awaitAnswers(seq uint64) (refusals string) {
	c.f.Helper()
	c.sink.await(c.f, "answer", func() bool {
		refusals = strings.Join(c.sink.mu.refusals, " ")
		return c.sink.confirmedLocked(1) >= seq || strings.HasSuffix(refusals, fmt.Sprint(":", seq))
	})
	return refusals
}
