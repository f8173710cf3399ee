package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// server is the cluster.Leader of a machine.
type server struct {
	*broker.Broker
	machine *machine
	closing chan struct{}

	mu      sync.Mutex // orders the start of a client and the close
	clients sync.WaitGroup
}

func (s *server) Serve() { s.machine.serving.Store(s) }

func (s *server) Close() error {
	s.mu.Lock()
	s.machine.serving.Store(nil)
	close(s.closing)
	s.mu.Unlock()
	s.Stop()
	s.clients.Wait()
	return s.Broker.Close()
}

// client is a connection with one channel, and its sink.
type client struct {
	*broker.Connection
	server    *server
	session   *broker.Session
	confirmed chan struct{}
}

func (c *client) Confirm(uint16, uint64, bool)              { c.confirmed <- struct{}{} }
func (*client) Deliver([]queue.Delivery)                    {}
func (*client) Refuse(uint16, uint64)                       {}
func (*client) Facts() *broker.Facts                        { return nil }
func (*client) Cancel(uint16, string)                       {}
func (*client) CloseSession(*queue.Session, *refusal.Error) {}
func (*client) CloseConnection(*refusal.Error)              {}

var errNotServing = errors.New("the node does not serve")

// connect calls use with a new client.
func (m *machine) connect(use func(*client) error) error {
	s := m.serving.Load()
	if s == nil {
		return errNotServing
	}
	s.mu.Lock()
	if m.serving.Load() != s {
		s.mu.Unlock()
		return errNotServing
	}
	s.clients.Add(1)
	s.mu.Unlock()
	defer s.clients.Done()
	return s.connect(use)
}

func (s *server) connect(use func(*client) error) error {
	login, err := s.Login(access.Credentials{Name: "guest", Password: "guest"}, true)
	if err != nil {
		return err
	}
	c := &client{server: s, confirmed: make(chan struct{}, 1)}
	if c.Connection, err = s.Connect(broker.UserOf(login), "/", c); err != nil {
		return err
	}
	defer c.Close()
	if c.session, err = c.OpenSession(1); err != nil {
		return err
	}
	defer c.session.Close()
	return errors.Join(c.session.SelectConfirms(), use(c))
}

// declare declares the queue "kept", whose messages the tests look for, and "churn", whose messages only fill the log.
func (m *machine) declare() {
	m.sim.Helper()
	m.sim.must(m.connect(declareQueues))
}

func declareQueues(c *client) error {
	_, kept := c.DeclareQueue(topology.QueueDeclaration{Name: "kept", Durable: true})
	_, churn := c.DeclareQueue(topology.QueueDeclaration{Name: "churn", Durable: true, Arguments: amqp.Table{"x-max-length": int32(3)}})
	return errors.Join(kept, churn)
}

// publish sends a persistent message, and waits for its confirm.
func (c *client) publish(queue, body string, patience time.Duration) error {
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, uint64(len(body)), &amqp.Properties{DeliveryMode: amqp.Persistent}))
	if err != nil {
		return err
	}
	m := &message.Message{Keys: amqp.MakeKeys("", queue), Time: c.server.Now(), Header: header, Body: [][]byte{[]byte(body)}}
	if _, err := c.session.Publish(m); err != nil {
		return err
	}
	if err := c.Flush(); err != nil {
		return err
	}
	select {
	case <-c.confirmed:
		return nil
	case <-c.server.closing:
		return errNotServing
	case <-time.After(patience):
		return errors.New("no confirm")
	}
}

// try publishes to the queue "kept", and reports whether that was confirmed within a time.
func (m *machine) try(body string, patience time.Duration) bool {
	return m.connect(func(c *client) error { return c.publish("kept", body, patience) }) == nil
}

func (m *machine) send(bodies ...string) {
	m.sim.Helper()
	for _, body := range bodies {
		if !m.try(body, time.Second) {
			m.sim.Fatalf("%s has not confirmed %q", m.name, body)
		}
	}
}

// churn writes about so many segments of messages that no queue keeps.
func (m *machine) churn(segments int) error {
	return m.connect(func(c *client) (err error) {
		for i := 0; i < 8*segments && err == nil; i++ {
			err = c.publish("churn", strings.Repeat("x", 6<<10), time.Second)
		}
		return err
	})
}

// contents returns the bodies in the leader's queue "kept".
func (s *sim) contents() (bodies []string) {
	s.Helper()
	s.must(s.leader().connect(func(c *client) error {
		next, err := c.Browse("kept", new(queue.Browsing))
		view := c.server.NewView()
		defer view.Release()
		for lsns := []segment.LSN{0}; err == nil && len(lsns) > 0; {
			lsns, err = next(lsns[:0])
			for _, lsn := range lsns {
				s.must(view.Read(lsn, func(r segment.Record) error {
					p, err := r.Publish()
					bodies = append(bodies, string(p.Body))
					return err
				}))
			}
		}
		return err
	}))
	return bodies
}

func (s *sim) wantContents(want ...string) {
	s.Helper()
	if got := s.contents(); !slices.Equal(got, want) {
		s.Fatalf("the queue has %q, want %q", got, want)
	}
}

// alone opens the machine's folder as a single node.
func (m *machine) alone(use func(*client) error) {
	m.sim.Helper()
	b, err := broker.Open(m.brokerConfig())
	m.sim.must(err)
	m.sim.must(errors.Join((&server{Broker: b}).connect(use), b.Close()))
}

// fill gives a stopped machine the folder of a single node that has a message.
func (m *machine) fill(body string) {
	m.alone(func(c *client) error { return errors.Join(declareQueues(c), c.publish("kept", body, time.Second)) })
}

func (s *sim) wantError(err error, parts ...string) {
	s.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(err), part) {
			s.Fatalf("the error is %q, want it to contain %q", fmt.Sprint(err), part)
		}
	}
}
