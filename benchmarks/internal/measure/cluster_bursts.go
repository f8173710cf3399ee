package measure

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	burstSize = 500 // messages per wait for confirms
	ackEvery  = 100 // divides burstSize, so a burst leaves its queue empty
	bodySize  = 1024
)

// burstLoad sends a fixed rate in bursts to all busy groups. A burst takes one path through the cluster, so batches have the same size on
// any number of nodes.
type burstLoad struct {
	rate int
	// connect opens the paths to each group. Their connections end with ctx.
	connect func(ctx context.Context, c *cluster, leaders []leadership) ([][]burstPath, error)
	groups  [][]burstPath
}

// burstPath is a publisher and its consumer, in any protocol.
type burstPath interface {
	// burst returns once burstSize messages are confirmed and consumed.
	burst(context.Context) error
	close() error
}

// run sends the messages of d to the groups in turn, and returns their number. On a slow machine that takes longer than d.
func (l *burstLoad) run(ctx context.Context, d time.Duration) (messages int, err error) {
	gap, senders := time.Second*burstSize/time.Duration(l.rate), len(l.groups)
	turns := max(1, int(d/gap)/senders)
	began, errs := time.Now(), make([]error, senders)
	var running sync.WaitGroup
	for i, paths := range l.groups {
		running.Go(func() {
			for turn := 0; turn < turns && errs[i] == nil; turn++ {
				if errs[i] = lab.Sleep(ctx, time.Until(began.Add(gap*time.Duration(turn*senders+i)))); errs[i] == nil {
					errs[i] = paths[(turn+i)%len(paths)].burst(ctx)
				}
			}
		})
	}
	running.Wait()
	return turns * senders * burstSize, cmp.Or(errs...)
}

// close ends the connections in good order.
func (l *burstLoad) close() (err error) {
	for _, path := range slices.Concat(l.groups...) {
		err = errors.Join(err, path.close())
	}
	return err
}

// burstLane is a queue with its publisher and its consumer. A message's body begins with its number.
type burstLane struct {
	queue          string
	publisher      *client.Publisher
	consumer       *client.Conn
	sent, received uint64
}

// connect opens the lanes of the virtual host in each busy group.
func (r route) connect(ctx context.Context, c *cluster, leaders []leadership) (groups [][]burstPath, err error) {
	for group := 1; group <= busyGroups; group++ {
		entries := c.nodes
		if !r.relayed {
			entries = []*proc.Node{leaders[group].leader}
		}
		lanes, err := openLanes(ctx, hostName(group), entries)
		if err != nil {
			return nil, fmt.Errorf("connect to %s: %w", hostName(group), err)
		}
		groups = append(groups, lanes)
	}
	return groups, nil
}

// openLanes gives a virtual host a publisher on each of the nodes, with a consumer on the next. The connections end with ctx.
func openLanes(ctx context.Context, vhost string, nodes []*proc.Node) ([]burstPath, error) {
	dial := func(i int) (*client.Conn, error) {
		address := asGuest(nodes[i%len(nodes)].AMQP)
		address.VHost = vhost
		return client.Dial(ctx, address, client.Config{Product: "millrace-bench"})
	}
	var lanes []burstPath
	for i := range nodes {
		consumer, err := dial(i + 1)
		if err != nil {
			return nil, err
		}
		queue := fmt.Sprintf("lane-%d-of-%d", i+1, len(nodes))
		if _, err := consumer.Call(client.FirstChannel, &amqp.QueueDeclare{Queue: queue, Durable: true}, amqp.QueueDeclareOkID); err != nil {
			return nil, err
		}
		if _, err := consumer.Call(client.FirstChannel, &amqp.BasicConsume{Queue: queue}, amqp.BasicConsumeOkID); err != nil {
			return nil, err
		}
		conn, err := dial(i)
		if err != nil {
			return nil, err
		}
		publisher, err := client.NewPublisher(conn, client.PublisherConfig{Window: burstSize})
		if err != nil {
			return nil, err
		}
		lanes = append(lanes, &burstLane{queue: queue, publisher: publisher, consumer: consumer})
	}
	return lanes, nil
}

func (l *burstLane) close() error { return errors.Join(l.publisher.Close(), l.consumer.Close()) }

func (l *burstLane) burst(ctx context.Context) error {
	received := make(chan error, 1)
	go func() { received <- l.receive() }()
	err := l.publish(ctx)
	if err != nil {
		l.consumer.HangUp()
	}
	return cmp.Or(err, <-received)
}

func (l *burstLane) publish(ctx context.Context) error {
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
func (l *burstLane) receive() error {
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
