package coretest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// BranchOwner prepares the branches of tests, and AnOperator decides them.
var (
	BranchOwner = access.Identity{Name: "owner", ID: 7}
	AnOperator  = broker.Decider{Operator: "admin", Peer: "127.0.0.1:1"}
)

// BranchID returns an XA branch's ID for a name that starts with x, and a transactional message's for any other.
func BranchID(name string) broker.BranchID {
	if strings.HasPrefix(name, "x") {
		return broker.XID(1, name, "")
	}
	return broker.MessageID(BranchOwner, name)
}

// WorkOf returns work that publishes persistent messages to a queue.
func (c *Client) WorkOf(queueName string, bodies ...string) *broker.Work {
	c.F.Helper()
	w := c.VHost().NewWork()
	for _, body := range bodies {
		_, err := c.Ch.PublishTo(w, Publication("", queueName, Persistent, body))
		c.F.Succeeds(err)
	}
	return w
}

// AcceptNext gets the next n messages of a queue, and accepts them into w.
func (c *Client) AcceptNext(w *broker.Work, queueName string, n int) *broker.Work {
	c.F.Helper()
	for range n {
		c.F.Succeeds(c.Get(queueName))
		c.Received(1)
		c.F.Succeeds(c.Ch.AcceptInto(w, c.Ch.Last()))
	}
	return w
}

// PrepareAs prepares the work as the branch with that name.
func (c *Client) PrepareAs(name string, w *broker.Work) {
	c.F.Helper()
	c.F.Succeeds(w.Prepare(BranchID(name), BranchOwner))
}

// StageHeldAs stages a transactional message without a flush.
func (c *Client) StageHeldAs(name, exchange, key string, p amqp.Properties, body string) error {
	m := Publication(exchange, key, p, body)
	m.Time = c.F.Broker.Now()
	_, err := c.Ch.PublishHeld(BranchID(name), "checks", m)
	return err
}

// HoldEach sends a transactional message to a queue for each name, which is also its body.
func (c *Client) HoldEach(queueName string, names ...string) {
	c.F.Helper()
	for _, name := range names {
		c.F.Succeeds(c.StageHeldAs(name, "", queueName, Persistent, name))
	}
	c.MustFlush()
}

// EndEach commits or rolls back the named branches.
func (c *Client) EndEach(commit bool, by broker.Decider, names ...string) {
	c.F.Helper()
	for _, name := range names {
		_, err := c.VHost().Decide(BranchID(name), commit, by)
		c.F.Succeeds(err)
	}
}

// CommitEach commits the named branches.
func (c *Client) CommitEach(names ...string) {
	c.F.Helper()
	c.EndEach(true, broker.Decider{}, names...)
}

// RollBackEach rolls back the named branches.
func (c *Client) RollBackEach(names ...string) {
	c.F.Helper()
	c.EndEach(false, broker.Decider{}, names...)
}

// BranchTable describes all branches: name, outcome, messages and acknowledgements.
func (c *Client) BranchTable() string {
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

// WithCheckBacks runs a test in fake time. Check-backs come after 10, 30 and 70 seconds, unless cfg says otherwise.
func WithCheckBacks(t *testing.T, cfg broker.Config, test func(t *testing.T, f *Fixture, c *Client)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg.Checks, cfg.Alarms = cmp.Or(cfg.Checks, 3), alarm.Config{Every: time.Hour}
		cfg.Replicate = func(committed func()) { go committed() } // the times are exact, so MILLRACE_LAG must not add to them
		f := OpenWith(t, cfg).UseHeaders()
		c := f.Client()
		c.Durable("orders")
		c.Durable("checks")
		test(t, f, c)
	})
}

// Elapse lets fake time pass.
func Elapse(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// UseHeaders turns on x-transaction-id and x-sequence in the virtual host /.
func (f *Fixture) UseHeaders() *Fixture {
	f.Helper()
	v, _ := f.Broker.Access().VHost("/")
	v.Headers = access.HeaderUses{TransactionID: access.HeaderOn, Sequence: access.HeaderOn}
	f.Succeeds(f.Broker.ChangeAccess(access.PutVHost{VHost: v}))
	return f
}
