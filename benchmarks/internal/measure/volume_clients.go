package measure

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// The clients in this file end with their context. The load generator cannot fill queues in one run and read one of them in another.

const (
	// These count a queue's messages, or a stream's chunks. The official clients' credit of 10 would hold RabbitMQ back, whose
	// chunks are as small as the publishers' batches.
	volumePrefetch = 1000
	volumeAckEvery = 100

	roundsInFlight = 10 // of one message for each stream
)

// interleaved is a backlog whose queues, or streams, have received their messages in turn. The bodies are random, except that each
// ends with the numbers of its queue and message.
type interleaved struct {
	queues, perQueue int
	streams          bool
}

func tenant(queue int) string { return fmt.Sprint("tenant-", queue) }

func labelOf(queue, message int) uint64 { return uint64(queue)<<32 | uint64(message) }

func fillBody(body []byte, random *rand.ChaCha8, queue, message int) {
	_, _ = random.Read(body)
	binary.BigEndian.PutUint64(body[len(body)-8:], labelOf(queue, message))
}

func checkBody(body []byte, queue, message int) error {
	if len(body) < volumeBodySize || binary.BigEndian.Uint64(body[len(body)-8:]) != labelOf(queue, message) {
		return fmt.Errorf("%w: %s has another message in the place of number %d", lab.ErrMessages, tenant(queue), message)
	}
	return nil
}

// persistent is the content header of all bodies.
var persistent = amqp.AppendHeader(nil, volumeBodySize, &amqp.Properties{DeliveryMode: amqp.Persistent})

// openPublisher declares durable queues, and returns a publisher with their keys.
func openPublisher(ctx context.Context, n *volumeNode, queues ...string) (p *client.Publisher, keys []amqp.Keys, err error) {
	c, err := dialAMQP(ctx, asGuest(n.amqp))
	if err != nil {
		return nil, nil, err
	}
	for _, queue := range queues {
		if _, err := c.Ask(&amqp.QueueDeclare{Queue: queue, Durable: true}, amqp.QueueDeclareOkID); err != nil {
			return nil, nil, err
		}
		keys = append(keys, amqp.MakeKeys("", queue))
	}
	p, err = client.NewPublisher(c, client.PublisherConfig{})
	return p, keys, err
}

// fill declares the queues and publishes the backlog.
func (l interleaved) fill(ctx context.Context, n *volumeNode) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if l.streams {
		return l.fillStreams(ctx, n)
	}
	d, err := l.openDealer(ctx, n)
	if err != nil {
		return err
	}
	for range l.perQueue {
		if err := d.deal(ctx, 0); err != nil {
			return err
		}
	}
	return cmp.Or(d.Wait(ctx), d.Close())
}

// dealer publishes to the queues of a backlog in turn.
type dealer struct {
	*client.Publisher
	keys   []amqp.Keys
	random *rand.ChaCha8
	body   []byte
	rounds int
}

// openDealer declares the queues.
func (l interleaved) openDealer(ctx context.Context, n *volumeNode) (*dealer, error) {
	var names []string
	for queue := range l.queues {
		names = append(names, tenant(queue))
	}
	p, keys, err := openPublisher(ctx, n, names...)
	return &dealer{Publisher: p, keys: keys, random: rand.NewChaCha8([32]byte{}), body: make([]byte, volumeBodySize)}, err
}

// deal publishes one message to each queue from first on.
func (d *dealer) deal(ctx context.Context, first int) error {
	for queue := first; queue < len(d.keys); queue++ {
		fillBody(d.body, d.random, queue, d.rounds)
		if _, err := d.Publish(ctx, client.Publishing{Keys: d.keys[queue], Header: persistent, Body: d.body}); err != nil {
			return err
		}
	}
	d.rounds++
	return nil
}

