package amqp1test

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"net"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// Options says how to connect.
type Options struct {
	User, Password string // guest and guest by default
	VHost          string // sets the hostname of Open
	// Open is sent as it is, except that an empty container id is replaced by a random one.
	Open amqp1.Open
	// KeepAlive sends the heartbeats that the broker asks for. Without it, the broker closes a connection that is idle for long.
	KeepAlive bool
}

// Connect logs in and opens a connection.
func Connect(t T, nc net.Conn, o Options) *Conn {
	t.Helper()
	c := New(t, nc)
	c.Handshake(o)
	return c
}

// Handshake logs in with PLAIN and opens the connection.
func (c *Conn) Handshake(o Options) {
	c.t.Helper()
	c.Login(cmp.Or(o.User, "guest"), cmp.Or(o.Password, "guest"))
	if o.VHost != "" {
		o.Open.Hostname = "vhost:" + o.VHost
	}
	if refused, _ := c.Open(o.Open).Properties.Get("amqp:connection-establishment-failed"); refused == true {
		c.failf("the connection is refused: %w", cause(c.AwaitClose().Error))
	}
	if interval := time.Duration(c.Opened.IdleTimeOut) * time.Millisecond; o.KeepAlive && interval > 0 {
		go c.keepAlive(interval / 2)
	}
}

func (c *Conn) keepAlive(interval time.Duration) {
	for {
		select {
		case <-c.ended:
			return
		case <-time.After(interval):
			c.Raw(amqp1.AppendHeartbeat(nil))
		}
	}
}

// Greet exchanges a protocol header with the broker.
func (c *Conn) Greet(header string) {
	c.t.Helper()
	c.Raw([]byte(header))
	if got := c.Header(); got != header {
		c.failf("got the protocol header %q, want %q", got, header)
	}
}

// Mechanisms begins SASL, and returns the mechanisms that the broker offers.
func (c *Conn) Mechanisms() []amqp1.Symbol {
	c.t.Helper()
	c.Greet(amqp1.HeaderSASL)
	return Expect[*amqp1.SASLMechanisms](c).Mechanisms
}

// SASL begins SASL, chooses a mechanism and returns the code of the outcome.
func (c *Conn) SASL(mechanism amqp1.Symbol, response string) uint8 {
	c.t.Helper()
	c.Mechanisms()
	c.Send(0, &amqp1.SASLInit{Mechanism: mechanism, InitialResponse: []byte(response)})
	return Expect[*amqp1.SASLOutcome](c).Result
}

// Login does all that precedes open.
func (c *Conn) Login(user, password string) {
	c.t.Helper()
	if code := c.SASL("PLAIN", "\x00"+user+"\x00"+password); code != amqp1.SASLOK {
		c.failf("the login failed: %w", amqp1.Errorf(amqp1.UnauthorizedAccess, "SASL outcome %d", code))
	}
	c.Greet(amqp1.HeaderAMQP)
}

// Open sends open, and returns the broker's.
func (c *Conn) Open(open amqp1.Open) *amqp1.Open {
	c.t.Helper()
	open.ContainerID = cmp.Or(open.ContainerID, rand.Text())
	if size := open.MaxFrameSize.Value; size > 0 {
		c.maxFrame = max(size, amqp1.MinMaxFrameSize)
	}
	c.Send(0, &open)
	return Expect[*amqp1.Open](c)
}

// Close closes the connection in order.
func (c *Conn) Close() {
	c.t.Helper()
	c.sendClose()
	if err := c.AwaitClose().Error; err != nil {
		c.failf("the connection is closed: %w", err)
	}
	c.Cut()
}

func (c *Conn) sendClose() {
	if !c.sentClose {
		c.sentClose = true
		c.Send(0, &amqp1.Close{})
	}
}

// AwaitClose waits for the broker's close.
func (c *Conn) AwaitClose() *amqp1.Close {
	c.t.Helper()
	c.Await("close", func() bool { return c.Closed != nil })
	return c.Closed
}

// ExpectClose waits for a close with the given condition, answers it, and waits for the broker to hang up.
func (c *Conn) ExpectClose(condition amqp1.Symbol) *amqp1.Error {
	c.t.Helper()
	err := c.wantError("close", c.AwaitClose().Error, condition)
	c.sendClose()
	c.ExpectHangUp()
	return err
}

