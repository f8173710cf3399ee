package forward

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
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
	current  bool   // the broker takes stamps and all tickets
	lastTag  uint64 // of the message that was sent last
}

// Publish takes over a connection, also if it fails, and returns a destination that publishes on its first channel.
func Publish(conn *client.Conn, feedback Feedback, config PublisherConfig) (Destination, error) {
	config.Mandatory = config.Mandatory && !config.NoConfirm
	p := &publisher{conn: conn, feedback: feedback, config: config, current: conn.Stamps()}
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
	if limit := p.conn.FrameMax(); uint64(len(m.Header)) > uint64(limit) { // the broker would close the connection
		// The error ends the connection, and earlier messages without a confirm would be sent again.
		ctx, cancel := context.WithTimeout(context.Background(), client.CallTimeout)
		defer cancel()
		_ = p.client.Wait(ctx) // the feedback gets the outcomes
		return fmt.Errorf("a message's properties and headers have %d bytes, and must fit into one AMQP 0-9-1 frame of %d; "+
			"remove the message from its source, or use a shovel with dest-protocol amqp10", len(m.Header), limit)
	}
	if p.config.Mandatory {
		p.returns.expect(m)
	}
	var stamp amqp.Stamp
	if p.current && !p.config.NoConfirm && m.Ticket != 0 {
		stamp = m.Stamp
		stamp.Follows, p.lastTag = m.Tag > p.lastTag, m.Tag // a message that is sent again has no higher tag
	}
	ticket := m.Ticket
	if ticket == amqp.TicketShovelled && !p.current {
		ticket = amqp.TicketToExchange
	}
	_, err := p.client.Publish(context.Background(), client.Publishing{
		Keys: m.Keys, Header: m.Header, Body: m.Body, Mandatory: p.config.Mandatory, Ticket: ticket, Stamp: stamp,
	})
	return err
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
