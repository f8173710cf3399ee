package stomp

import (
	"math/bits"
	"net"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
	wire "github.com/millrace-mq/millrace/internal/wire/stompwire"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Config configures connections. It must not change once a connection uses it.
type Config struct {
	// VHost is that of a client that names none, and TopicExchange the exchange behind /topic.
	VHost, TopicExchange string
	// Anonymous logs in a client without credentials, unless its name is empty.
	Anonymous access.Credentials
	// Certificate, unless nil, names such a client by its verified certificate.
	Certificate *access.CertificateName
	// MaxMessageSize limits a body, and MaxHeld a connection's open transactions. Both are in bytes.
	MaxMessageSize, MaxHeld int
	// Version is shown to clients.
	Version string
}

const (
	loginTimeout = 10 * time.Second
	// maxHead limits a frame's command and headers. They then fit into a frame of AMQP 0-9-1.
	maxHead = 64 << 10
	// The limits before the login leave room for a token, and for the line end that some clients take for an empty body.
	maxLoginHead, maxLoginBody = 16 << 10, 2
)

// conn is one connection. Its reader owns all fields unless noted otherwise.
type conn struct {
	frontend.AMQPConn
	cfg *Config // immutable

	// Set at the login, and then immutable.
	version string
	escaped bool
	id      string // begins the ids of its messages
	session *broker.Session

	frames   wire.Splitter
	frame    wire.Frame // that is being handled
	reserved int        // memory for the large frame that is arriving

	subscriptions map[string]*subscription // by consumer tag
	transactions  transactions
	publishing    publishing
	receipts      receipts // shared with the broker

	released bool
	unsynced bool // it has acked, or sent a persistent message without a receipt
}

// Serve serves nc until the connection ends, and closes it. It returns when the connection's goroutines have ended.
func Serve(front *frontend.Config, cfg *Config, nc net.Conn) {
	c := &conn{cfg: cfg, frames: wire.Splitter{MaxHead: maxLoginHead, MaxBody: maxLoginBody}}
	c.Open(front, nc, nil)
	c.Attach("STOMP", c)
	err := c.Handshake(loginTimeout)
	if err == nil {
		err = c.Run()
	}
	c.release()
	c.HangUp(err)
}

// HandleInput implements [frontend.Protocol].
func (c *conn) HandleInput() error {
	for {
		frame, err := c.nextFrame()
		if err != nil || frame == nil {
			return err
		}
		if c.Phase == frontend.Opening {
			err = c.connect(frame)
		} else if err = c.handleFrame(frame); err == nil {
			err = c.AfterFrame(c.flush)
		}
		if err != nil {
			return err
		}
	}
}

// nextFrame returns the next frame to handle, or nil if it has not arrived.
func (c *conn) nextFrame() (frame []byte, err error) {
	if c.Phase == frontend.Running && c.Postponing() {
		if in, err := c.NextInput(&c.In, c, c.flush); err != nil {
			return nil, err
		} else if in != &c.In {
			return in.Unread()[wire.Heartbeats(in.Unread()):], nil
		}
	}
	c.In.Advance(wire.Heartbeats(c.In.Unread()))
	input := c.In.Unread()
	size, err := c.frames.Measure(input)
	c.In.Advance(size)
	if size > 0 || err != nil {
		return input[:size], err
	}
	if size = c.frames.Announced(); size == 0 {
		size = 1 << bits.Len(uint(len(input)))
	} else if size > frontend.LargeMessage && c.reserved == 0 {
		if c.reserved, err = c.ReserveMessage(size, c.flush); err != nil {
			c.reserved = 0
		}
	}
	c.In.Expect(uint64(size))
	return nil, err
}

// Classify implements [frontend.Classifier]. Consumers go on while publishers wait.
func (c *conn) Classify(input []byte) (channel uint16, class frontend.FrameClass, size int) {
	beats := wire.Heartbeats(input)
	if size, _ = c.frames.Measure(input[beats:]); size == 0 { // nextFrame reports an error
		return 0, frontend.Command, 0
	}
	var f wire.Frame
	_ = f.Parse(input[beats:beats+size], c.escaped) // handleFrame reports an error
	switch string(f.Command) {
	case "SEND":
		class = frontend.Publish
	case "DISCONNECT":
		class = frontend.Last
	case "ACK", "NACK":
		if f.Get("transaction") == nil { // otherwise it must not overtake its BEGIN
			class = frontend.Heartbeat
		}
	}
	return 0, class, beats + size
}

// commands has all but SEND, which is too frequent for a map, and answers its receipt itself.
var commands = map[string]func(*conn) error{
	"ACK": (*conn).ack, "NACK": (*conn).nack, "SUBSCRIBE": (*conn).subscribe, "UNSUBSCRIBE": (*conn).unsubscribe,
	"BEGIN": (*conn).begin, "COMMIT": (*conn).commit, "ABORT": (*conn).abort, "DISCONNECT": (*conn).disconnect,
}

func (c *conn) handleFrame(frame []byte) error {
	f := &c.frame
	err := f.Parse(frame, c.escaped)
	if err == nil && string(f.Command) == "SEND" {
		err = c.send()
	} else if err == nil {
		err = c.execute()
	}
	if err != nil {
		return c.refuseFrame(err)
	}
	return nil
}

func (c *conn) execute() error {
	do := commands[string(c.frame.Command)]
	if do == nil {
		return mistake("Bad command", "Could not interpret command %.40q\n", c.frame.Command)
	}
	err := do(c)
	if id := c.frame.Get("receipt"); err == nil && id != nil {
		c.reply(c.appendReceipt(nil, id))
	}
	return err
}

// FinishInput implements [frontend.Protocol].
func (c *conn) FinishInput() error {
	if err := c.flush(); err != nil {
		return err
	}
	c.Client.Handled()
	c.MustPay = true
	if err := c.AfterFrame(c.flush); err != nil {
		return err
	}
	if len(c.In.Unread()) > 0 {
		c.ExpectMore()
	}
	c.releaseInput()
	c.Recount(&c.In, c.PostponedBytes()+c.transactions.held+c.receipts.memory()-min(c.reserved, c.In.Size()))
	return c.Out.AwaitDrain()
}

// releaseInput drops the references to the read buffer, and frees what a large frame has needed.
func (c *conn) releaseInput() {
	clear(c.frame.Headers[:cap(c.frame.Headers)])
	c.frame.Command, c.frame.Body = nil, nil
	if c.reserved > 0 && c.frames.Announced() <= frontend.LargeMessage {
		c.Client.Memory.Release(c.reserved)
		c.reserved = 0
	}
	if c.In.Size() > frontend.LargeMessage {
		c.In.Shrink()
	}
}

// flush passes the staged work to the broker.
func (c *conn) flush() error { return c.WithRoom(c.Client.Flush) }

// HandleWakeup implements [frontend.Protocol]. It closes the connection if a frame has made no progress since the last check.
func (c *conn) HandleWakeup() error {
	if c.CheckInput(len(c.In.Unread())).Stalled {
		return wire.Error("the rest of a frame did not arrive within " + units.Duration(c.Config.StallTimeout))
	}
	return nil
}

// Blocked implements [frontend.Handler]. The protocol has no way to tell the client.
func (c *conn) Blocked(alarm.Set) {}

// flag returns the value of a boolean header. Python clients write True and False.
func (c *conn) flag(name string, usual bool) bool {
	switch string(c.frame.Get(name)) {
	case "true", "True":
		return true
	case "false", "False":
		return false
	}
	return usual
}
