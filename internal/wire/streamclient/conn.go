package streamclient

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/buffered"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// Conn is a connection. One goroutine reads from it at a time. A frame is valid until the next read from the socket.
type Conn struct {
	*buffered.Conn
	// FrameMax is the largest frame that the broker takes.
	FrameMax int
	// Heartbeat is the interval that LogIn asks for; 0 is none. The caller sends its own heartbeats.
	Heartbeat time.Duration
}

// maxFrame limits the frames that are read. A chunk may exceed the negotiated size.
const maxFrame = 1 << 30

// New returns a connection on a socket. The timeout applies to each wait for a frame.
func New(socket net.Conn, readSize int, timeout time.Duration) *Conn {
	return &Conn{Conn: buffered.New(socket, readSize, timeout)}
}

// LogIn runs the handshake.
func (c *Conn) LogIn(product, user, password, vhost string) error {
	if _, err := c.Call(wire.PeerProperties, map[string]string{"product": product, "connection_name": product}); err != nil {
		return err
	}
	if _, err := c.Call(wire.SASLHandshake); err != nil {
		return err
	}
	if _, err := c.Call(wire.SASLAuthenticate, "PLAIN", []byte("\x00"+user+"\x00"+password)); err != nil {
		return err
	}
	tune, err := c.Expect(wire.Tune)
	if err != nil {
		return err
	}
	c.FrameMax = int(cmp.Or(tune.Uint32(), maxFrame))
	if err := c.Send(wire.Tune, uint32(c.FrameMax), uint32(c.Heartbeat/time.Second)); err != nil {
		return err
	}
	_, err = c.Call(wire.Open, vhost)
	return err
}

// Send writes a frame. See [wire.Append] for its fields.
func (c *Conn) Send(key wire.Key, fields ...any) error {
	return c.Write(wire.Append(nil, key, fields...))
}

// Call sends a request whose response must be the next frame. It returns the fields after the code, or that code as an error.
func (c *Conn) Call(key wire.Key, fields ...any) (wire.Frame, error) {
	if err := c.Send(key, uint32(1), fields); err != nil {
		return wire.Frame{}, err
	}
	f, err := c.Expect(key | wire.Response)
	if err == nil {
		_, err = Result(&f)
	}
	return f, err
}

// Result reads the correlation id and the code of a response.
func Result(f *wire.Frame) (correlation uint32, err error) {
	correlation, code := f.Uint32(), wire.Code(f.Uint16())
	if err = f.Err(); err == nil && code != wire.OK {
		err = code
	}
	return correlation, err
}

// Expect waits for the next frame, which must have a key.
func (c *Conn) Expect(key wire.Key) (wire.Frame, error) {
	for {
		f, ok, err := c.Next()
		if ok && f.Key != key {
			err = Unexpected(&f)
		} else if !ok && err == nil {
			err = c.FillSoon()
		}
		if ok || err != nil {
			return f, err
		}
	}
}

// Next returns the next frame that has been read, if there is one. It skips heartbeats.
func (c *Conn) Next() (f wire.Frame, ok bool, err error) {
	for !ok {
		input := c.Unread()
		size := wire.Size(input)
		if size > maxFrame {
			return f, false, errors.New("the server does not speak the stream protocol")
		}
		if size == 0 || size > len(input) {
			return f, false, nil
		}
		c.Discard(size)
		f = wire.Parse(input[:size])
		ok = f.Key != wire.Heartbeat
	}
	return f, true, nil
}

// Unexpected returns the error for a frame that the caller has no use for. It wraps the frame's code, if there is one.
func Unexpected(f *wire.Frame) error {
	switch f.Key {
	case wire.Close:
		f.Uint32()
		return fmt.Errorf("the broker closed the connection: %w: %s", wire.Code(f.Uint16()), f.Text())
	case wire.MetadataUpdate:
		return fmt.Errorf("%w: %s", wire.Code(f.Uint16()), f.Text())
	case wire.PublishError:
		f.Uint8()
		f.Uint32()
		return fmt.Errorf("the broker refused message %d: %w", f.Uint64(), wire.Code(f.Uint16()))
	}
	return fmt.Errorf("unexpected frame %#x", uint16(f.Key))
}

// StandardAddress returns the address of the stream protocol's standard port, on the host of another address.
func StandardAddress(other string, secure bool) string {
	host, _, _ := net.SplitHostPort(other)
	if secure {
		return net.JoinHostPort(host, "5551")
	}
	return net.JoinHostPort(host, "5552")
}
