package relay

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// Host is the node that serves the clients of another.
type Host struct {
	// Serve takes the connection of one client, which begins with the preamble. It is a frontend.Multiplexed.
	Serve func(net.Conn)
	// AwaitAcks waits until the clients of draining nodes have no unacked deliveries. Once ctx has ended, it waits only for acks
	// that are under way.
	AwaitAcks func(ctx context.Context)
	// StopInterrupted closes the clients of nodes that have drained or are lost.
	StopInterrupted func()
	// Unread is shared by all hosts of a node.
	Unread *Unread
}

// ServeShared serves the connection that the clients of another node share. It returns when that and all calls of the host have ended.
func (h Host) ServeShared(conn net.Conn) {
	s, err := newSession(conn, false)
	if err != nil {
		return
	}
	h.Unread.sessions.Store(s, nil)
	defer h.Unread.sessions.Delete(s)
	var workers sync.WaitGroup
	defer workers.Wait()
	open, cancel := context.WithCancel(context.Background())
	defer cancel()
	workers.Go(func() {
		s.run(func(wait time.Duration) { workers.Go(func() { h.drain(open, s, wait) }) })
	})
	workers.Go(func() {
		if s.awaitSilence(open) {
			conn.Close() // the other node finds that when it thaws, and closes its clients
		}
	})
	for {
		raw, err := s.mux.AcceptStream()
		if err != nil {
			h.StopInterrupted() // a blocked client does not read the error
			return
		}
		accepted := s.add(raw)
		workers.Go(func() { h.Serve(accepted) })
	}
}

// The kernel of a frozen node keeps its connection alive. The leader gives that node's clients up after maxSilentChecks checks without
// input. It counts checks and not time, so that its own pause is not taken for the other node's.
const (
	silenceCheckEvery = 5 * time.Second
	maxSilentChecks   = 11
)

// awaitSilence returns true when the other node has clients and has long stopped answering, or false when ctx ends.
func (s *session) awaitSilence(ctx context.Context) bool {
	for silent := 0; chans.Sleep(ctx, silenceCheckEvery); {
		if s.heard.Swap(false) || !s.hasStreams() {
			silent = 0
		} else if silent++; silent == maxSilentChecks {
			return true
		} else {
			s.sendProbe()
		}
	}
	return false
}

// drain closes the clients of a stopping node. It goes on until open ends, because a client may still be on its way to the broker.
func (h Host) drain(open context.Context, s *session, wait time.Duration) {
	const interval = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(open, wait)
	defer cancel()
	h.AwaitAcks(ctx)
	s.drained.Store(true)
	h.StopInterrupted()
	for chans.Sleep(open, interval) {
		if s.hasStreams() {
			h.StopInterrupted()
		}
	}
}
