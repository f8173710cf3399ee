package client

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Conn is one AMQP connection. One goroutine reads from it at a time; several may write, each whole frames and whole
// messages at once.
type Conn struct {
	net      net.Conn
	frameMax uint32
	server   amqp.Table  // what the broker says of itself
	release  func() bool // the context that it was made with ends it no longer; nil: there was none
	pulse    *pulse      // nil: no heartbeats

	// Owned by the reading goroutine.
	readMax    uint32 // the largest frame that is accepted
	buf        []byte
	start, end int // what is read and not parsed yet
}

const (
	// FirstChannel is the channel that Dial opens, the only one of most connections.
	FirstChannel = 1
	// MaxFrame is the largest frame that Dial asks for; two such frames fit into the usual read buffer.
	MaxFrame = 128 << 10
	// CallTimeout limits the handshake, and what callers limit by SetTimeout.
	CallTimeout = 30 * time.Second
	// usualReadSize is as large as what a broker may have written since the last read, small enough to stay in a cache.
	usualReadSize = 256 << 10
)

// NewConn makes a connection of one that has been logged in already, or that is the other side of one. frameMax is the
// limit of a frame, readSize the read buffer's in octets, which grows to what a frame needs; 0 is the usual one.
func NewConn(nc net.Conn, frameMax uint32, readSize int) *Conn {
	return &Conn{net: nc, frameMax: frameMax, readMax: frameMax, buf: make([]byte, cmp.Or(readSize, usualReadSize))}
}

// NetConn returns the connection below.
func (c *Conn) NetConn() net.Conn { return c.net }

// FrameMax is the limit of a frame that both sides agreed to.
func (c *Conn) FrameMax() uint32 { return c.frameMax }

// AcceptFrames lets the broker send frames of up to limit bytes, even above the negotiated size. Brokers never split a content header.
func (c *Conn) AcceptFrames(limit uint32) { c.readMax = limit }

// Server is what the broker says of itself; it is not to be changed.
func (c *Conn) Server() amqp.Table { return c.server }

// Transfers reports whether the broker has Millrace's transfer extension: see [amqp.TransferProperty].
func (c *Conn) Transfers() bool { return c.server[amqp.TransferProperty] == true }

// Stamps reports whether the broker tells origins and takes stamps: see [amqp.OnceProperty].
func (c *Conn) Stamps() bool { return c.server[amqp.OnceProperty] == true }

// Replays reports whether the broker has [amqp.ReplayProperty].
func (c *Conn) Replays() bool { return c.server[amqp.ReplayProperty] == true }

// SetTimeout limits how long reads and writes may take from now on; 0 is no limit.
func (c *Conn) SetTimeout(d time.Duration) {
	_ = c.net.SetWriteDeadline(deadline(d)) // a connection that is closed says so when it is used
	c.SetReadTimeout(d)
}

// SetReadTimeout is SetTimeout for reads alone.
func (c *Conn) SetReadTimeout(d time.Duration) {
	if p := c.pulse; p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.timed = d > 0; !p.timed {
			d = p.silence // for a read that is under way
		}
	}
	_ = c.net.SetReadDeadline(deadline(d))
}

func deadline(d time.Duration) time.Time {
	if d > 0 {
		return time.Now().Add(d)
	}
	return time.Time{}
}

// Write writes whole frames.
func (c *Conn) Write(frames []byte) error {
	_, err := c.net.Write(frames)
	return err
}

// Send writes one method.
func (c *Conn) Send(channel uint16, m amqp.Method) error {
	return c.Write(amqp.AppendMethod(nil, channel, m))
}

// Call sends a method and waits for its answer. What comes before it is dropped, unless it closes something.
func (c *Conn) Call(channel uint16, m amqp.Method, answer amqp.MethodID) (amqp.Method, error) {
	if err := c.Send(channel, m); err != nil {
		return nil, fmt.Errorf("%v: %w", m.ID(), err)
	}
	got, err := c.Await(answer, nil)
	if err != nil {
		return nil, fmt.Errorf("%v: %w", m.ID(), err)
	}
	return got, nil
}

// Ask is Call on [FirstChannel] for a method that the broker may refuse. The error then wraps a [*Closed], and the channel is open again.
func (c *Conn) Ask(m amqp.Method, answer amqp.MethodID) (amqp.Method, error) {
	got, err := c.Call(FirstChannel, m, answer)
	if closed, ok := errors.AsType[*Closed](err); !ok || closed.What != "channel" {
		return got, err
	}
	if err := c.Send(FirstChannel, &amqp.ChannelCloseOk{}); err != nil {
		return nil, err
	}
	if _, err := c.Call(FirstChannel, &amqp.ChannelOpen{}, amqp.ChannelOpenOkID); err != nil {
		return nil, err
	}
	return nil, err
}

// Await reads up to the method it is told. Frames before it go to other, which may be nil.
func (c *Conn) Await(answer amqp.MethodID, other func(amqp.Frame) error) (amqp.Method, error) {
	for {
		f, ok, err := c.Next()
		switch {
		case err != nil:
		case !ok:
			err = c.Fill()
		case f.Type == amqp.FrameMethod && amqp.PeekMethod(f.Payload) == answer:
			return amqp.DecodeMethod(f.Payload)
		case other != nil:
			err = other(f)
		default:
			err = CloseOf(f)
		}
		if err != nil {
			return nil, err
		}
	}
}

// Next parses the next frame of the read buffer; it is valid until Fill is called. ok says whether the
// buffer has a whole one.
func (c *Conn) Next() (f amqp.Frame, ok bool, err error) {
	f, n, err := amqp.ParseFrame(c.buf[c.start:c.end], c.readMax)
	c.start += n
	return f, n > 0, err
}

// Fill reads once. It follows a Next that found no whole frame and no error.
func (c *Conn) Fill() error {
	c.end = copy(c.buf, c.buf[c.start:c.end])
	c.start = 0
	if size := int(amqp.FrameSize(c.buf[:c.end])); size > len(c.buf) {
		c.buf = append(c.buf, make([]byte, 2*size-len(c.buf))...)
	}
	n, err := c.read(c.buf[c.end:])
	c.end += n
	if n > 0 {
		return nil // an error comes again
	}
	return err
}

// Close ends the connection in good order: the broker has then handled all that was sent.
func (c *Conn) Close() error {
	defer c.HangUp()
	c.SetTimeout(CallTimeout)
	_, err := c.Call(0, Goodbye(), amqp.ConnectionCloseOkID)
	return err
}

// HangUp ends it anyhow.
func (c *Conn) HangUp() {
	if c.release != nil {
		c.release()
	}
	if c.pulse != nil {
		c.pulse.stop()
	}
	_ = c.net.Close() // there is nothing to be done about it
}

// Goodbye is the method that ends a connection in good order.
func Goodbye() amqp.Method {
	return &amqp.ConnectionClose{ReplyCode: amqp.ReplySuccess, ReplyText: "done"}
}
