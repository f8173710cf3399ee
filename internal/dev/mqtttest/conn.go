package mqtttest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// ErrClosed is wrapped by the error of a read when the connection has ended.
var ErrClosed = errors.New("the connection is closed")

// Conn is a client's connection. One goroutine at a time may read, while others write or close.
type Conn struct {
	Socket  net.Conn
	Version mqtt.Version
	// Timeout limits each Read and Write. Zero leaves the socket's deadlines to the caller.
	Timeout time.Duration
	// RequestID is the packet identifier of SUBSCRIBE and UNSUBSCRIBE. The default is 1.
	RequestID uint16

	unread []byte        // never overwritten, so packets stay valid after later reads
	queued []mqtt.Packet // messages that Client.Expect has set aside for later reads
}

// New returns a connection that has sent nothing yet.
func New(socket net.Conn, v mqtt.Version, timeout time.Duration) *Conn {
	return &Conn{Socket: socket, Version: v, Timeout: timeout, RequestID: 1}
}

// Dial is New for a TCP address.
func Dial(address string, v mqtt.Version, timeout time.Duration) (*Conn, error) {
	socket, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		return nil, err
	}
	return New(socket, v, timeout), nil
}

// Close closes the socket without a DISCONNECT.
func (c *Conn) Close() error { return c.Socket.Close() }

// Write sends bytes as they are.
func (c *Conn) Write(data []byte) error {
	if c.Timeout > 0 {
		_ = c.Socket.SetWriteDeadline(time.Now().Add(c.Timeout)) // the write reports a closed socket
	}
	_, err := c.Socket.Write(data)
	return err
}

// Read waits for a packet. An error wraps ErrClosed or os.ErrDeadlineExceeded, or is an *mqtt.Error for malformed input.
func (c *Conn) Read() (mqtt.Packet, error) {
	c.startTimeout()
	return c.read()
}

// ReadWithin is Read with another timeout. The caller may read again after it expires.
func (c *Conn) ReadWithin(timeout time.Duration) (mqtt.Packet, error) {
	_ = c.Socket.SetReadDeadline(time.Now().Add(timeout)) // the read reports a closed socket
	return c.read()
}

// HasPacket reports whether a whole packet is buffered, so that the next read does not wait.
func (c *Conn) HasPacket() bool {
	_, n, _ := mqtt.ParsePacket(c.unread, c.Version, mqtt.MaxPacket)
	return n > 0 || len(c.queued) > 0
}

func (c *Conn) startTimeout() {
	if c.Timeout > 0 {
		_ = c.Socket.SetReadDeadline(time.Now().Add(c.Timeout))
	}
}

func (c *Conn) read() (p mqtt.Packet, err error) {
	if len(c.queued) > 0 {
		p, c.queued = c.queued[0], c.queued[1:]
		return p, nil
	}
	for {
		p, n, err := mqtt.ParsePacket(c.unread, c.Version, mqtt.MaxPacket)
		if n > 0 || err != nil {
			c.unread = c.unread[n:]
			return p, err
		}
		if err := c.fill(); err != nil {
			return p, err
		}
	}
}

// fill reads once from the socket.
func (c *Conn) fill() error {
	if len(c.unread) == cap(c.unread) {
		c.unread = slices.Grow(c.unread, 4096)
	}
	n, err := c.Socket.Read(c.unread[len(c.unread):cap(c.unread)])
	c.unread = c.unread[:len(c.unread)+n]
	switch {
	case n > 0 || err == nil:
		return nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		return err
	}
	return fmt.Errorf("%w: %w", ErrClosed, err)
}

// Handshake sends a CONNECT and returns the answer, which may be a refusal. Any other packet is an *mqtt.Error.
func (c *Conn) Handshake(id string, options ...Option) (mqtt.Connack, error) {
	writeErr := c.Write(ConnectPacket(c.Version, id, options...)) // a refusal may still be readable
	p, err := c.Read()
	if err != nil {
		return mqtt.Connack{}, errors.Join(writeErr, err)
	}
	if p.Type != mqtt.CONNACK {
		return mqtt.Connack{}, mqtt.Errorf(mqtt.ProtocolError, "%v before CONNACK", p.Type)
	}
	return mqtt.ParseConnack(p, c.Version)
}
