package buffered

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// Conn is a socket with a read buffer. One goroutine reads from it at a time. Several may write whole frames.
type Conn struct {
	socket  net.Conn
	timeout time.Duration

	// Owned by the reading goroutine.
	buf        []byte
	start, end int // what has been read and not parsed
}

// New returns a Conn whose buffer starts with readSize bytes, and grows to what a frame needs. The timeout is that of [Conn.FillSoon].
func New(socket net.Conn, readSize int, timeout time.Duration) *Conn {
	return &Conn{socket: socket, timeout: timeout, buf: make([]byte, readSize)}
}

// ExchangeHeaders sends a protocol header and expects the same in return.
func (c *Conn) ExchangeHeaders(header, protocol string) error {
	err := c.Write([]byte(header))
	for err == nil && len(c.Unread()) < len(header) {
		err = c.FillSoon()
	}
	if errors.Is(err, io.EOF) || err == nil && string(c.Unread()[:len(header)]) != header {
		return fmt.Errorf("the server does not speak %s", protocol)
	}
	c.Discard(len(header))
	return err
}

// SetTimeout limits how long reads and writes may take from now on; 0 is no limit.
func (c *Conn) SetTimeout(d time.Duration) {
	var deadline time.Time
	if d > 0 {
		deadline = time.Now().Add(d)
	}
	_ = c.socket.SetDeadline(deadline) // a closed socket fails when it is used
}

// Write writes whole frames.
func (c *Conn) Write(frames []byte) error {
	_, err := c.socket.Write(frames)
	return err
}

// Unread returns the input that has not been discarded. It is valid until the next read.
func (c *Conn) Unread() []byte { return c.buf[c.start:c.end] }

// Discard drops the first n unread bytes.
func (c *Conn) Discard(n int) { c.start += n }

// Fill reads once.
func (c *Conn) Fill() error {
	c.end = copy(c.buf, c.Unread())
	c.start = 0
	if c.end == len(c.buf) {
		c.buf = append(c.buf, make([]byte, len(c.buf))...)
	}
	n, err := c.socket.Read(c.buf[c.end:])
	if c.end += n; n > 0 {
		return nil // an error comes again
	}
	return err
}

// FillSoon is Fill with the timeout, unless that is 0.
func (c *Conn) FillSoon() error {
	if c.timeout == 0 {
		return c.Fill()
	}
	_ = c.socket.SetReadDeadline(time.Now().Add(c.timeout))
	defer func() { _ = c.socket.SetReadDeadline(time.Time{}) }()
	return c.Fill()
}

// HangUp closes the socket. Any goroutine may call it.
func (c *Conn) HangUp() {
	_ = c.socket.Close() // nothing could be done about an error
}
