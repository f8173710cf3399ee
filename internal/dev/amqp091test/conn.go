package amqp091test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// ErrClosed is wrapped by the error of a read when the connection has ended. A timeout wraps os.ErrDeadlineExceeded instead.
var ErrClosed = errors.New("the connection is closed")

// Conn is a client's connection. One goroutine at a time may read, while others write.
type Conn struct {
	Socket net.Conn
	// FrameMax limits the broker's frames. Zero is no limit.
	FrameMax uint32

	timeout time.Duration
	buf     []byte        // belongs to the goroutine that reads the socket
	filled  chan struct{} // signals each read of ReadAhead; nil without it

	mu     sync.Mutex
	unread []byte // never overwritten, so frames and methods stay valid after later reads
	ended  error  // wraps ErrClosed
}

// New returns a connection that has sent nothing yet. The timeout limits each write and each wait for a frame. Zero leaves the
// socket's deadlines to the caller.
func New(socket net.Conn, timeout time.Duration) *Conn {
	return &Conn{Socket: socket, timeout: timeout, buf: make([]byte, 4096)}
}

// ReadAhead starts a goroutine that buffers all input, so that the broker's writes never block, even on a net.Pipe. It needs a
// timeout. The goroutine closes done when it ends, at the socket's first read error.
func (c *Conn) ReadAhead() (done <-chan struct{}) {
	stopped := make(chan struct{})
	c.buf, c.filled = make([]byte, 64<<10), make(chan struct{}, 1)
	go func() {
		defer close(stopped)
		for err := error(nil); err == nil; {
			err = c.fill()
			select {
			case c.filled <- struct{}{}:
			default:
			}
		}
	}()
	return stopped
}

// fill reads once from the socket.
func (c *Conn) fill() error {
	n, err := c.Socket.Read(c.buf)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unread = append(c.unread, c.buf[:n]...)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.ended = fmt.Errorf("%w: %w", ErrClosed, err)
	}
	return err
}

// Buffered returns the input that no read has consumed, and the cause if the connection is known to have ended. It does not wait.
func (c *Conn) Buffered() (unread []byte, ended error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unread, c.ended
}

// waitFor waits until enough accepts the unread input, the connection ends or the timeout expires.
func (c *Conn) waitFor(enough func(unread []byte) bool) error {
	deadline := time.Now().Add(c.timeout)
	if c.filled == nil && c.timeout > 0 {
		_ = c.Socket.SetReadDeadline(deadline) // the read reports a closed socket
	}
	for {
		switch unread, ended := c.Buffered(); {
		case enough(unread):
			return nil
		case ended != nil:
			return ended
		case c.filled == nil:
			if err := c.fill(); errors.Is(err, os.ErrDeadlineExceeded) {
				return err
			}
		default:
			select {
			case <-c.filled:
			case <-time.After(time.Until(deadline)):
				return os.ErrDeadlineExceeded
			}
		}
	}
}

// Write sends bytes as they are.
func (c *Conn) Write(data []byte) error {
	if c.timeout > 0 {
		_ = c.Socket.SetWriteDeadline(time.Now().Add(c.timeout)) // the write reports a closed socket
	}
	_, err := c.Socket.Write(data)
	return err
}

// ReadFrame waits for the next frame.
func (c *Conn) ReadFrame() (f amqp.Frame, err error) {
	var n int
	waitErr := c.waitFor(func(unread []byte) bool {
		f, n, err = amqp.ParseFrame(unread, c.FrameMax)
		return n > 0 || err != nil
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unread = c.unread[n:]
	return f, errors.Join(waitErr, err)
}

// readPayload returns the payload of the next frame, which must have the given type and channel.
func (c *Conn) readPayload(kind amqp.FrameType, channel uint16) ([]byte, error) {
	f, err := c.ReadFrame()
	if err == nil && (f.Type != kind || f.Channel != channel) {
		err = fmt.Errorf("frame of type %d on channel %d, want type %d on %d", f.Type, f.Channel, kind, channel)
	}
	return f.Payload, err
}

// ReadMethod decodes the next frame, which must be a method on the given channel.
func (c *Conn) ReadMethod(channel uint16) (amqp.Method, error) {
	payload, err := c.readPayload(amqp.FrameMethod, channel)
	if err != nil {
		return nil, err
	}
	return amqp.DecodeMethod(payload)
}

// Content is the header and body that follow a method.
type Content struct {
	Header    amqp.Header
	RawHeader []byte // the payload of the header frame
	Body      []byte
}

// ReadContent reads a content header and its body. No other frame may come between.
func (c *Conn) ReadContent(channel uint16) (content Content, err error) {
	if content.RawHeader, err = c.readPayload(amqp.FrameHeader, channel); err != nil {
		return content, err
	}
	content.Header, err = amqp.ParseHeader(content.RawHeader)
	for err == nil && uint64(len(content.Body)) < content.Header.BodySize {
		var part []byte
		part, err = c.readPayload(amqp.FrameBody, channel)
		content.Body = append(content.Body, part...)
	}
	return content, err
}

// Await skips frames up to the given method. If connection.close comes first, the error quotes it.
func (c *Conn) Await(id amqp.MethodID) error {
	for {
		switch f, err := c.ReadFrame(); {
		case err != nil:
			return fmt.Errorf("no %s: %w", id, err)
		case f.Type != amqp.FrameMethod:
		case amqp.PeekMethod(f.Payload) == id:
			return nil
		case amqp.PeekMethod(f.Payload) == amqp.ConnectionCloseID:
			return fmt.Errorf("no %s: closed with %q", id, f.Payload)
		}
	}
}

// AwaitEnd waits until the connection ends, and returns the cause or a timeout. The input stays buffered.
func (c *Conn) AwaitEnd() error {
	return c.waitFor(func([]byte) bool { return false })
}
