package simtest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

// history is what the brokers retain. The ledger must copy each record before it leaves the history.
const history, copyEvery = 2 * time.Second, 500 * time.Millisecond

// clients use one group, on every machine that believes that it leads. They leave the queue "kept" alone, and consume "jobs".
type clients struct {
	*simtest.Sim
	group  int
	ledger *conservation.Ledger
	idle   atomic.Bool // publishers slow down, which saves CPU time while a long fault lasts

	mu struct {
		sync.Mutex
		newest    *simtest.Server // the leader with the highest term
		confirmed []string
		consumed  map[string]bool
		fresh     map[string]bool // delivered without the redelivered flag
	}
}

func newClients(s *simtest.Sim, group int) *clients {
	c := &clients{Sim: s, group: group, ledger: conservation.NewLedger(func(body []byte) string { return string(body[:min(len(body), 32)]) })}
	c.mu.consumed, c.mu.fresh = make(map[string]bool), make(map[string]bool)
	return c
}

// start declares the queues, and runs the clients until ctx ends.
func (c *clients) start(ctx context.Context, running *sync.WaitGroup) {
	c.onLeader("the queues", func(client *simtest.Client) error {
		_, err := client.DeclareQueue(topology.QueueDeclaration{Name: "jobs", Durable: true})
		return errors.Join(err, client.DeclareQueues())
	})
	for _, m := range c.Machines {
		sent, term := 0, uint64(0)
		declare := func(ctx context.Context, client *simtest.Client) error {
			if client.Server.Term != term {
				term = client.Server.Term
				c.wantNoTransientQueues(client)
			}
			return changeTopology(ctx, client)
		}
		publish := func(ctx context.Context, client *simtest.Client) error { return c.publish(ctx, client, m.Name, &sent) }
		for _, work := range []func(context.Context, *simtest.Client) error{publish, c.work, declare} {
			running.Go(func() {
				for chans.Sleep(ctx, 50*time.Millisecond) {
					_ = m.ConnectGroup(c.group, func(client *simtest.Client) error { return work(ctx, client) }) // faults end connections
				}
			})
		}
	}
	running.Go(func() {
		for chans.Sleep(ctx, copyEvery) {
			_ = c.copyLog() // the leader may have failed
		}
	})
}

// onLeader calls use until it succeeds. Leadership may be returning to the preferred node.
func (c *clients) onLeader(what string, use func(*simtest.Client) error) {
	c.Helper()
	c.Await(what, func() bool { return c.LeaderOf(c.group).ConnectGroup(c.group, use) == nil })
}

// wait reports whether a client should go on after a pause.
func wait(ctx context.Context, client *simtest.Client, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-client.Closing():
	case <-time.After(d):
		return true
	}
	return false
}

// publish sends messages such as "kept a 000012", which name their queue and their machine.
func (c *clients) publish(ctx context.Context, client *simtest.Client, machine string, sent *int) error {
	for wait(ctx, client, 60*time.Millisecond) {
		if c.idle.Load() && rand.IntN(3) > 0 {
			continue
		}
		*sent++
		queue := []string{"kept", "jobs"}[*sent%2]
		body := fmt.Sprintf("%s %s %06d", queue, machine, *sent)
		if err := client.Publish(queue, body, 2*time.Second); err != nil {
			return err
		}
		c.ledger.Confirm(body)
		c.mu.Lock()
		c.mu.confirmed = append(c.mu.confirmed, body)
		c.mu.Unlock()
		if *sent%25 == 0 {
			if err := client.Churn(1); err != nil {
				return err
			}
		}
	}
	return nil
}

// work holds up to three jobs, and acks them out of order. So a fault finds some unacked.
func (c *clients) work(ctx context.Context, client *simtest.Client) error {
	var held []simtest.Delivery
	err := client.Subscribe("jobs", 10)
	for err == nil && ctx.Err() == nil {
		var d simtest.Delivery
		if d, err = c.receive(client, 300*time.Millisecond); err == nil {
			held = append(held, d)
		}
		if idle := errors.Is(err, simtest.ErrTimeout); len(held) > 3 || idle && len(held) > 0 {
			i := rand.IntN(len(held))
			err = c.ack(client, held[i])
			held = slices.Delete(held, i, i+1)
		} else if idle {
			err = nil
		}
	}
	return err
}

func (c *clients) receive(client *simtest.Client, timeout time.Duration) (simtest.Delivery, error) {
	d, err := client.Receive(timeout)
	if err == nil && !d.Redelivered {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.mu.fresh[d.Body] {
			c.Errorf("group %d: %q was delivered twice without the redelivered flag", c.group, d.Body)
		}
		c.mu.fresh[d.Body] = true
	}
	return d, err
}

