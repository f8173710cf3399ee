package simtest

import (
	"errors"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Client is a connection with one channel in confirm mode. One goroutine may use it at a time.
type Client struct {
	*broker.Connection
	Server  *Server
	Session *broker.Session
	sink    sink
}

// sink notes what the broker tells a client, until its machine's power is cut.
type sink struct {
	machine              *Machine
	confirmed, delivered chan struct{}

	mu         sync.Mutex
	deliveries []queue.Delivery
}

func (s *sink) Deliver(deliveries []queue.Delivery) {
	if s.machine.off.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deliveries = append(s.deliveries, deliveries...)
	chans.Signal(s.delivered)
}

func (s *sink) Confirm(uint16, uint64, bool) {
	if !s.machine.off.Load() {
		s.confirmed <- struct{}{}
	}
}

func (*sink) Refuse(uint16, uint64)                       {}
func (*sink) Facts() *broker.Facts                        { return nil }
func (*sink) Cancel(uint16, string)                       {}
func (*sink) CloseSession(*queue.Session, *refusal.Error) {}
func (*sink) CloseConnection(*refusal.Error)              {}

func (s *sink) next() (d queue.Delivery, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.deliveries) == 0 {
		return d, false
	}
	d, s.deliveries = s.deliveries[0], s.deliveries[1:]
	return d, true
}

func (s *Server) connect(use func(*Client) error) error {
	login, err := s.Login(access.Credentials{Name: "guest", Password: "guest"}, true)
	if err != nil {
		return err
	}
	c := &Client{Server: s, sink: sink{machine: s.Machine, confirmed: make(chan struct{}, 1), delivered: make(chan struct{}, 1)}}
	if c.Connection, err = s.Connect(broker.UserOf(login), "/", &c.sink); err != nil {
		return err
	}
	defer c.Close()
	if c.Session, err = c.OpenSession(1); err != nil {
		return err
	}
	defer c.Session.Close()
	return errors.Join(c.Session.SelectConfirms(), use(c))
}

// Closing is closed when the broker waits for its clients to leave.
func (c *Client) Closing() <-chan struct{} { return c.Server.closing }

// ErrTimeout says that no confirm or delivery has come in time.
var ErrTimeout = errors.New("the broker has not answered in time")

// Publish sends a persistent message, and waits for its confirm. After an error the client must not publish again.
func (c *Client) Publish(queue, body string, timeout time.Duration) error {
	return c.PublishWith(queue, body, nil, timeout)
}

// PublishWith is [Client.Publish] with headers.
func (c *Client) PublishWith(queue, body string, headers amqp.Table, timeout time.Duration) error {
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, uint64(len(body)), &amqp.Properties{DeliveryMode: amqp.Persistent, Headers: headers}))
	if err != nil {
		return err
	}
	m := &message.Message{Keys: amqp.MakeKeys("", queue), Time: c.Server.Now(), Header: header, Body: [][]byte{[]byte(body)}}
	if _, err := c.Session.Publish(m); err != nil {
		return err
	}
	if err := c.Flush(); err != nil {
		return err
	}
	select {
	case <-c.sink.confirmed:
		return nil
	case <-c.Closing():
		return ErrNotServing
	case <-time.After(timeout):
		return ErrTimeout
	}
}

// Subscribe starts a consumer that must ack its messages. A prefetch of 0 is unlimited.
func (c *Client) Subscribe(name string, prefetch int) error {
	defer c.Handled()
	return c.Consume(name, &queue.Consumer{Tag: name, Session: c.Session.Session, Limit: prefetch}, func() {})
}

// Delivery is a message that a client has received.
type Delivery struct {
	queue.Delivery
	Body string
}

// Receive waits for the next delivery.
func (c *Client) Receive(timeout time.Duration) (Delivery, error) {
	late := time.After(timeout)
	for {
		if d, ok := c.sink.next(); ok {
			defer c.Outlet.Sent(1, int64(d.Size))
			body, err := c.body(d.LSN)
			return Delivery{d, body}, err
		}
		select {
		case <-c.sink.delivered:
		case <-c.Closing():
			return Delivery{}, ErrNotServing
		case <-late:
			return Delivery{}, ErrTimeout
		}
	}
}

// Ack acknowledges a delivery.
func (c *Client) Ack(d Delivery) error {
	c.Session.Settle(0, d.Tag, false, queue.Acked)
	return c.Flush()
}

func (c *Client) body(lsn segment.LSN) (body string, err error) {
	if record := c.Outlet.ColdRecord(lsn); record != nil {
		p, err := record.Publish()
		return string(p.Body), err
	}
	view := c.Server.NewView()
	defer view.Release()
	err = view.Read(lsn, func(r segment.Record) error {
		p, err := r.Publish()
		body = string(p.Body)
		return err
	})
	return body, err
}

// Bodies returns the messages of a queue, and leaves them there.
func (c *Client) Bodies(name string) (bodies []string, err error) {
	next, err := c.Browse(name, new(queue.Browsing))
	for lsns := []segment.LSN{0}; err == nil && len(lsns) > 0; {
		lsns, err = next(lsns[:0])
		for _, lsn := range lsns {
			body, err := c.body(lsn)
			if err != nil {
				return nil, err
			}
			bodies = append(bodies, body)
		}
	}
	return bodies, err
}
