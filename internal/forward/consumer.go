package forward

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	// MaxBody is the size of the largest message that a [Consumer] takes. No RabbitMQ can be set to take a larger one.
	MaxBody = 512 << 20
	// MaxOriginPrefetch limits the prefetch at a broker that tells origins. Sequence numbers that are in flight must be close together.
	MaxOriginPrefetch = 2500
	// backlogChannel is where the queue's length is asked for, so that a refusal does not end the consumer.
	backlogChannel = client.FirstChannel + 1
	backlogEvery   = 2 * time.Second
	// farewell is how long a broker may take to agree to the end of a connection.
	farewell = time.Second
)

// ConsumerConfig is what a [Consumer] asks of its broker.
type ConsumerConfig struct {
	Queue     string
	Tag       string // "" is "millrace"
	Prefetch  int    // 0 is DefaultPrefetch
	NoAck     bool
	Arguments amqp.Table
	Transfer  bool // adds amqp.TransferArgument and amqp.OriginArgument if the broker has them
	Records   bool // adds amqp.RecordArgument to those
	Paused    bool // nothing is consumed before Resume

	// Backlog is told how many messages are ready in the queue, every few seconds while messages flow and once after that. It may be nil.
	Backlog func(messages int64)
}

// Follower is a network connection that may lead to a broker in this process.
type Follower interface {
	// Follow returns a function that finds the [Message.Stored] of each later delivery in turn, or nil.
	Follow() func(tag uint64) erasure.Stored
}

// Consumer is a [Source] on an AMQP 0-9-1 connection.
type Consumer struct {
	conn      *client.Conn
	consume   amqp.BasicConsume
	backlog   func(messages int64)
	transfers bool // the source is a queue of Millrace

	stored func(tag uint64) erasure.Stored // see [Follower]; may be nil

	reading   chan struct{} // a lock, which Receive and Close take to read; it guards the next two
	assembler Assembler
	unasked   bool // the broker has refused to tell the queue's length

	ended atomic.Bool                // nothing more can be read
	shut  atomic.Bool                // the broker has closed the channel
	ask   atomic.Pointer[time.Timer] // set while a question for the queue's length is due
	ack   []byte                     // owned by the caller of Ack

	syncs struct { // a leaf
		sync.Mutex
		unanswered []func() // oldest first
	}

	mu struct { // held across a write, which keeps the methods in the order of the calls
		sync.Mutex
		paused bool
	}
}

// Consume takes over a connection, also if it fails, and consumes on its first channel.
func Consume(conn *client.Conn, config ConsumerConfig) (*Consumer, error) {
	c := &Consumer{conn: conn, backlog: config.Backlog, reading: make(chan struct{}, 1), consume: amqp.BasicConsume{
		Queue: config.Queue, ConsumerTag: cmp.Or(config.Tag, "millrace"), NoAck: config.NoAck, Arguments: config.Arguments,
	}}
	if c.transfers = config.Transfer && conn.Transfers(); c.transfers {
		c.consume.Arguments = amqp.Table{amqp.TransferArgument: true}
		if conn.Stamps() && !config.NoAck {
			c.consume.Arguments[amqp.OriginArgument], config.Prefetch = true, min(config.Prefetch, MaxOriginPrefetch)
			c.consume.Arguments[amqp.MovedArgument] = true
			if config.Records {
				c.consume.Arguments[amqp.RecordArgument] = true
			}
		}
		maps.Copy(c.consume.Arguments, config.Arguments)
	}
	if f, ok := conn.NetConn().(Follower); ok {
		c.stored = f.Follow()
	}
	c.mu.paused = config.Paused
	conn.AcceptFrames(client.MaxReceivedHeader)
	if err := c.start(cmp.Or(config.Prefetch, DefaultPrefetch)); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Consumer) start(prefetch int) error {
	c.conn.SetTimeout(client.CallTimeout)
	defer c.conn.SetTimeout(0)
	_, err := c.conn.Call(client.FirstChannel, &amqp.BasicQos{PrefetchCount: uint16(min(prefetch, math.MaxUint16))}, amqp.BasicQosOkID)
	if err == nil && c.backlog != nil {
		_, err = c.conn.Call(backlogChannel, &amqp.ChannelOpen{}, amqp.ChannelOpenOkID)
	}
	if err == nil && !c.mu.paused {
		_, err = c.conn.Call(client.FirstChannel, &c.consume, amqp.BasicConsumeOkID)
	}
	return err
}

// Pause cancels the consumer. Messages on their way still arrive. Any goroutine may call it, and more than once.
func (c *Consumer) Pause() error {
	return c.setPaused(true, &amqp.BasicCancel{ConsumerTag: c.consume.ConsumerTag})
}

// Resume undoes Pause, and adds arguments to the configured ones until the next Pause. If the broker refuses, Receive fails.
func (c *Consumer) Resume(arguments amqp.Table) error {
	consume := c.consume
	if len(arguments) > 0 {
		consume.Arguments = maps.Clone(arguments)
		maps.Copy(consume.Arguments, c.consume.Arguments)
	}
	return c.setPaused(false, &consume)
}

