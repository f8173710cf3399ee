package measure

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	backlogQueue   = "backlog"
	smallSize      = 16 // bytes
	reconnectPause = 10 * time.Millisecond
)

// failoverBench measures how long clients wait after the leader is killed.
type failoverBench struct {
	rounds   int
	queued   int
	sessions int
}

func newFailoverBench(flags *flag.FlagSet) *failoverBench {
	b := &failoverBench{}
	flags.IntVar(&b.rounds, "failovers", 100, "failover: how often the leader is killed; failover-sessions: the same, 7 by default")
	flags.IntVar(&b.sessions, "sessions", 100_000, "failover-sessions: persistent MQTT sessions")
	flags.IntVar(&b.queued, "queued", 10_000_000, "failover: messages in the queue")
	return b
}

func (b *failoverBench) measure(ctx context.Context, t *trial) error {
	var times []time.Duration
	err := t.brokers.withCluster(ctx, nil, func(c *cluster, leader *proc.Node) error {
		fill := confirmed()
		fill.Mode, fill.QueueName, fill.Messages, fill.Size, fill.Window = load.ModePublish, backlogQueue, b.queued, load.Bytes(smallSize), 10_000
		if _, err := runLoad(ctx, fill, asGuest(leader.AMQP), nil); err != nil {
			return fmt.Errorf("fill the queue: %w", err)
		}
		p := &publisher{nodes: c.nodes, expected: b.queued}
		for round := range b.rounds {
			killed, took, err := c.killLeader(ctx, p)
			if err == nil {
				err = killed.Start()
			}
			if err != nil {
				return fmt.Errorf("round %d: %w", round+1, err)
			}
			fmt.Fprintf(t.progress, "fail-over %d: %v\n", round+1, took.Round(time.Millisecond))
			times = append(times, took)
		}
		return nil
	})
	if len(times) == 0 {
		return err
	}
	median, p95, longest := scorecard.Percentile(times, 50), scorecard.Percentile(times, 95), scorecard.Percentile(times, 100)
	t.sheet.Table("From kill -9 of the leader to a client's next confirm", "messages queued", "rounds", "median", "p95", "max")
	t.sheet.Row(fmt.Sprint(b.queued), fmt.Sprint(len(times)), seconds(median), seconds(p95), seconds(longest))
	t.sheet.Target(p95 < time.Second, "p95 is %s; the target is under 1 s", seconds(p95))
	t.sheet.Target(longest < 2*time.Second, "the maximum is %s; the target is under 2 s", seconds(longest))
	return err
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }

// killLeader kills the leader under a publishing client. It returns that node, and the time until the client's first confirm on a new
// connection.
func (c *cluster) killLeader(ctx context.Context, p *publisher) (*proc.Node, time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*proc.ClusterTimeout)
	defer cancel()
	leader, err := c.nodes.AwaitReady(ctx)
	if err != nil {
		return nil, 0, err
	}
	// A node that has just started does not vote. The random part spreads the kills over the heartbeat interval and the checkpoints.
	if err := lab.Sleep(ctx, 500*time.Millisecond+rand.N(200*time.Millisecond)); err != nil {
		return nil, 0, err
	}
	if err := p.reconnect(ctx); err != nil {
		return nil, 0, err
	}
	defer func() { p.conn.HangUp() }()
	killed := time.Now()
	if err := leader.Process.Cmd.Process.Kill(); err != nil {
		return nil, 0, err
	}
	for p.publish(ctx) == nil { // until the client notices
	}
	p.conn.HangUp()
	if err := p.reconnect(ctx); err != nil {
		return nil, 0, err
	}
	took := time.Since(killed)
	leader.Kill() // waits for the exit
	return leader, took, nil
}

// publisher is a client that knows all nodes, and tries them in turn.
type publisher struct {
	nodes    []*proc.Node
	next     int
	conn     *client.Publisher
	expected int // confirmed messages, which the queue must hold
}

// node returns the node of the latest attempt to connect.
func (p *publisher) node() *proc.Node { return p.nodes[p.next%len(p.nodes)] }

// reconnect returns once a message has been confirmed on a new connection.
func (p *publisher) reconnect(ctx context.Context) error {
	for {
		p.next++
		err := p.connect(ctx, p.node())
		if err == nil || errors.Is(err, lab.ErrMessages) {
			return err
		}
		if late := lab.Sleep(ctx, reconnectPause); late != nil {
			return errors.Join(late, err)
		}
	}
}

func (p *publisher) connect(ctx context.Context, n *proc.Node) (err error) {
	conn, err := client.Dial(ctx, asGuest(n.AMQP), client.Config{})
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			conn.HangUp()
		}
	}()
	answer, err := conn.Call(client.FirstChannel, &amqp.QueueDeclare{Queue: backlogQueue, Durable: true, Arguments: confirmed().Arguments}, amqp.QueueDeclareOkID)
	if err != nil {
		return err
	}
	if count := int(answer.(*amqp.QueueDeclareOk).MessageCount); count < p.expected {
		return fmt.Errorf("%w: the queue has %d of %d", lab.ErrMessages, count, p.expected)
	}
	next, err := client.NewPublisher(conn, client.PublisherConfig{Window: 1})
	if err != nil {
		return err
	}
	p.conn = next
	return p.publish(ctx)
}

// publish sends one persistent message and waits for its confirm.
func (p *publisher) publish(ctx context.Context) error {
	header := amqp.AppendHeader(nil, smallSize, &amqp.Properties{DeliveryMode: amqp.Persistent})
	if _, err := p.conn.Publish(ctx, client.Publishing{Keys: amqp.MakeKeys("", backlogQueue), Header: header, Body: make([]byte, smallSize)}); err != nil {
		return err
	}
	if err := p.conn.Wait(ctx); err != nil {
		return err
	}
	p.expected++
	return nil
}
