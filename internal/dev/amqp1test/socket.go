package amqp1test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// T receives failures. testing.TB implements it.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// ErrHungUp is the cause of a failure when the socket has closed.
var ErrHungUp = errors.New("the broker has hung up")

// Conn is a client's connection.
type Conn struct {
	// Timeout limits every wait. The default is 30 seconds.
	Timeout time.Duration
	// Opened and Closed are the broker's open and close, once they have been handled.
	Opened *amqp1.Open
	Closed *amqp1.Close
	// Heartbeats counts the empty frames that have been handled.
	Heartbeats int

	t          T
	net        net.Conn
	trying     bool
	maxFrame   uint32 // the limit for the broker
	sentClose  bool
	sessions   map[uint16]*Session // by our channel
	remote     map[uint16]*Session // by the broker's channel
	management *Management
	history    []string // the latest frames in both directions

	writing sync.Mutex
	ended   chan struct{} // closed when the socket has been read to its end
	changed chan struct{} // has a value after in has changed
	in      struct {
		sync.Mutex
		data   []byte
		err    error
		resume chan struct{} // not nil while the client must not read
	}
}

// New returns a client that has sent nothing yet. If t has a Cleanup method, the socket is closed when the test ends.
func New(t T, nc net.Conn) *Conn {
	c := &Conn{
		Timeout: 30 * time.Second, t: t, net: nc, sessions: map[uint16]*Session{}, remote: map[uint16]*Session{},
		ended: make(chan struct{}), changed: make(chan struct{}, 1),
	}
	go c.read()
	if t, ok := t.(interface{ Cleanup(func()) }); ok {
		t.Cleanup(c.Cut)
	}
	return c
}

func (c *Conn) read() {
	defer close(c.ended)
	buf := make([]byte, 16<<10)
	for {
		n, err := c.net.Read(buf)
		c.in.Lock()
		c.in.data, c.in.err = append(c.in.data, buf[:n]...), err
		resume := c.in.resume
		c.in.Unlock()
		select {
		case c.changed <- struct{}{}:
		default:
		}
		if err != nil {
			return
		}
		if resume != nil {
			<-resume
		}
	}
}

// StopReading leaves the broker's output in the socket, after one more read.
func (c *Conn) StopReading() {
	c.in.Lock()
	defer c.in.Unlock()
	if c.in.resume == nil {
		c.in.resume = make(chan struct{})
	}
}

// ResumeReading undoes StopReading.
func (c *Conn) ResumeReading() {
	c.in.Lock()
	defer c.in.Unlock()
	if c.in.resume != nil {
		close(c.in.resume)
		c.in.resume = nil
	}
}

// Cut closes the socket without a close frame.
func (c *Conn) Cut() {
	_ = c.net.Close()
	c.ResumeReading()
	<-c.ended
}

// Raw sends bytes as they are. If the broker has hung up, the next wait reports that. Any goroutine may call it.
func (c *Conn) Raw(data []byte) {
	c.writing.Lock()
	defer c.writing.Unlock()
	_ = c.net.SetWriteDeadline(time.Now().Add(c.Timeout))
	_, _ = c.net.Write(data)
}

// Send sends frames in one write. The client's sessions and links take no note of them.
func (c *Conn) Send(channel uint16, frames ...amqp1.Performative) {
	var out []byte
	for _, p := range frames {
		c.note("C", channel, p, nil)
		out = amqp1.AppendFrame(out, channel, p)
	}
	c.Raw(out)
}

// RawFrame returns an AMQP frame with any body.
func RawFrame(channel uint16, body ...byte) []byte {
	return amqp1.EndFrame(append(amqp1.BeginFrame(nil, channel), body...), 0, 0)
}

// take waits until cut, which gets all unread input, returns how many bytes it has used. It returns ErrHungUp if the input ends first.
func (c *Conn) take(deadline time.Time, cut func([]byte) (int, error)) error {
	for {
		c.in.Lock()
		n, err := cut(c.in.data)
		if c.in.data = c.in.data[n:]; n == 0 && err == nil && c.in.err != nil {
			err = fmt.Errorf("%w (%v)", ErrHungUp, c.in.err)
		}
		c.in.Unlock()
		if n > 0 || err != nil {
			return err
		}
		select {
		case <-c.changed:
		case <-time.After(time.Until(deadline)):
			return errTimeout
		}
	}
}

var errTimeout = errors.New("timed out")

// Header waits for a protocol header.
func (c *Conn) Header() (header string) {
	c.t.Helper()
	c.check("a protocol header", c.take(time.Now().Add(c.Timeout), func(data []byte) (int, error) {
		if len(data) >= len(amqp1.HeaderAMQP) {
			header = string(data[:len(amqp1.HeaderAMQP)])
		}
		return len(header), nil
	}))
	return header
}

// ExpectHangUp waits for the broker to close the socket. Only heartbeats may come first.
func (c *Conn) ExpectHangUp() {
	c.t.Helper()
	for deadline := time.Now().Add(c.Timeout); ; {
		f, err := c.step(deadline)
		if errors.Is(err, ErrHungUp) {
			return
		}
		if err == nil && f.Performative != nil {
			err = fmt.Errorf("got %s", f.Performative.Code())
		}
		c.check("the socket to close", err)
	}
}

// failure carries an error from fail to Try.
type failure struct{ error }

// Try runs f, and returns the failure that would have ended the test. If the broker has sent an error, the result wraps that *amqp1.Error.
func (c *Conn) Try(f func()) (err error) {
	was := c.trying
	c.trying = true
	defer func() {
		c.trying = was
		switch r := recover().(type) {
		case nil:
		case failure:
			err = r.error
		default:
			panic(r)
		}
	}()
	f()
	return nil
}

func (c *Conn) failf(format string, args ...any) {
	c.t.Helper()
	err := fmt.Errorf(format, args...)
	if c.trying {
		panic(failure{err})
	}
	c.t.Fatalf("%v\n%s", err, c.History())
}

func (c *Conn) check(what string, err error) {
	c.t.Helper()
	if err != nil {
		c.failf("waiting for %s: %w", what, err)
	}
}

// note adds a frame to the history. It is kept encoded, because the history is rarely read.
func (c *Conn) note(from string, channel uint16, p amqp1.Performative, payload []byte) {
	const most = 40
	if len(c.history) == most {
		c.history = c.history[1:]
	}
	c.history = append(c.history, fmt.Sprintf("%s %d %d\x00%s", from, channel, len(payload), p.Append(nil)))
}

// History describes the latest frames: the sender, the channel, the size of the payload, and the fields.
func (c *Conn) History() string {
	var b strings.Builder
	for _, line := range c.history {
		head, encoded, _ := strings.Cut(line, "\x00")
		code, list := amqp1.Value(encoded).Code()
		fields, _ := list.Decode()
		fmt.Fprintf(&b, "%s %s %.400s\n", head, code, strings.ReplaceAll(fmt.Sprint(fields), "<nil>", "-"))
	}
	return b.String()
}
