package streams

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/units"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// conn is one connection. Its reader owns all fields unless noted otherwise.
type conn struct {
	frontend.AMQPConn
	server    *Server // immutable
	cfg       *Config // immutable
	relayedBy string

	step     step
	login    access.Login
	frameMax int
	session  *broker.Session
	address  string // that Metadata names

	resolving int // requests that wait for the cold part of a stream

	// Only the reader changes the maps, so it reads them without the lock.
	mu struct {
		sync.Mutex
		publishers    map[uint8]*publisher
		subscriptions map[uint8]*subscription
	}

	large    int // the size of the incomplete frame for which memory is reserved, or 0
	reserved int

	gathered gathered
	confirms confirms
	credits  creditRun

	correlation uint32 // of the last request to the client
	deliverV2   bool

	sending sending // owned by the writer
}

// HandleInput implements [frontend.Protocol].
func (c *conn) HandleInput() error {
	for {
		in, err := &c.In, error(nil)
		if c.Phase == frontend.Running && c.Postponing() {
			if in, err = c.NextInput(in, c, c.flush); err != nil {
				return err
			}
		}
		input := in.Unread()
		size := wire.Size(input)
		if err := c.checkSize(input, size); err != nil {
			return err
		}
		if size == 0 || size > len(input) {
			return c.expect(size)
		}
		in.Advance(size)
		if err = c.handleFrame(wire.Parse(input[:size])); err == nil && c.Phase == frontend.Running {
			err = c.AfterFrame(c.flush)
		}
		if err != nil {
			return err
		}
	}
}

// Classify implements [frontend.Classifier]. Consumers go on while publishers wait.
func (c *conn) Classify(input []byte) (channel uint16, class frontend.FrameClass, size int) {
	if size = wire.Size(input); size < wire.HeadSize || size > len(input) || c.checkSize(input, size) != nil {
		return 0, frontend.Command, 0
	}
	switch wire.Parse(input).Key {
	case wire.Publish:
		return 0, frontend.Publish, size
	case wire.DeclarePublisher, wire.DeletePublisher, wire.QuerySequence:
		return 0, frontend.Command, size
	case wire.Close:
		return 0, frontend.Last, size
	}
	return 0, frontend.Heartbeat, size
}

func (c *conn) handleFrame(f wire.Frame) error {
	c.credits.other = c.credits.other || f.Key != wire.Credit
	switch {
	case f.Version == 0 || f.Version > f.Key.MaxVersion():
		return unknownFrame(&f)
	case f.Key == wire.Heartbeat:
		return nil
	case f.Key == wire.Close:
		return c.closedByClient(&f)
	case c.Phase == frontend.Opening:
		return c.handshake(&f)
	case f.Key == wire.Publish:
		return c.publish(&f)
	case f.Key == wire.Credit:
		return c.credit(&f)
	}
	if err := c.flush(); err != nil { // a command sees the publishes before it
		return err
	}
	switch f.Key {
	case wire.StoreOffset:
		return c.storeOffset(&f)
	case wire.ConsumerUpdate, wire.ConsumerUpdate | wire.Response: // the Go client leaves out the bit
		return c.updateAnswered(&f)
	}
	r := &request{Frame: f}
	r.correlation = r.Uint32()
	if err := c.respond(r, c.execute(r)); err != nil {
		return err
	}
	return c.Out.AwaitDrain() // a small request can have a large response
}

// FinishInput implements [frontend.Protocol].
func (c *conn) FinishInput() error {
	if err := c.flush(); err != nil {
		return err
	}
	if err := c.Requests.Handle(); err != nil {
		return err
	}
	c.Client.Handled()
	c.MustPay = true
	if err := c.AfterFrame(c.flush); err != nil {
		return err
	}
	if len(c.In.Unread()) > 0 {
		c.ExpectMore()
	}
	if c.reserved > 0 && c.large == 0 {
		c.releaseLarge()
		c.In.Shrink()
	}
	c.Recount(&c.In, c.PostponedBytes()+c.gathered.memory()+c.confirms.memory()-min(c.reserved, c.In.Size()))
	c.GatherInput(c.credits.next()*creditFrameSize, gatherCreditsFor)
	return c.Out.AwaitDrain()
}

// flush passes the staged work to the broker. If the log has no room, it waits.
func (c *conn) flush() error {
	c.stage()
	return c.WithRoom(c.Client.Flush)
}

// HandleWakeup implements [frontend.Protocol]. It closes the connection if a frame has made no progress since the last check.
func (c *conn) HandleWakeup() error {
	if check := c.CheckInput(len(c.In.Unread())); check.Due && check.Stalled {
		return &closeError{wire.PreconditionFailed, fmt.Sprintf("the rest of a frame did not arrive within %v", units.Duration(c.Config.StallTimeout))}
	}
	return nil
}

// Blocked implements [frontend.Handler]. The protocol has no way to tell the client.
func (c *conn) Blocked(alarm.Set) {}

// send adds a frame to the outbox.
func (c *conn) send(key wire.Key, fields ...any) {
	c.ExpectsReply = true
	c.Out.AddEncoded(wire.Append(nil, key, fields...))
}

// StreamLinks is for [broker.Connection.StreamLinks].
func (c *conn) StreamLinks() (all []broker.StreamLink) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, p := range c.mu.publishers {
		all = append(all, broker.StreamLink{
			Queue: p.Queue, ID: id, Publishes: true, Reference: p.reference,
			Confirmed: p.confirmed.Load(), Refused: p.refused.Load(), Messages: p.published.Load(),
		})
	}
	for id, u := range c.mu.subscriptions {
		all = append(all, broker.StreamLink{
			Queue: u.stream.Queue, ID: id, Properties: u.properties,
			Messages: u.sent.Load(), Next: u.next.Load(), Credit: u.unspent.Load(), Consumer: u.consumer,
		})
	}
	slices.SortFunc(all, func(a, b broker.StreamLink) int { return cmp.Compare(a.ID, b.ID) })
	return all
}
