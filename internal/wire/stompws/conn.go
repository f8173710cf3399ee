package stompws

import (
	"bytes"
	"context"
	"io"
	"math"
	"net"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"

	"github.com/millrace-mq/millrace/internal/wire/stompwire"
)

type conn struct {
	net.Conn // closes the socket
	ctx      context.Context
	socket   *websocket.Conn
	below    net.Conn

	message io.Reader // that is being read, or nil

	frames  stompwire.Splitter
	partial []byte         // the start of a frame
	large   io.WriteCloser // takes the rest of a large frame
	missing int            // of that frame
}

// New returns a connection without read deadlines. below carries the socket.
func New(ctx context.Context, socket *websocket.Conn, below net.Conn) net.Conn {
	return &conn{Conn: websocket.NetConn(ctx, socket, websocket.MessageBinary), ctx: ctx, socket: socket, below: below, frames: unlimited}
}

var unlimited = stompwire.Splitter{MaxHead: math.MaxInt32, MaxBody: math.MaxInt32}

func (c *conn) SetWriteDeadline(t time.Time) error { return c.below.SetWriteDeadline(t) }

func (c *conn) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil && len(p) > 0 {
		if c.message == nil {
			_, c.message, err = c.socket.Reader(c.ctx)
		} else if n, err = c.message.Read(p); err == io.EOF {
			c.message, err = nil, nil
		}
	}
	return n, err
}

func (c *conn) Write(p []byte) (n int, err error) {
	rest := p
	if c.partial != nil {
		rest, c.partial = append(c.partial, p...), nil
	} else if c.missing == 0 && len(p) > 0 && stompwire.Heartbeats(p) == len(p) {
		err = c.send(p[:1])
	}
	for len(rest) > 0 && err == nil {
		rest, err = c.writeSome(rest)
	}
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// writeSome handles the start of p, and returns the rest.
func (c *conn) writeSome(p []byte) (rest []byte, err error) {
	if c.missing > 0 {
		n, err := c.large.Write(p[:min(len(p), c.missing)])
		if c.missing -= n; c.missing == 0 && err == nil {
			err = c.large.Close()
		}
		return p[n:], err
	}
	p = p[stompwire.Heartbeats(p):]
	switch size, err := c.frames.Measure(p); {
	case err != nil || len(p) == 0:
		return nil, err
	case size > 0:
		return p[size:], c.send(p[:size])
	case c.frames.Announced() <= stompwire.LargeFrame:
		c.partial = bytes.Clone(p)
		return nil, nil
	}
	c.missing, c.frames = c.frames.Announced(), unlimited
	c.large, err = c.socket.Writer(c.ctx, messageType(stompwire.IsMarkedText(p)))
	if err != nil {
		c.missing = 0
	}
	return p, err
}

func (c *conn) send(frame []byte) error {
	return c.socket.Write(c.ctx, messageType(utf8.Valid(frame)), frame)
}

func messageType(text bool) websocket.MessageType {
	if text {
		return websocket.MessageText
	}
	return websocket.MessageBinary
}
