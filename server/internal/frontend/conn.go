package frontend

import (
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/transport"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Config holds what the connections of all protocols share. It must not change once a connection uses it.
type Config struct {
	Broker *broker.Broker
	// Reception is set instead of Broker and Alarms for connections that are only received. Each must be an [Arrival].
	Reception *Reception
	Group     *Group
	// Alarms block connections that publish.
	Alarms *alarm.Watch
	Logger *slog.Logger
	// StallTimeout is how long a client may stop in the middle of a message, or stop reading, before it is
	// disconnected. Detection takes up to twice as long. A negative value disables it.
	StallTimeout time.Duration
	// AuthFailureDelay delays the reply to a failed login (ERR-10). A negative value disables it.
	AuthFailureDelay time.Duration
	// ProxiesListed says that only trusted proxies reach the ports that take a PROXY header.
	ProxiesListed bool
}

// NewConfig returns the default configuration for connections to b.
func NewConfig(b *broker.Broker, g *Group, logger *slog.Logger) Config {
	return Config{Broker: b, Group: g, Alarms: b.Alarms(), Logger: logger, StallTimeout: 30 * time.Minute, AuthFailureDelay: time.Second}
}

// Handler is the protocol's side of a [Conn]. The reader calls its methods.
type Handler interface {
	// Paused is called before the reader waits, and Resumed after it. An error from either ends the wait.
	Paused() error
	Resumed() error
	// Blocked reports the alarms that block the connection, or 0 when it is unblocked.
	Blocked(alarm.Set)
}

// Parker is a [Handler] whose idle connections have no reader.
type Parker interface {
	// Woken is called by the goroutine that wakes the connection. It must not block.
	Woken()
}

// Conn is a client's connection. There may be a hundred thousand idle ones, so channels and timers are created on
// first use.
type Conn struct {
	// Set by the reader before other goroutines can use them, then immutable.
	Config  *Config
	Client  *broker.Connection // nil until Connect
	handler Handler
	net     net.Conn
	facts   broker.Facts

	// Owned by the reader.
	socket     socket
	*reading        // nil after Shrink, until the next SetReadDeadline
	reasonSeen bool // Read ignores reason
	stopSeen   bool // Read ignores stopping
	leaving    bool // see Leave

	parks bool // the handler is a Parker; immutable

	woken    atomic.Bool // the read deadline must stay in the past
	stopping atomic.Bool
	broken   atomic.Bool
	reason   atomic.Pointer[error]
	wakeups  atomic.Pointer[chan struct{}]
	stall    stallWatch
}

// reading holds the reader's state that an idle connection does not need.
type reading struct {
	arrival    *Arrival    // nil unless another Conn or another node has a part in the handshake
	deadline   time.Time   // the read deadline that applies unless the reader is woken
	failure    error       // of the last read that failed; see EndingOf
	stalledAt  uint64      // input offset of the incomplete frame at the last stall check, or 0
	source     string      // [Origin.Source]
	loggedRate string      // the rate limit that was logged last
	limited    bool        // a rate limit applies, as of the last read
	polling    atomic.Bool // PollStorage has set a timer, which clears this
	postponed  *postponed  // nil unless frames wait for max-stored-bytes
	turn       int         // the most to read next, if the last read was throttled; otherwise 0
	waited     bool        // the reader has waited since the last stall check

	// See gather.go.
	await     func(fd uintptr) bool // created once, like receive
	gather    int                   // the bytes that the next read waits for, or 0
	gatherFor time.Duration         // the longest that it waits for them
	gathering bool                  // the socket's low-water mark is raised
	blocked   bool                  // the last read found no input at first

	// The current read of the socket.
	receive func(fd uintptr) bool // created once, because each method value is an allocation
	into    ReadBuffer
	decrypt *transport.TLS // nil without TLS
	n       int
	err     error
}

var (
	// ErrEnd ends a connection without a further reply or log line.
	ErrEnd = errors.New("connection is closing")
	// ErrShutdown interrupts all connections when the server shuts down.
	ErrShutdown = errors.New("the server is shutting down")
	// ErrWoken is returned by [Conn.Read] after [Conn.Wake]. The caller handles pending requests and reads again.
	ErrWoken = errors.New("the reader was woken")
)

// Open starts to serve nc. The caller must finish with Close, Linger or Reset. h may be nil if the reader never waits, or if
// [AMQPConn.Attach] follows.
func (c *Conn) Open(cfg *Config, nc net.Conn, h Handler) {
	c.Config, c.net, c.handler = cfg, nc, h
	_, c.parks = h.(Parker)
	drained := false
	switch nc := nc.(type) {
	case *Relayed:
		c.net, c.facts.Identity, c.socket.relayed = nc.Conn, nc.Origin.Identity, true
		c.SetReadDeadline(time.Time{})
		if c.source = nc.Origin.Source; nc.Progress != (Progress{}) || nc.Login != nil {
			c.arrival = &Arrival{Progress: nc.Progress, login: nc.Login}
		}
	case *Arrival:
		c.net, drained = nc.Conn, nc.drained
		c.SetReadDeadline(time.Time{})
		c.arrival = nc
	}
	c.socket.init(c.net)
	c.socket.buffered = c.socket.buffered && !drained
	cfg.Group.add(c)
}

// Facts implements [broker.Sink]. The protocol completes them before it calls [Conn.Connect].
func (c *Conn) Facts() *broker.Facts { return &c.facts }

// Logger returns a logger that names the client. It is built on demand, because most connections never log.
func (c *Conn) Logger() *slog.Logger {
	attrs := []any{"peer", c.facts.Peer}
	if name, ok := c.facts.Properties["connection_name"].(string); ok {
		attrs = append(attrs, "name", name)
	}
	if c.facts.ClientID != "" {
		attrs = append(attrs, "client", c.facts.ClientID)
	}
	if c.Client != nil {
		attrs = append(attrs, "user", c.Client.User().Name, "vhost", strings.ToValidUTF8(c.Client.VHost().Name, "?"))
	}
	return c.Config.Logger.With(attrs...)
}

// Shrink releases the memory that an idle connection does not need. The reader must have no incomplete input,
// and must call SetReadDeadline before it uses the connection again.
func (c *Conn) Shrink() {
	c.reading = nil
	c.wakeups.Store(nil)
	if _, pending := c.progress(); !pending { // otherwise the scheduled check must keep its time
		c.restartStallWatch(c.stall.check.Load(), false)
	}
}