// wantError checks an error's condition, and that its description is one line.
func (c *Conn) wantError(what string, err *amqp1.Error, condition amqp1.Symbol) *amqp1.Error {
	c.t.Helper()
	if err == nil || err.Condition != condition {
		c.failf("got %s, want the condition %s: %w", what, condition, cause(err))
	} else if err.Description == "" || strings.ContainsAny(err.Description, "\r\n") {
		c.failf("got %s with the description %q, want one line of text", what, err.Description)
	}
	return err
}

// cause converts the error of a frame, which may be nil.
func cause(err *amqp1.Error) error {
	if err == nil {
		return errors.New("no error")
	}
	return err
}

// Frame is a frame from the broker.
type Frame struct {
	Channel      uint16
	Performative amqp1.Performative // nil in a heartbeat
	Payload      []byte
}

// Next handles the next frame, and returns it.
func (c *Conn) Next() Frame {
	c.t.Helper()
	f, err := c.step(time.Now().Add(c.Timeout))
	c.check("a frame", err)
	return f
}

// Expect handles the next frame that is not a heartbeat, which must have the type P.
func Expect[P amqp1.Performative](c *Conn) (p P) {
	c.t.Helper()
	for deadline := time.Now().Add(c.Timeout); ; {
		f, err := c.step(deadline)
		c.check(p.Code().String(), err)
		if got, ok := f.Performative.(P); ok {
			return got
		}
		if f.Performative != nil {
			c.check(p.Code().String(), cmp.Or(c.failed(), fmt.Errorf("got %s", f.Performative.Code())))
		}
	}
}

// Await handles frames until done returns true.
func (c *Conn) Await(what string, done func() bool) {
	c.t.Helper()
	c.await(what, done, c.failed)
}

// Poll handles the frames that have arrived, without waiting. It reports whether the socket is still open.
func (c *Conn) Poll() bool {
	c.t.Helper()
	for {
		_, err := c.step(time.Now())
		if errors.Is(err, errTimeout) || errors.Is(err, ErrHungUp) {
			return errors.Is(err, errTimeout)
		}
		c.check("frames", err)
	}
}

// await handles frames until done returns true, and fails as soon as failed returns an error.
func (c *Conn) await(what string, done func() bool, failed func() error) {
	c.t.Helper()
	for deadline := time.Now().Add(c.Timeout); !done(); {
		err := failed()
		if err == nil {
			_, err = c.step(deadline)
		}
		if err != nil {
			c.check(what, err)
		}
	}
}

func (c *Conn) failed() error {
	if c.Closed != nil {
		return fmt.Errorf("the connection is closed: %w", cause(c.Closed.Error))
	}
	return nil
}

// step handles one frame.
func (c *Conn) step(deadline time.Time) (f Frame, err error) {
	var frame amqp1.Frame
	err = c.take(deadline, func(data []byte) (n int, err error) {
		frame, n, err = amqp1.ParseFrame(data, cmp.Or(c.maxFrame, math.MaxUint32))
		return n, err
	})
	if f.Channel = frame.Channel; err != nil {
		return f, err
	}
	if len(frame.Body) == 0 {
		c.Heartbeats++
		return f, nil
	}
	if f.Performative, f.Payload, err = amqp1.Decode(frame.Body); err != nil {
		return f, fmt.Errorf("cannot decode %x: %v", frame.Body, err)
	}
	c.note("S", f.Channel, f.Performative, f.Payload)
	return f, c.handle(f)
}

func (c *Conn) handle(f Frame) error {
	if c.Closed != nil {
		return fmt.Errorf("got %s after close", f.Performative.Code())
	}
	switch p := f.Performative.(type) {
	case *amqp1.Open:
		c.Opened = p
	case *amqp1.Close:
		if c.Closed = p; c.Opened == nil {
			return errors.New("got close before open")
		}
	case *amqp1.Begin:
		if s := c.sessions[p.RemoteChannel.Value]; s != nil && s.Begun == nil {
			c.remote[f.Channel] = s
			s.Begun, s.NextIncomingID, s.outgoingLimit = p, p.NextOutgoingID, s.firstID+p.IncomingWindow
			s.incomingLimit = p.NextOutgoingID + s.Window
		}
	default:
		if s := c.remote[f.Channel]; s != nil {
			return s.handle(f)
		}
	}
	return nil
}