func (c *Consumer) setPaused(paused bool, method amqp.Method) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.paused == paused {
		return nil
	}
	c.mu.paused = paused
	return c.conn.Send(client.FirstChannel, method)
}

// Receive implements [Source].
func (c *Consumer) Receive(m *Message) error {
	c.reading <- struct{}{}
	defer func() { <-c.reading }()
	if c.ended.Load() {
		return errClosed
	}
	err := c.read(m)
	if err == nil {
		m.Due, m.Moved, m.Scope = c.transfers, m.Origin.Moved, m.Origin.Message
		if c.stored != nil {
			m.Stored = c.stored(m.Tag)
		}
		c.askLater()
		return nil
	}
	closed, ok := errors.AsType[*client.Closed](err)
	switch {
	case !ok || closed.What == "connection":
		c.ended.Store(true)
	case closed.What == "channel":
		c.shut.Store(true)
	default:
		return fmt.Errorf("%w of queue %q, which was probably deleted", ErrCancelled, c.consume.Queue)
	}
	if err == io.EOF {
		return errors.New("the broker disconnected without closing the connection")
	}
	return err
}

// ErrCancelled matches the error of a consumer that its broker has ended.
var ErrCancelled = errors.New("the broker cancelled the consumer")

var errClosed = errors.New("the connection is closed")

func (c *Consumer) read(m *Message) error {
	for {
		f, ok, err := c.conn.Next()
		switch {
		case err != nil:
		case !ok:
			err = c.conn.Fill()
		case f.Channel == backlogChannel:
			c.answered(f)
		case f.Type == amqp.FrameMethod && amqp.PeekMethod(f.Payload) == amqp.ConnectionCloseOkID:
			err = errClosed
		case f.Type == amqp.FrameMethod && amqp.PeekMethod(f.Payload) == amqp.QueueDeclareOkID:
			c.synced()
		default:
			if err = client.CloseOf(f); err != nil || f.Channel != client.FirstChannel {
				break
			}
			if ok, err = c.assembler.Add(f, m); ok {
				return nil
			}
			if c.assembler.size > MaxBody {
				err = fmt.Errorf("a message has %d bytes; the limit is %d", c.assembler.size, MaxBody)
			}
		}
		if err != nil {
			return err
		}
	}
}

// askLater makes sure that the queue's length is asked for soon. Nothing is asked while no messages come.
func (c *Consumer) askLater() {
	if c.backlog == nil || c.unasked || c.ask.Load() != nil {
		return
	}
	c.ask.Store(time.AfterFunc(backlogEvery, func() {
		_ = c.conn.Send(backlogChannel, &amqp.QueueDeclare{Queue: c.consume.Queue, Passive: true}) // Receive learns of a failure too
		c.ask.Store(nil)
	}))
}

// answered takes a frame of the channel on which the queue's length is asked for.
func (c *Consumer) answered(f amqp.Frame) {
	if f.Type != amqp.FrameMethod || c.backlog == nil {
		return
	}
	method, _ := amqp.DecodeMethod(f.Payload)
	if queue, ok := method.(*amqp.QueueDeclareOk); ok {
		c.backlog(int64(queue.MessageCount))
	} else {
		c.unasked = true
	}
}

// Ack implements [Source].
func (c *Consumer) Ack(tag uint64) error {
	if c.ended.Load() || c.shut.Load() {
		return errClosed
	}
	c.ack = amqp.BeginFrame(c.ack[:0], amqp.FrameMethod, client.FirstChannel)
	c.ack = amqp.EndFrame((&amqp.BasicAck{DeliveryTag: tag, Multiple: true}).Append(c.ack), 0)
	return c.conn.Write(c.ack)
}

// Sync asks a broker that tells origins to make the acknowledgements so far safe. Receive calls done when it has. Only the caller of Ack may
// call Sync.
func (c *Consumer) Sync(done func()) error {
	c.syncs.Lock()
	c.syncs.unanswered = append(c.syncs.unanswered, done)
	c.syncs.Unlock()
	return c.conn.Send(client.FirstChannel, &amqp.QueueDeclare{Passive: true, Arguments: amqp.Table{amqp.SettledArgument: true}})
}

func (c *Consumer) synced() {
	done := func() {}
	c.syncs.Lock()
	if len(c.syncs.unanswered) > 0 {
		done, c.syncs.unanswered = c.syncs.unanswered[0], c.syncs.unanswered[1:]
	}
	c.syncs.Unlock()
	done()
}

// Close implements [Source].
func (c *Consumer) Close() {
	defer time.AfterFunc(farewell, c.conn.HangUp).Stop()
	var goodbye sync.WaitGroup
	if !c.ended.Load() {
		// The broker may not read before it has written the messages that are on their way.
		goodbye.Go(func() { _ = c.conn.Send(0, client.Goodbye()) })
	}
	c.reading <- struct{}{}
	if !c.ended.Swap(true) {
		_, _ = c.conn.Await(amqp.ConnectionCloseOkID, func(amqp.Frame) error { return nil }) // without it, some messages may come again
	}
	if timer := c.ask.Load(); timer != nil {
		timer.Stop()
	}
	<-c.reading
	c.conn.HangUp()
	goodbye.Wait()
}
