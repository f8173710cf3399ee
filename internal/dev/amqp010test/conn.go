package amqp010test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// Options configure a connection. The zero value logs in to the default virtual host as guest.
type Options struct {
	User, Password string
	VHost          string
	Mechanism      string // PLAIN by default; any other gets an empty response
	Properties     map[string]any
	MaxFrameSize   uint16        // the broker's by default
	Heartbeat      uint16        // seconds; the client sends none by itself
	Timeout        time.Duration // of each wait; 30 seconds by default
}

// CloseError is the broker's connection.close.
type CloseError amqp010.ConnectionClose

func (e *CloseError) Error() string {
	return fmt.Sprintf("connection closed: %s (%d)", e.ReplyText, e.ReplyCode)
}

// Event is a control or command from the broker.
type Event struct {
	Channel      uint16
	Method       amqp010.Method
	Header, Body []byte // the segments of a transfer
}

// Conn is a connection.
type Conn struct {
	*socket
	// Start and Tune are what the broker sent during the login.
	Start *amqp010.ConnectionStart
	Tune  *amqp010.ConnectionTune
	// Observe, if set, sees every event before the client handles it.
	Observe func(Event)

	options   Options
	assembler amqp010.Assembler
	sessions  map[uint16]*Session
	closed    *CloseError
}

// Dial connects over TCP and logs in.
func Dial(address string, o Options) (*Conn, error) {
	nc, err := net.DialTimeout("tcp", address, o.timeout())
	if err != nil {
		return nil, err
	}
	return Connect(nc, o)
}

func (o Options) timeout() time.Duration { return cmp.Or(o.Timeout, 30*time.Second) }

// Connect logs in over nc, which it closes if that fails.
func Connect(nc net.Conn, o Options) (*Conn, error) {
	c := New(nc, o)
	err := c.Greet()
	if err == nil {
		err = c.Login()
	}
	if err != nil {
		c.Abort()
		return nil, err
	}
	return c, nil
}

// New returns a connection on which nothing has been sent. The caller must close or abort it.
func New(nc net.Conn, o Options) *Conn {
	return &Conn{
		socket: newSocket(nc, o.timeout()), options: o, sessions: map[uint16]*Session{},
		assembler: amqp010.Assembler{MaxSegmentSize: math.MaxInt, MaxBodySize: math.MaxInt, MaxPending: math.MaxInt},
	}
}

// Greet exchanges the protocol headers and waits for connection.start.
func (c *Conn) Greet() error {
	err := c.Write([]byte(amqp010.ProtocolHeader))
	for deadline := time.Now().Add(c.timeout); err == nil && len(c.input) < len(amqp010.ProtocolHeader); {
		err = c.fill(deadline)
	}
	if err != nil {
		return err
	}
	rest, ok := bytes.CutPrefix(c.input, []byte(amqp010.ProtocolHeader))
	if !ok {
		return fmt.Errorf("the broker's protocol header is %q", c.input[:len(amqp010.ProtocolHeader)])
	}
	c.input = rest
	c.Start, err = Await[*amqp010.ConnectionStart](c)
	return err
}

// Login does the rest of the handshake after [Conn.Greet].
func (c *Conn) Login() (err error) {
	o := c.options
	if o.User == "" {
		o.User, o.Password = "guest", "guest"
	}
	start := &amqp010.ConnectionStartOK{ClientProperties: amqp010.MapOf(o.Properties), Mechanism: cmp.Or(o.Mechanism, "PLAIN"), Locale: "en_US"}
	if start.Response = []byte{}; start.Mechanism == "PLAIN" {
		start.Response = []byte("\x00" + o.User + "\x00" + o.Password)
	}
	if err := c.Send(0, start); err != nil {
		return err
	}
	if c.Tune, err = Await[*amqp010.ConnectionTune](c); err != nil {
		return err
	}
	tune := &amqp010.ConnectionTuneOK{ChannelMax: c.Tune.ChannelMax, MaxFrameSize: cmp.Or(o.MaxFrameSize, c.Tune.MaxFrameSize), Heartbeat: o.Heartbeat}
	c.assembler.MaxFrameSize = int(tune.MaxFrameSize)
	if err := c.Send(0, tune, &amqp010.ConnectionOpen{VirtualHost: o.VHost}); err != nil {
		return err
	}
	_, err = Await[*amqp010.ConnectionOpenOK](c)
	return err
}

// Framer returns the framer of a channel.
func (c *Conn) Framer(channel uint16) amqp010.Framer {
	return amqp010.Framer{Channel: channel, MaxFrameSize: c.assembler.MaxFrameSize}
}

// Send sends controls. It can send commands too, but no session counts them.
func (c *Conn) Send(channel uint16, methods ...amqp010.Method) error {
	var b []byte
	for _, m := range methods {
		b = c.Framer(channel).Append(b, m)
	}
	return c.Write(b)
}

// Next waits for the next event, handles it and returns it.
func (c *Conn) Next() (Event, error) { return c.next(time.Now().Add(c.timeout)) }

func (c *Conn) next(deadline time.Time) (Event, error) {
	for c.closed == nil {
		a, n, err := c.assembler.Next(c.input)
		c.input = c.input[n:]
		if err == nil && n == 0 {
			err = c.fill(deadline)
		}
		if err != nil {
			return Event{}, err
		}
		if a == nil {
			continue
		}
		m, _, err := a.Decode()
		if err != nil {
			return Event{}, err
		}
		e := Event{a.Channel, m, bytes.Clone(a.Header), bytes.Clone(a.Body)}
		return e, c.handle(e)
	}
	return Event{}, c.closed
}

func (c *Conn) handle(e Event) error {
	if c.Observe != nil {
		c.Observe(e)
	}
	if m, ok := e.Method.(*amqp010.ConnectionClose); ok {
		c.closed = (*CloseError)(m)
		_ = c.Send(0, &amqp010.ConnectionCloseOK{}) // the broker need not wait for it
	} else if s := c.sessions[e.Channel]; s != nil {
		return s.handle(e)
	}
	return nil
}

// Await handles events until a method of type M arrives, on any channel.
func Await[M amqp010.Method](c *Conn) (m M, err error) {
	for deadline := time.Now().Add(c.timeout); ; {
		e, err := c.next(deadline)
		if err != nil {
			return m, err
		}
		if m, ok := e.Method.(M); ok {
			return m, nil
		}
	}
}

// AwaitClose handles events until the broker sends connection.close, and returns that. It fails if the socket closes first.
func (c *Conn) AwaitClose() (*CloseError, error) {
	if _, err := Await[*amqp010.ConnectionClose](c); c.closed == nil {
		return nil, err
	}
	return c.closed, nil
}

// Close closes the connection with a handshake, and then the socket.
func (c *Conn) Close() error {
	defer c.Abort()
	if err := c.Send(0, &amqp010.ConnectionClose{ReplyCode: amqp010.CloseNormal}); err != nil {
		return err
	}
	_, err := Await[*amqp010.ConnectionCloseOK](c)
	return err
}

// ErrorCode returns the code of the exception in err, or 0 if there is none.
func ErrorCode(err error) amqp010.ErrorCode {
	if e, ok := errors.AsType[*amqp010.ExecutionException](err); ok {
		return e.ErrorCode
	}
	return 0
}
