package readpipe

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

// Conn is a connection whose reads go through a pipe. Any failure of the connection reads as io.EOF.
type Conn struct {
	net.Conn
	input   net.Conn // the read end of the pipe
	reading sync.WaitGroup
}

// New starts to read a connection, up to size bytes ahead.
func New(conn net.Conn, size int) *Conn {
	in, out := net.Pipe()
	c := &Conn{Conn: conn, input: out}
	c.reading.Go(func() {
		_, _ = io.CopyBuffer(in, conn, make([]byte, size))
		in.Close()
	})
	return c
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) { return c.input.Read(p) }

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error { return c.input.SetReadDeadline(t) }

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// Close implements net.Conn.
func (c *Conn) Close() error { return errors.Join(c.input.Close(), c.Conn.Close()) }

// Wait waits for the goroutine that reads.
func (c *Conn) Wait() { c.reading.Wait() }