func (c *clients) ack(client *simtest.Client, d simtest.Delivery) error {
	c.ledger.Consume(d.Body)
	c.mu.Lock()
	c.mu.consumed[d.Body] = true
	c.mu.Unlock()
	return client.Ack(d)
}

// changeTopology makes and deletes other kinds of queues, so that the digests have more to compare.
func changeTopology(ctx context.Context, client *simtest.Client) (err error) {
	declarations := []topology.QueueDeclaration{
		{Name: "plain", Durable: true},
		{Name: "transient"},
		{Name: "exclusive", Durable: true, Exclusive: true},
		{Name: "stream", Durable: true, Arguments: amqp.Table{"x-queue-type": "stream"}},
		{Name: "priority", Durable: true, Arguments: amqp.Table{"x-max-priority": int32(3)}},
		{Name: "expiring", Durable: true, Arguments: amqp.Table{
			"x-message-ttl": int32(700), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "churn",
		}},
	}
	for err == nil && wait(ctx, client, 400*time.Millisecond) {
		d := declarations[rand.IntN(len(declarations))]
		if _, err = client.DeclareQueue(d); err != nil {
			break
		}
		switch rand.IntN(5) {
		case 0:
			_, err = client.DeleteQueue(d.Name, false, false)
		case 1:
			err = client.BindQueue("amq.topic", d.Name, fmt.Sprint("key.", rand.IntN(4)), nil)
		default:
			err = client.Publish(d.Name, "other", 2*time.Second)
		}
	}
	return err
}

// wantNoTransientQueues checks a new leader. Digests cannot: a replay of its log would keep the queues that it has forgotten to delete.
func (c *clients) wantNoTransientQueues(client *simtest.Client) {
	for _, name := range []string{"transient", "exclusive"} {
		if _, err := client.DeclareQueue(topology.QueueDeclaration{Name: name, Passive: true, AcceptsAny: true}); err == nil {
			c.Errorf("group %d: the queue %q has survived into term %d", c.group, name, client.Server.Term)
		}
	}
}

// promoted makes a new leader the source of the ledger, before it can remove any record.
func (c *clients) promoted(s *simtest.Server) {
	c.mu.Lock()
	if c.mu.newest == nil || s.Term > c.mu.newest.Term {
		c.mu.newest = s
	}
	c.mu.Unlock()
	_ = c.copyLog() // the newest leader may have failed
}

func (c *clients) copyLog() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ledger.ReadLog(c.group, c.mu.newest.Machine.Data)
}

// check empties both queues, and accounts for each confirmed message. The other clients must have left.
func (c *clients) check() {
	var kept []string
	c.onLeader("the contents of a queue", func(client *simtest.Client) (err error) {
		kept, err = client.Bodies("kept")
		return err
	})
	for _, m := range c.Machines {
		own := slices.DeleteFunc(slices.Clone(kept), func(body string) bool { return !strings.HasPrefix(body, "kept "+m.Name) })
		if !slices.IsSorted(own) || len(slices.Compact(slices.Clone(own))) != len(own) {
			c.Errorf("group %d: the messages that %s took are doubled or out of order: %q", c.group, m.Name, own)
		}
	}
	c.onLeader("empty queues", c.drain)
	c.Must(c.copyLog())
	c.mu.Lock()
	defer c.mu.Unlock()
	if lost := slices.DeleteFunc(slices.Clone(c.mu.confirmed), func(body string) bool { return c.mu.consumed[body] }); len(lost) > 0 {
		c.Errorf("group %d: confirmed messages are lost: %q", c.group, lost)
	}
	if fates, err := c.ledger.Judge(); err != nil {
		c.Errorf("group %d: %v", c.group, err)
	} else if fates[conservation.Consumed] < 10 {
		c.Errorf("group %d: only %d messages were confirmed and consumed", c.group, fates[conservation.Consumed])
	}
}

func (c *clients) drain(client *simtest.Client) error {
	err := errors.Join(client.Subscribe("kept", 0), client.Subscribe("jobs", 0))
	for err == nil {
		var d simtest.Delivery
		if d, err = c.receive(client, copyEvery); err == nil {
			err = c.ack(client, d)
		}
	}
	if !errors.Is(err, simtest.ErrTimeout) {
		return err
	}
	for _, name := range []string{"kept", "jobs"} { // a handover pauses deliveries
		if info, err := client.DeclareQueue(topology.QueueDeclaration{Name: name, Passive: true}); err != nil || info.Ready > 0 {
			return errors.Join(err, simtest.ErrTimeout)
		}
	}
	return errors.Join(client.Publish("churn", "the acks are safe once this is confirmed", time.Second), c.copyLog())
}
