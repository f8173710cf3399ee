package stomptest

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"math"
	"net"
	"time"

	wire "github.com/millrace-mq/millrace/internal/wire/stompwire"
)

// Frame is a frame from the server. An ERROR frame is also an error.
type Frame struct {
	Command, Body string
	Headers       map[string]string
}

// Error implements error.
func (f *Frame) Error() string {
	return fmt.Sprintf("%s %s: %s", f.Command, f.Headers["message"], f.Body)
}

// Conn is a connection. One goroutine may read, and another write.
type Conn struct {
	net.Conn
	// Messages has those that arrived while the client waited for a reply.
	Messages []*Frame

	frames  *bufio.Scanner
	timeout time.Duration
}

// New returns a client whose reads each take at most timeout, unless that is 0.
func New(conn net.Conn, timeout time.Duration) *Conn {
	c, splitter := &Conn{Conn: conn, frames: bufio.NewScanner(conn), timeout: timeout}, wire.Splitter{MaxHead: math.MaxInt32, MaxBody: math.MaxInt32}
	c.frames.Buffer(nil, math.MaxInt32)
	c.frames.Split(func(input []byte, _ bool) (int, []byte, error) {
		beats := wire.Heartbeats(input)
		size, err := splitter.Measure(input[beats:])
		if size == 0 {
			return beats, nil, err
		}
		return beats + size, input[beats : beats+size], nil
	})
	return c
}

// Encode returns a frame. The names and values of its headers alternate.
func Encode(command, body string, headers ...string) []byte {
	return wire.Append(nil, command != "CONNECT", command, body, headers...)
}

// Connect returns a CONNECT frame.
func Connect(user, password, vhost string) []byte {
	return Encode("CONNECT", "", "accept-version", "1.2", "login", user, "passcode", password, "host", vhost)
}

// Next reads a frame.
func (c *Conn) Next() (*Frame, error) {
	if c.timeout > 0 {
		_ = c.SetReadDeadline(time.Now().Add(c.timeout)) // the read reports a closed connection
	}
	if !c.frames.Scan() {
		return nil, cmp.Or(c.frames.Err(), io.EOF)
	}
	var parsed wire.Frame
	err := parsed.Parse(c.frames.Bytes(), true)
	f := &Frame{Command: string(parsed.Command), Body: string(parsed.Body), Headers: map[string]string{}}
	for _, h := range parsed.Headers {
		f.Headers[string(h.Name)] = string(h.Value)
	}
	return f, err
}

// LogIn sends CONNECT, and waits for the answer.
func (c *Conn) LogIn(user, password, vhost string) error {
	return c.Ask(Connect(user, password, vhost))
}

// Call sends a frame, and waits for its receipt.
func (c *Conn) Call(command, body string, headers ...string) error {
	return c.Ask(Encode(command, body, append([]string{"receipt", "r"}, headers...)...))
}

// Ask writes frames, and waits for one that is not a MESSAGE.
func (c *Conn) Ask(frames []byte) error {
	_, _ = c.Write(frames) // the server may have said why it has closed the connection
	for {
		switch f, err := c.Next(); {
		case err != nil:
			return err
		case f.Command == "ERROR":
			return f
		case f.Command != "MESSAGE":
			return nil
		default:
			c.Messages = append(c.Messages, f)
		}
	}
}

// Ping returns frames that have a receipt and no effect.
func Ping() []byte {
	return append(Encode("BEGIN", "", "transaction", "ping"), Encode("ABORT", "", "transaction", "ping", "receipt", "r")...)
}

// Receive returns the next message.
func (c *Conn) Receive() (f *Frame, err error) {
	if len(c.Messages) > 0 {
		f, c.Messages = c.Messages[0], c.Messages[1:]
	} else if f, err = c.Next(); err == nil && f.Command != "MESSAGE" {
		return nil, f
	}
	return f, err
}
