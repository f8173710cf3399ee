package simtest

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

// network connects machines with pipes. The zero value is ready.
type network struct {
	mu       sync.Mutex // a leaf lock
	machines map[string]*Machine
	blocked  map[route]bool
	pipes    map[net.Conn]route
}

// route leads from the machine that dials to the one that accepts.
type route struct{ from, to *Machine }

func (n *network) add(m *Machine) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.machines == nil {
		n.machines, n.blocked, n.pipes = make(map[string]*Machine), make(map[route]bool), make(map[net.Conn]route)
	}
	n.machines[m.Name] = m
}

// Block breaks the connections that one machine has made to another, and refuses new ones.
func (s *Sim) Block(from, to *Machine) {
	s.network.mu.Lock()
	s.network.blocked[route{from, to}] = true
	s.network.mu.Unlock()
	s.network.breakPipes()
}

func (n *network) breakPipes() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for pipe, r := range n.pipes {
		if n.isDownLocked(r) {
			pipe.Close()
		}
	}
}

func (n *network) isDownLocked(r route) bool {
	return n.blocked[r] || r.from.off.Load() || r.to.off.Load()
}

// Separate blocks both directions between two machines.
func (s *Sim) Separate(a, b *Machine) {
	s.Block(a, b)
	s.Block(b, a)
}

// Isolate separates a machine from all others.
func (s *Sim) Isolate(m *Machine) {
	for _, other := range s.Others(m) {
		s.Separate(m, other)
	}
}

// Heal ends all blocks.
func (s *Sim) Heal() {
	s.network.mu.Lock()
	defer s.network.mu.Unlock()
	clear(s.network.blocked)
}

// Silence delays all traffic of a machine, and leaves its connections open.
func (m *Machine) Silence(d time.Duration) { m.silentUntil.Store(time.Now().Add(d).UnixNano()) }

var errUnreachable = errors.New("unreachable")

func (m *Machine) dial(_ context.Context, name string) (net.Conn, error) {
	n := &m.Sim.network
	n.mu.Lock()
	defer n.mu.Unlock()
	r := route{m, n.machines[name]}
	if r.to == nil || n.isDownLocked(r) {
		return nil, errUnreachable
	}
	set := r.to.Set()
	if set == nil {
		return nil, errUnreachable
	}
	near, far := net.Pipe()
	n.pipes[far] = r
	m.Sim.Go(func() {
		set.Serve(m.Name, meteredConn{far, r.to})
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.pipes, far)
	})
	return dialedConn{meteredConn{near, m}, r}, nil
}

// meteredConn counts the bytes that a machine receives, and slows them down by its ReceiveTime.
type meteredConn struct {
	net.Conn
	of *Machine
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n >= 4<<10 { // not heartbeats and reports
		c.of.Received.Add(int64(n))
		Pass(time.Duration(c.of.ReceiveTime.Load() * int64(n)))
	}
	return n, err
}

// LargePacket is the size from which [Machine.DropsLarge] applies.
const LargePacket = 8 << 10

// dialedConn is the dialing end of a connection.
type dialedConn struct {
	net.Conn
	route
}

// Write waits while one of the machines is silent. A dropped packet makes it hang until the connection is closed.
func (c dialedConn) Write(p []byte) (int, error) {
	c.from.Sim.Writes.Add(1)
	Pass(time.Until(time.Unix(0, max(c.from.silentUntil.Load(), c.to.silentUntil.Load()))))
	if len(p) >= LargePacket && c.from.DropsLarge.Load() {
		_, _ = c.Read(make([]byte, 1)) // the peer sends nothing
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}
