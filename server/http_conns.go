package server

import (
	"bytes"
	"container/list"
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/millrace-mq/millrace/server/internal/role"
)

const (
	// There may be one anonymous connection for each MiB of the memory limit, within these bounds.
	minAnonymous = 256
	maxAnonymous = 4096
	// anonymousMemory is how much memory their headers may take on average.
	anonymousMemory = 96 << 10
	// headerLineCost estimates what a parsed header line takes beside its text. The lines inside TLS cannot be counted, so there each
	// shortestLine bytes count as one.
	headerLineCost = 120
	shortestLine   = 6
	// maxHeaderBytes leaves room for a large token.
	maxHeaderBytes = 64 << 10
	// anonymousGrace is how long a connection may take to log in before a new one can displace it.
	anonymousGrace = 500 * time.Millisecond
)

// anonymousConns bounds the HTTP connections whose memory is counted for no user: those that are idle, or whose request has not passed
// the login. It is shared by all HTTP ports and is safe for concurrent use.
//
// A new connection displaces the oldest, because refusing it would let anybody lock out probes and operators with idle sockets. When
// their headers take too much memory in total, the connection with the largest is closed.
type anonymousConns struct {
	limit  int
	logger *slog.Logger

	mu struct {
		sync.Mutex
		order  list.List // of *httpConn, oldest first
		memory int       // the sum of their memory
		warned time.Time
	}
}

func newAnonymousConns(memory MemoryLimit, logger *slog.Logger) *anonymousConns {
	limit := maxAnonymous
	if size := memory.InBytes(); size > 0 {
		limit = int(min(max(size>>20, minAnonymous), maxAnonymous))
	}
	return &anonymousConns{limit: limit, logger: logger}
}

// httpConn is the TCP connection of an HTTP client.
type httpConn struct {
	*net.TCPConn
	of       *anonymousConns
	secure   bool            // it carries TLS
	open     context.Context // ends with Close
	end      context.CancelFunc
	admitted atomic.Bool // its memory is counted elsewhere

	// Guarded by the lock of anonymousConns.
	place  *list.Element // nil while the connection is admitted, and once it is closed
	since  time.Time
	served bool // it has been admitted before
	input  int  // bytes of the current request; those after maxHeaderBytes are not counted
	memory int  // estimated from them
}

// httpPort is a port whose connections begin as anonymous ones.
type httpPort struct {
	net.Listener
	conns  *anonymousConns
	secure bool
}

// Accept implements net.Listener. While it waits for room, further clients wait in the kernel.
func (p httpPort) Accept() (net.Conn, error) {
	conn, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	for oldest, wait := p.conns.oldestIfFull(); oldest != nil; oldest, wait = p.conns.oldestIfFull() {
		if wait > 0 {
			time.Sleep(min(wait, portPause))
		} else {
			p.conns.displace(oldest)
		}
	}
	c := &httpConn{TCPConn: conn.(*net.TCPConn), of: p.conns, secure: p.secure}
	c.open, c.end = context.WithCancel(context.Background())
	c.awaitRequest()
	return c, nil
}

// oldestIfFull returns the connection that must make room for another, if any, and what is left of its grace. Within the older half,
// it prefers one that has never been admitted: the next request of a user may be on its way, and clients do not retry a POST.
func (a *anonymousConns) oldestIfFull() (*httpConn, time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.order.Len() < a.limit {
		return nil, 0
	}
	oldest := a.mu.order.Front().Value.(*httpConn)
	for e, n := a.mu.order.Front(), 0; n < a.limit/2; e, n = e.Next(), n+1 {
		if c := e.Value.(*httpConn); !c.served {
			oldest = c
			break
		}
	}
	return oldest, anonymousGrace - time.Since(oldest.since)
}

// count adds to a connection's input. If the total is then too large, it removes and returns the connection that takes the most memory.
func (a *anonymousConns) count(c *httpConn, input []byte) (largest *httpConn) {
	lines := len(input) / shortestLine
	if !c.secure {
		lines = bytes.Count(input, []byte{'\n'})
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if c.place == nil || c.input > maxHeaderBytes {
		return nil
	}
	cost := len(input) + lines*headerLineCost
	c.input += len(input)
	c.memory += cost
	if a.mu.memory += cost; a.mu.memory <= a.limit*anonymousMemory {
		return nil
	}
	for e := a.mu.order.Front(); e != nil; e = e.Next() {
		if other := e.Value.(*httpConn); largest == nil || other.memory > largest.memory {
			largest = other
		}
	}
	a.removeLocked(largest)
	return largest
}

func (a *anonymousConns) displace(c *httpConn) {
	c.Close()
	a.mu.Lock()
	warn := time.Since(a.mu.warned) > portWarnEvery
	if warn {
		a.mu.warned = time.Now()
	}
	a.mu.Unlock()
	if warn {
		a.logger.Warn("too many HTTP connections are idle or have not logged in; closing some. The limits follow from --memory-limit",
			"connections", a.limit, "header_memory_bytes", a.limit*anonymousMemory)
	}
}

func (a *anonymousConns) removeLocked(c *httpConn) {
	if c.place != nil {
		a.mu.order.Remove(c.place)
		a.mu.memory -= c.memory
		c.place, c.input, c.memory = nil, 0, 0
	}
}

// awaitRequest makes the connection the newest of the anonymous ones.
func (c *httpConn) awaitRequest() {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	c.of.removeLocked(c)
	c.admitted.Store(false)
	if c.open.Err() == nil {
		c.place, c.since = c.of.mu.order.PushBack(c), time.Now()
	}
}

// admit keeps the connection from being displaced until awaitRequest is called.
func (c *httpConn) admit() {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	c.of.removeLocked(c)
	c.admitted.Store(true)
	c.served = true
}

// Read implements net.Conn.
func (c *httpConn) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	if n > 0 && !c.admitted.Load() {
		if largest := c.of.count(c, p[:n]); largest != nil {
			c.of.displace(largest)
		}
	}
	return n, err
}

// Close implements net.Conn.
func (c *httpConn) Close() error {
	c.end()
	c.of.mu.Lock()
	c.of.removeLocked(c)
	c.of.mu.Unlock()
	return c.TCPConn.Close()
}

// NetConn returns the connection below.
func (c *httpConn) NetConn() net.Conn { return c.TCPConn }

// httpConnKey is the context key for a request's *httpConn.
type httpConnKey struct{}

// withConn returns the context for a connection's requests. It ends when the connection is closed, so that a request which waits for its
// login does not outlive a displaced connection.
func withConn(ctx context.Context, conn net.Conn) context.Context {
	c := httpConnBelow(conn)
	ctx, cancel := context.WithCancel(context.WithValue(role.WithConn(ctx, conn), httpConnKey{}, c))
	context.AfterFunc(c.open, cancel)
	return ctx
}

// httpConnOf returns the connection that carries a request, or nil if it has not come through one of the server's ports.
func httpConnOf(r *http.Request) *httpConn {
	c, _ := r.Context().Value(httpConnKey{}).(*httpConn)
	return c
}

func httpConnBelow(conn net.Conn) *httpConn {
	switch c := conn.(type) {
	case *httpConn:
		return c
	case *proxyproto.Conn:
		return httpConnBelow(c.Raw())
	}
	return httpConnBelow(conn.(interface{ NetConn() net.Conn }).NetConn()) // TLS
}

// admitRequest protects a request's connection until ended is called.
func admitRequest(r *http.Request) (ended func()) {
	c := httpConnOf(r)
	if c == nil { // the control socket has no limit, and a relaying node has its own
		return func() {}
	}
	c.admit()
	return c.awaitRequest
}