// fillStreams sends each message in a frame of its own.
func (l interleaved) fillStreams(ctx context.Context, n *volumeNode) error {
	c, err := dialStreams(ctx, n.streams)
	for stream := 0; stream < l.queues && err == nil; stream++ {
		if _, err = c.Call(wire.Create, tenant(stream), map[string]string{}); err == nil {
			_, err = c.Call(wire.DeclarePublisher, uint8(stream), "", tenant(stream))
		}
	}
	random, entry := rand.NewChaCha8([32]byte{}), streamtest.Data(string(make([]byte, volumeBodySize)))
	var frames []byte
	for message, confirmed := 0, 0; message < l.perQueue && err == nil; message++ {
		frames = frames[:0]
		for stream := range l.queues {
			fillBody(entry[len(entry)-volumeBodySize:], random, stream, message)
			start := len(frames)
			frames = binary.BigEndian.AppendUint32(append(wire.Begin(frames, wire.Publish, 1), uint8(stream)), 1)
			frames = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(frames, uint64(message)), uint32(len(entry)))
			frames = wire.End(append(frames, entry...), start)
		}
		c.SetTimeout(agedTimeout)
		err = c.Write(frames)
		awaited := message + 1 - min(roundsInFlight, l.perQueue-1-message)
		for confirmed < awaited*l.queues && err == nil {
			var f wire.Frame
			f, err = c.Expect(wire.PublishConfirm)
			f.Uint8()
			confirmed += int(f.Uint32())
		}
	}
	return err
}

// reader subscribes, and reads and checks the messages of one queue or stream. Its connection is already open, so that is not timed.
type reader func() (messages int, err error)

func (l interleaved) openReader(ctx context.Context, n *volumeNode, queue int) (reader, error) {
	if !l.streams {
		return l.openConsumer(ctx, n, queue, nil)
	}
	c, err := dialStreams(ctx, n.streams)
	return func() (int, error) { return l.perQueue, l.replay(c, queue) }, err
}

// openConsumer returns a reader that speaks AMQP 0-9-1.
func (l interleaved) openConsumer(ctx context.Context, n *volumeNode, queue int, arguments amqp.Table) (reader, error) {
	c, err := dialAMQP(ctx, asGuest(n.amqp))
	if err == nil {
		_, err = c.Call(client.FirstChannel, &amqp.BasicQos{PrefetchCount: volumePrefetch}, amqp.BasicQosOkID)
	}
	return func() (int, error) { return l.perQueue, l.drain(&consumer{Conn: c}, queue, arguments) }, err
}

func (l interleaved) drain(c *consumer, queue int, arguments amqp.Table) error {
	err := c.Send(client.FirstChannel, &amqp.BasicConsume{Queue: tenant(queue), Arguments: arguments})
	for err == nil && c.tag < uint64(l.perQueue) {
		var f amqp.Frame
		var ok bool
		switch f, ok, err = c.Next(); {
		case err != nil:
		case !ok:
			c.SetTimeout(agedTimeout)
			err = c.Fill()
		case f.Type == amqp.FrameBody:
			c.tag++
			err = cmp.Or(checkBody(f.Payload, queue, int(c.tag-1)), c.ackEvery(volumeAckEvery))
		default:
			err = client.CloseOf(f)
		}
	}
	if err == nil && c.tag%volumeAckEvery != 0 {
		err = c.ackEvery(1)
	}
	return err
}

func (l interleaved) replay(c *streamclient.Conn, stream int) (wrong error) {
	if _, err := c.Call(wire.Subscribe, uint8(0), tenant(stream), wire.Start{Kind: wire.StartFirst}, uint16(0), 0); err != nil {
		return err
	}
	var unpacked bytes.Buffer
	for next, credit := 0, 0; next < l.perQueue && wrong == nil; credit-- {
		c.SetTimeout(agedTimeout)
		if used := volumePrefetch - credit; used >= volumeAckEvery {
			if err := c.Send(wire.Credit, uint8(0), uint16(used)); err != nil {
				return err
			}
			credit = volumePrefetch
		}
		f, err := c.Expect(wire.Deliver)
		f.Uint8()
		_, entries := f.Chunk()
		if err := cmp.Or(err, f.Err()); err != nil {
			return err
		}
		err = bundle.EachMessage(entries, &unpacked, func(message []byte) {
			wrong = cmp.Or(wrong, checkBody(message, stream, next))
			next++
		})
		wrong = cmp.Or(wrong, err)
	}
	return wrong
}
