package measure

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
)

const (
	burstSize = 500 // messages per wait for confirms
	ackEvery  = 100 // divides burstSize, so a burst leaves its queue empty
	bodySize  = 1024
)

// burstLoad sends a fixed rate in bursts. A burst takes one path through the cluster, so batches have the same size on any number of nodes.
type burstLoad struct {
	rate    int
	relayed bool // clients use all nodes, and not only their leaders
	hosts   [][]*lane
}

// lane is a queue with its publisher and its consumer. A message's body begins with its number.
type lane struct {
	queue          string
	publisher      *client.Publisher
	consumer       *client.Conn
	sent, received uint64
}

func (l *burstLoad) connect(ctx context.Context, c *cluster, leaders []leadership) error {
	for group := 1; group <= busyGroups; group++ {
		entries := c.nodes
		if !l.relayed {
			entries = []*proc.Node{leaders[group].leader}
		}
		if err := l.addHost(ctx, hostName(group), entries); err != nil {
			return fmt.Errorf("connect to %s: %w", hostName(group), err)
		}
	}
	return nil
}

// addHost adds a virtual host. It gets a publisher on each of the nodes, with a consumer on the next. The connections end with ctx.
func (l *burstLoad) addHost(ctx context.Context, vhost string, nodes []*proc.Node) error {
	dial := func(i int) (*client.Conn, error) {
		address := asGuest(nodes[i%len(nodes)].AMQP)
		address.VHost = vhost
		return client.Dial(ctx, address, client.Config{Product: "millrace-bench"})
	}
	var lanes []*lane
	for i := range nodes {
		consumer, err := dial(i + 1)
		if err != nil {
			return err
		}
		queue := fmt.Sprintf("lane-%d-of-%d", i+1, len(nodes))
		if _, err := consumer.Call(client.FirstChannel, &amqp.QueueDeclare{Queue: queue, Durable: true}, amqp.QueueDeclareOkID); err != nil {
			return err
		}
		if _, err := consumer.Call(client.FirstChannel, &amqp.BasicConsume{Queue: queue}, amqp.BasicConsumeOkID); err != nil {
			return err
		}
		conn, err := dial(i)
		if err != nil {
			return err
		}
		publisher, err := client.NewPublisher(conn, client.PublisherConfig{Window: burstSize})
		if err != nil {
			return err
		}
		lanes = append(lanes, &lane{queue: queue, publisher: publisher, consumer: consumer})
	}
	l.hosts = append(l.hosts, lanes)
	return nil
}

func (l *burstLoad) run(ctx context.Context, d time.Duration) (messages int, err error) {
	return sendBursts(ctx, d, l.rate, len(l.hosts), func(i, turn int) error { return l.hosts[i][(turn+i)%len(l.hosts[i])].burst(ctx) })
}

// sendBursts has some senders take turns for d, and returns the number of their messages.
func sendBursts(ctx context.Context, d time.Duration, rate, senders int, burst func(sender, turn int) error) (messages int, err error) {
	gap := time.Second * burstSize / time.Duration(rate)
	turns := max(1, int(d/gap)/senders)
	began, errs := time.Now(), make([]error, senders)
	var running sync.WaitGroup
	for i := range senders {
		running.Go(func() {
			for turn := 0; turn < turns && errs[i] == nil; turn++ {
				if errs[i] = lab.Sleep(ctx, time.Until(began.Add(gap*time.Duration(turn*senders+i)))); errs[i] == nil {
					errs[i] = burst(i, turn)
				}
			}
		})
	}
	running.Wait()
	return turns * senders * burstSize, cmp.Or(errs...)
}

// close ends the connections in good order.
func (l *burstLoad) close() (err error) {
	for _, lanes := range l.hosts {
		for _, lane := range lanes {
			err = errors.Join(err, lane.publisher.Close(), lane.consumer.Close())
		}
	}
	return err
}

func (l *lane) burst(ctx context.Context) error {
	received := make(chan error, 1)
	go func() { received <- l.receive() }()
	err := l.publish(ctx)
	if err != nil {
		l.consumer.HangUp()
	}
	return cmp.Or(err, <-received)
}

func (l *lane) publish(ctx context.Context) error {
	m := client.Publishing{
		Keys:   amqp.MakeKeys("", l.queue),
		Header: amqp.AppendHeader(nil, bodySize, &amqp.Properties{DeliveryMode: amqp.Persistent}),
		Body:   make([]byte, bodySize),
	}
	for range burstSize {
		l.sent++
		binary.BigEndian.PutUint64(m.Body, l.sent)
		if _, err := l.publisher.Publish(ctx, m); err != nil {
			return err
		}
	}
	return l.publisher.Wait(ctx)
}

// receive checks and acks the messages of one burst.
func (l *lane) receive() error {
	l.consumer.SetTimeout(proc.ClusterTimeout)
	for last := l.received + burstSize; l.received < last; {
		f, ok, err := l.consumer.Next()
		switch {
		case err != nil:
		case !ok:
			if err = l.consumer.Fill(); err != nil {
				err = fmt.Errorf("wait for message %d of %s: %w", l.received+1, l.queue, err)
			}
		case f.Type != amqp.FrameBody:
			err = client.CloseOf(f)
		case len(f.Payload) != bodySize || binary.BigEndian.Uint64(f.Payload) != l.received+1:
			err = fmt.Errorf("%w: %s did not deliver message %d next", lab.ErrMessages, l.queue, l.received+1)
		default:
			if l.received++; l.received%ackEvery == 0 {
				err = l.consumer.Send(client.FirstChannel, &amqp.BasicAck{DeliveryTag: l.received, Multiple: true})
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
