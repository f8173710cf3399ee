package httpconn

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
	// MaxHeaderBytes leaves room for a large token.
	MaxHeaderBytes = 64 << 10
	// anonymousGrace is how long a connection may take to log in before a new one can displace it.
	anonymousGrace = 500 * time.Millisecond

	roomPause = 50 * time.Millisecond // between checks for room
	warnEvery = time.Minute           // between warnings
)

// Anonymous bounds the HTTP connections whose memory is counted for no user: those that are idle, or whose request has not passed
// the login. It is shared by all HTTP ports and is safe for concurrent use.
//
// A new connection displaces the oldest, because refusing it would let anybody lock out probes and operators with idle sockets. When
// their headers take too much memory in total, the connection with the largest is closed.
type Anonymous struct {
	limit  int
	logger *slog.Logger

	mu struct {
		sync.Mutex
		order  list.List // of *Conn, oldest first
		memory int       // the sum of their memory
		warned time.Time
	}
}

// NewAnonymous returns the bounds for a memory limit. A limit of 0 gives the largest bounds.
func NewAnonymous(memoryBytes uint64, logger *slog.Logger) *Anonymous {
	limit := maxAnonymous
	if memoryBytes > 0 {
		limit = int(min(max(memoryBytes>>20, minAnonymous), maxAnonymous))
	}
	return &Anonymous{limit: limit, logger: logger}
}

// Conn is the TCP connection of an HTTP client.
type Conn struct {
	*net.TCPConn
	of       *Anonymous
	secure   bool            // it carries TLS
	open     context.Context // ends with Close
	end      context.CancelFunc
	admitted atomic.Bool // its memory is counted elsewhere

	// Guarded by the lock of Anonymous.
	place  *list.Element // nil while the connection is admitted, and once it is closed
	since  time.Time
	served bool // it has been admitted before
	input  int  // bytes of the current request; those after MaxHeaderBytes are not counted
	memory int  // estimated from them
}

// port is a port whose connections begin as anonymous ones.
type port struct {
	net.Listener
	conns  *Anonymous
	secure bool
}

// Accept implements net.Listener. While it waits for room, further clients wait in the kernel.
func (p port) Accept() (net.Conn, error) {
	conn, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	for oldest, wait := p.conns.oldestIfFull(); oldest != nil; oldest, wait = p.conns.oldestIfFull() {
		if wait > 0 {
			time.Sleep(min(wait, roomPause))
		} else {
			p.conns.displace(oldest)
		}
	}
	c := &Conn{TCPConn: conn.(*net.TCPConn), of: p.conns, secure: p.secure}
	c.open, c.end = context.WithCancel(context.Background())
	c.AwaitRequest()
	return c, nil
}

// oldestIfFull returns the connection that must make room for another, if any, and what is left of its grace. Within the older half,
// it prefers one that has never been admitted: the next request of a user may be on its way, and clients do not retry a POST.
func (a *Anonymous) oldestIfFull() (*Conn, time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.order.Len() < a.limit {
		return nil, 0
	}
	oldest := a.mu.order.Front().Value.(*Conn)
	for e, n := a.mu.order.Front(), 0; n < a.limit/2; e, n = e.Next(), n+1 {
		if c := e.Value.(*Conn); !c.served {
			oldest = c
			break
		}
	}
	return oldest, anonymousGrace - time.Since(oldest.since)
}

// count adds to a connection's input. If the total is then too large, it removes and returns the connection that takes the most memory.
func (a *Anonymous) count(c *Conn, input []byte) (largest *Conn) {
	lines := len(input) / shortestLine
	if !c.secure {
		lines = bytes.Count(input, []byte{'\n'})
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if c.place == nil || c.input > MaxHeaderBytes {
		return nil
	}
	cost := len(input) + lines*headerLineCost
	c.input += len(input)
	c.memory += cost
	if a.mu.memory += cost; a.mu.memory <= a.limit*anonymousMemory {
		return nil
	}
	for e := a.mu.order.Front(); e != nil; e = e.Next() {
		if other := e.Value.(*Conn); largest == nil || other.memory > largest.memory {
			largest = other
		}
	}
	a.removeLocked(largest)
	return largest
}

func (a *Anonymous) displace(c *Conn) {
	c.Close()
	a.mu.Lock()
	warn := time.Since(a.mu.warned) > warnEvery
	if warn {
		a.mu.warned = time.Now()
	}
	a.mu.Unlock()
	if warn {
		a.logger.Warn("too many HTTP connections are idle or have not logged in; closing some. The limits follow from --memory-limit",
			"connections", a.limit, "header_memory_bytes", a.limit*anonymousMemory)
	}
}

func (a *Anonymous) removeLocked(c *Conn) {
	if c.place != nil {
		a.mu.order.Remove(c.place)
		a.mu.memory -= c.memory
		c.place, c.input, c.memory = nil, 0, 0
	}
}

// AwaitRequest makes the connection the newest of the anonymous ones.
func (c *Conn) AwaitRequest() {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	c.of.removeLocked(c)
	c.admitted.Store(false)
	if c.open.Err() == nil {
		c.place, c.since = c.of.mu.order.PushBack(c), time.Now()
	}
}

// Admit keeps the connection from being displaced until AwaitRequest is called.
func (c *Conn) Admit() {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	c.of.removeLocked(c)
	c.admitted.Store(true)
	c.served = true
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	if n > 0 && !c.admitted.Load() {
		if largest := c.of.count(c, p[:n]); largest != nil {
			c.of.displace(largest)
		}
	}
	return n, err
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	c.end()
	c.of.mu.Lock()
	c.of.removeLocked(c)
	c.of.mu.Unlock()
	return c.TCPConn.Close()
}

// NetConn returns the connection below.
func (c *Conn) NetConn() net.Conn { return c.TCPConn }

// connKey is the context key for a request's *Conn.
type connKey struct{}

// WithConn returns the context for a connection's requests. It ends when the connection is closed, so that a request which waits for its
// login does not outlive a displaced connection.
func WithConn(ctx context.Context, conn net.Conn) context.Context {
	c := connBelow(conn)
	ctx, cancel := context.WithCancel(context.WithValue(ctx, connKey{}, c))
	context.AfterFunc(c.open, cancel)
	return ctx
}

// Of returns the connection that carries a request, or nil if it has not come through one of the server's ports.
func Of(r *http.Request) *Conn {
	c, _ := r.Context().Value(connKey{}).(*Conn)
	return c
}

func connBelow(conn net.Conn) *Conn {
	switch c := conn.(type) {
	case *Conn:
		return c
	case *proxyproto.Conn:
		return connBelow(c.Raw())
	}
	return connBelow(conn.(interface{ NetConn() net.Conn }).NetConn()) // TLS
}

// AdmitRequest protects a request's connection until ended is called.
func AdmitRequest(r *http.Request) (ended func()) {
	c := Of(r)
	if c == nil { // the control socket has no limit, and a relaying node has its own
		return func() {}
	}
	c.Admit()
	return c.AwaitRequest
}
