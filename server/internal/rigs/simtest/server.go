package simtest

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Server is the broker of one term, and its cluster.Leader.
type Server struct {
	*broker.Broker
	Machine *Machine
	Group   int
	Term    uint64
	closing chan struct{}

	mu      sync.Mutex // orders the start of a client and the close
	clients sync.WaitGroup
}

// Serve implements cluster.Leader.
func (s *Server) Serve() { s.Machine.serving[s.Group].Store(s) }

// FinishDeliveries implements cluster.Leader.
func (s *Server) FinishDeliveries(ctx context.Context) {
	s.Broker.FinishDeliveries(ctx)
	if s.Machine.NeverAcks {
		<-ctx.Done()
	}
}

// SetAhead implements cluster.Leader.
func (s *Server) SetAhead(by time.Duration) { s.TimeOfDay().SetAhead(by) }

// Close implements cluster.Leader.
func (s *Server) Close() error {
	s.mu.Lock()
	s.Machine.serving[s.Group].Store(nil)
	close(s.closing)
	s.mu.Unlock()
	s.Stop()
	s.clients.Wait()
	return s.Broker.Close()
}

// ErrNotServing says that a machine does not lead, or that its term has ended.
var ErrNotServing = errors.New("the node does not serve")

// Connect calls use with a new client. The broker cannot close until use has returned: see [Client.Closing].
func (m *Machine) Connect(use func(*Client) error) error { return m.ConnectGroup(0, use) }

// ConnectGroup is Connect for any group.
func (m *Machine) ConnectGroup(group int, use func(*Client) error) error {
	s := m.ServingGroup(group)
	if s == nil {
		return ErrNotServing
	}
	s.mu.Lock()
	if m.ServingGroup(group) != s {
		s.mu.Unlock()
		return ErrNotServing
	}
	s.clients.Add(1)
	s.mu.Unlock()
	defer s.clients.Done()
	return s.connect(use)
}

// Alone opens a stopped machine's folder as a single node, and calls use with a client.
func (m *Machine) Alone(use func(*Client) error) {
	m.Sim.Helper()
	b, err := broker.Open(m.brokerConfig())
	m.Sim.Must(err)
	m.Sim.Must(errors.Join((&Server{Broker: b, Machine: m}).connect(use), b.Close()))
}
