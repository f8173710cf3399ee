package simtest

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// Declare declares the queue "kept", whose messages the tests look for, and "churn", whose messages only fill the log.
func (m *Machine) Declare() {
	m.Sim.Helper()
	m.Sim.Must(m.Connect((*Client).DeclareQueues))
}

// DeclareQueues declares the queues of [Machine.Declare].
func (c *Client) DeclareQueues() error {
	_, kept := c.DeclareQueue(topology.QueueDeclaration{Name: "kept", Durable: true})
	_, churn := c.DeclareQueue(topology.QueueDeclaration{Name: "churn", Durable: true, Arguments: amqp.Table{"x-max-length": int32(3)}})
	return errors.Join(kept, churn)
}

// Fill gives a stopped machine the folder of a single node that has a message in "kept".
func (m *Machine) Fill(body string) {
	m.Alone(func(c *Client) error { return errors.Join(c.DeclareQueues(), c.Publish("kept", body, time.Second)) })
}

// Try publishes to "kept", and reports whether that was confirmed in time.
func (m *Machine) Try(body string, timeout time.Duration) bool {
	return m.Connect(func(c *Client) error { return c.Publish("kept", body, timeout) }) == nil
}

// Send publishes to "kept". Each message must be confirmed within a second.
func (m *Machine) Send(bodies ...string) {
	m.Sim.Helper()
	for _, body := range bodies {
		if !m.Try(body, time.Second) {
			m.Sim.Fatalf("%s has not confirmed %q", m.Name, body)
		}
	}
}

// Churn writes about the given number of segments of messages that no queue keeps.
func (m *Machine) Churn(segments int) error {
	return m.Connect(func(c *Client) error { return c.Churn(segments) })
}

// Churn is [Machine.Churn] on an existing connection.
func (c *Client) Churn(segments int) (err error) {
	for i := 0; i < 8*segments && err == nil; i++ {
		err = c.Publish("churn", strings.Repeat("x", 6<<10), time.Second)
	}
	return err
}

// Contents returns the bodies in the leader's queue "kept".
func (s *Sim) Contents() (bodies []string) {
	s.Helper()
	s.Must(s.Leader().Connect(func(c *Client) (err error) {
		bodies, err = c.Bodies("kept")
		return err
	}))
	return bodies
}

// WantContents ends the test unless "kept" has these bodies.
func (s *Sim) WantContents(want ...string) {
	s.Helper()
	if got := s.Contents(); !slices.Equal(got, want) {
		s.Fatalf("the queue has %q, want %q", got, want)
	}
}
