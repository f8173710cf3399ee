package frontend

import (
	"net"
	"sync"
	"time"
)

const (
	// CloseTimeout is how long an AMQP client has to answer a close (ERR-07, A1-CONN-11).
	CloseTimeout = 30 * time.Second
	// LingerTimeout is how long a client has to read the broker's last frame, or to answer it during a shutdown.
	LingerTimeout = time.Second
	// LastWriteTimeout is how long a closing connection may take to write what is left.
	LastWriteTimeout = 5 * time.Second
)

// Group holds the connections of a broker, so that it can stop them. The zero Group is ready to use. It is safe for
// concurrent use.
type Group struct {
	// Lobby counts the connections until they have logged in. It may be nil, and several groups may share one.
	Lobby *Lobby

	open sync.WaitGroup
	mu   struct {
		sync.Mutex
		conns   map[*Conn]struct{}
		closing map[net.Conn]struct{} // those in Linger
		stopped bool
		aborted bool
	}
}

// Stop interrupts all connections, including later ones, with [ErrShutdown]. It does not wait. Clients that do not read
// are cut off after [LastWriteTimeout].
func (g *Group) Stop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.stopped = true
	for c := range g.mu.conns {
		c.stop()
	}
	for nc := range g.mu.closing {
		nc.SetReadDeadline(longAgo)
	}
	time.AfterFunc(LastWriteTimeout, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.abortLocked()
	})
}

// Abort closes the sockets of all connections, including later ones, so that no client can delay Wait. The caller must have called Stop.
func (g *Group) Abort() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.aborted = true
	g.abortLocked()
}

func (g *Group) abortLocked() {
	for c := range g.mu.conns {
		c.abort()
	}
	for nc := range g.mu.closing {
		abort(nc)
	}
}

// Wait waits until all connections are closed. The caller must not open any more.
func (g *Group) Wait() { g.open.Wait() }

// Handlers returns the handlers of the open connections.
func (g *Group) Handlers() (all []Handler) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.mu.conns {
		all = append(all, c.handler)
	}
	return all
}

func (g *Group) add(c *Conn) {
	g.open.Add(1)
	g.Lobby.onDisplace(baseOf(c.net), c)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.conns == nil {
		g.mu.conns, g.mu.closing = make(map[*Conn]struct{}), make(map[net.Conn]struct{})
	}
	if g.mu.conns[c] = struct{}{}; g.mu.stopped || c.RelayInterrupted() {
		c.stop()
	}
	if g.mu.aborted {
		c.abort()
	}
}

func (c *Conn) stop() {
	c.stopping.Store(true)
	c.Wake()
}

// abort closes the socket below all layers, which ends every read and write. Any goroutine may call it.
func (c *Conn) abort() {
	c.broken.Store(true)
	if c.socket.relayed {
		c.socket.resetOnClose() // the other node may not be reading, because its client does not
	}
	abort(c.net)
	c.Wake()
}

// Broken reports whether the broker has closed the socket, for example after a failed write.
func (c *Conn) Broken() bool { return c.broken.Load() }

// LimitWrites gives the remaining writes a deadline.
func (c *Conn) LimitWrites(timeout time.Duration) { c.net.SetWriteDeadline(time.Now().Add(timeout)) }

// CloseWrite sends the end of the stream, if the transport can do so without closing.
func (c *Conn) CloseWrite() {
	if c.referred() {
		return
	}
	if c.socket.direct {
		_ = c.socket.tcp.CloseWrite()
	} else if half, ok := c.net.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
}

// Close closes the connection. The caller must have finished writing.
func (c *Conn) Close() { c.Linger(0, nil) }

// Reset is Close for a client that has not noticed the end: its next write fails. It can still read what was sent.
func (c *Conn) Reset() {
	if c.socket.tcp != nil {
		c.socket.resetOnClose()
		c.socket.tcp.Close()
	} else if stream, ok := c.net.(Multiplexed); ok {
		stream.Reset()
	}
	c.Close()
}

// Linger discards input until the client hangs up, the timeout passes or the server shuts down. It then waits for
// written, if not nil, and closes the connection. Closing a socket with unread input would reset it, and the client
// could lose the last frame. Linger retains only the socket, so the Conn can be collected meanwhile.
//
// A referred connection stays open: see [Arrival].
func (c *Conn) Linger(timeout time.Duration, written <-chan struct{}) {
	if c.referred() && c.release() {
		return
	}
	g, nc, base := c.Config.Group, c.net, baseOf(c.net)
	defer g.open.Done()
	defer g.Lobby.leave(base)
	g.Lobby.onDisplace(base, nil)
	if check := c.stall.check.Swap(nil); check != nil {
		check.timer.Stop()
	}
	g.mu.Lock()
	delete(g.mu.conns, c)
	g.mu.closing[nc] = struct{}{}
	if timeout > 0 {
		if g.mu.stopped {
			timeout = LingerTimeout
		}
		nc.SetReadDeadline(time.Now().Add(timeout))
	}
	g.mu.Unlock()
	if timeout > 0 {
		g.Lobby.enter(base) // no virtual host counts it any more
		discardInput(nc)
	}
	if written != nil {
		<-written
	}
	nc.Close()
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.mu.closing, nc)
}
