package forward

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

var errNacked = errors.New("the broker refused a message (basic.nack): a queue is full, or the message could not be stored")

// PublisherConfig is how a destination publishes.
type PublisherConfig struct {
	Mandatory bool // a message that reaches no queue counts as refused
	NoConfirm bool // no outcomes are reported; for OnPublish and NoAck
}

// publisher is a [Destination] on an AMQP 0-9-1 connection.
type publisher struct {
	conn     *client.Conn
	client   *client.Publisher
	feedback Feedback
	config   PublisherConfig
	returns  returns
	current  bool   // the broker takes stamps and all kinds of tickets
	bridges  bool   // it also takes their flags, and scopes
	topTag   uint64 // the highest that was sent
	largest  int    // of the bodies that were sent without confirms
	lastTag  uint64 // of the message that was sent last
}

// Publish takes over a connection, also if it fails, and returns a destination that publishes on its first channel.
func Publish(conn *client.Conn, feedback Feedback, config PublisherConfig) (Destination, error) {
	config.Mandatory = config.Mandatory && !config.NoConfirm
	p := &publisher{conn: conn, feedback: feedback, config: config, current: conn.Stamps(), bridges: conn.Bridges()}
	p.returns.seed = maphash.MakeSeed()
	conn.SetTimeout(client.CallTimeout)
	var err error
	p.client, err = client.NewPublisher(conn, client.PublisherConfig{
		Window:   math.MaxUint16 + 1, // no less than the pump's
		Returned: p.returns.begin, ReturnedBody: p.returns.add, Settled: p.settled, Blocked: feedback.Blocked, Ended: feedback.Fail,
	})
	if err != nil {
		conn.HangUp()
		return nil, err
	}
	conn.SetTimeout(0)
	return p, nil
}

// Send implements [Destination].
func (p *publisher) Send(m *Message) error {
	if err := p.conn.CheckHeader(m.Header); err != nil {
		return Unsendable(fmt.Errorf("%w; a shovel with dest-protocol amqp10 can send more", err))
	}
	if p.config.Mandatory {
		p.returns.expect(m)
	}
	var stamp amqp.Stamp
	if p.current && !p.config.NoConfirm && m.Ticket != 0 {
		stamp = m.Stamp
		stamp.Follows, p.lastTag = m.Tag > p.lastTag && !m.alone, m.Tag // a message that is sent again has no higher tag
	}
	ticket := p.ticket(m, &stamp)
	publishing := client.Publishing{Keys: m.Keys, Header: m.Header, Body: m.Body, Mandatory: p.config.Mandatory, Ticket: ticket, Stamp: stamp}
	// If one of its queues is full, Millrace gives a mandatory message to none. So the other queues do not get a copy of each attempt.
	publishing.Mandatory = publishing.Mandatory || m.Ticket.Kind() == amqp.TicketFederated && m.Tag <= p.topTag
	p.topTag = max(p.topTag, m.Tag)
	if p.config.NoConfirm && len(m.Body) > p.largest {
		p.largest = len(m.Body)
		return p.sendAndWait(publishing)
	}
	_, err := p.client.Publish(context.Background(), publishing)
	return err
}

// sendAndWait is for a message that may exceed the broker's size limit, which AMQP 0-9-1 does not announce. A link that awaits no confirms
// would lose it, and the messages behind it.
func (p *publisher) sendAndWait(m client.Publishing) error {
	ctx := context.Background() // Close ends the waits
	err := p.client.Wait(ctx)
	if err == nil {
		_, err = p.client.Publish(ctx, m)
	}
	if err == nil {
		err = p.client.Wait(ctx)
	}
	return err
}

// ticket returns as much of a message's ticket as the broker understands. It may put the message's scope into the stamp.
func (p *publisher) ticket(m *Message, stamp *amqp.Stamp) amqp.Ticket {
	ticket, scoped := m.Ticket, m.Scope != (amqp.Token{})
	switch {
	case ticket == 0:
		return 0
	case !p.bridges && ticket.Kind() == amqp.TicketShovelled && (!p.current || m.Due && scoped || ticket&amqp.TicketUnchecked != 0):
		return amqp.TicketToExchange
	case !p.bridges:
		return ticket.Kind()
	case scoped && stamp.Kind != 0: // the stamp already prevents repeats
		ticket |= amqp.TicketUnchecked
	case scoped:
		stamp.Kind, stamp.Name = amqp.StampScope, m.Scope
	}
	if m.Due {
		ticket |= amqp.TicketDue
	}
	return ticket
}

// Flush implements [Destination].
func (p *publisher) Flush() error { return p.client.Flush() }

// Close implements [Destination].
func (p *publisher) Close() {
	defer time.AfterFunc(farewell, p.conn.HangUp).Stop()
	_ = p.client.Close() // what is not confirmed is sent again anyway
}

func (p *publisher) settled(first, last uint64, refused bool) {
	if p.config.NoConfirm {
		return
	}
	var refusal error
	if refused {
		refusal = errNacked
	}
	err := Contain(func() error {
		p.returns.settle(first, last, p.feedback)
		p.feedback.Settle(first, last, refusal)
		return nil
	})
	if err != nil {
		p.feedback.Fail(err)
	}
}
