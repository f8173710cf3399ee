package amqp1client

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"math"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/buffered"
)

const (
	// maxFrame is the largest frame that the client sends or accepts.
	maxFrame = 128 << 10
	// Window is the size of the client's session windows. It is never reached.
	Window = math.MaxInt32
	// minHeartbeat is the shortest interval of the client's heartbeats, whatever the broker asks for.
	minHeartbeat = 10 * time.Millisecond
)

// plain is the only SASL mechanism that sends credentials.
const plain = "PLAIN"

// Config says how to log in.
type Config struct {
	Mechanisms     []string // of SASL; the first that the broker offers is used. None means PLAIN
	User, Password string
	VHost          string // empty for the broker's default
	Hostname       string // what the open frame names unless VHost is set; may be empty
	Product        string // may be empty
	// Heartbeat asks the broker to send a frame at least this often; 0 asks for none.
	Heartbeat time.Duration
	// Timeout limits how long the broker may be silent while the client waits for it; 0 is no limit.
	Timeout time.Duration
	// FrameMax lowers the size of frames from 128 KiB, but not below what AMQP needs; 0 leaves it.
	FrameMax uint32
	// ReadSize is the first size of the read buffer, which grows to what a frame needs.
	ReadSize int
}

// Conn is a connection. One goroutine reads from it at a time. Several may write whole frames.
type Conn struct {
	*buffered.Conn
	// FrameMax and ChannelMax are the limits that both sides accept.
	FrameMax   int
	ChannelMax uint16
	// Product and Version are the broker's.
	Product, Version string

	heartbeat *time.Timer // nil if the broker needs none
}

// Open logs in and opens the connection. It closes the socket if it fails.
func Open(socket net.Conn, cfg Config) (*Conn, error) {
	c := &Conn{Conn: buffered.New(socket, cfg.ReadSize, cfg.Timeout)}
	err := c.logIn(cfg)
	if err == nil {
		err = c.open(cfg)
	}
	if err != nil {
		c.HangUp()
		return nil, err
	}
	return c, nil
}

func (c *Conn) logIn(cfg Config) error {
	if err := c.ExchangeHeaders(amqp1.HeaderSASL, "AMQP 1.0"); err != nil {
		return err
	}
	offer, err := await[*amqp1.SASLMechanisms](c)
	if err != nil {
		return err
	}
	wanted := cfg.Mechanisms
	if len(wanted) == 0 {
		wanted = []string{plain}
	}
	i := slices.IndexFunc(wanted, func(name string) bool { return slices.Contains(offer.Mechanisms, amqp1.Symbol(name)) })
	if i < 0 {
		return amqp1.Errorf(amqp1.UnauthorizedAccess, "the broker does not offer the SASL mechanism %s", strings.Join(wanted, " or "))
	}
	first := &amqp1.SASLInit{Mechanism: amqp1.Symbol(wanted[i]), InitialResponse: []byte{}}
	login := "with " + string(first.Mechanism)
	if first.Mechanism == plain {
		first.InitialResponse, login = []byte("\x00"+cfg.User+"\x00"+cfg.Password), "of user "+cfg.User
	}
	if err := c.Send(0, first); err != nil {
		return err
	}
	outcome, err := await[*amqp1.SASLOutcome](c)
	if err == nil && outcome.Result != amqp1.SASLOK {
		return amqp1.Errorf(amqp1.UnauthorizedAccess, "the login %s was refused", login)
	}
	return err
}

func (c *Conn) open(cfg Config) error {
	if err := c.ExchangeHeaders(amqp1.HeaderAMQP, "AMQP 1.0"); err != nil {
		return err
	}
	frameMax := max(min(cmp.Or(cfg.FrameMax, maxFrame), maxFrame), amqp1.MinMaxFrameSize)
	open := &amqp1.Open{
		ContainerID: rand.Text(), Hostname: cfg.Hostname, MaxFrameSize: amqp1.Some(frameMax),
		IdleTimeOut: uint32(cfg.Heartbeat.Milliseconds()),
	}
	if cfg.VHost != "" {
		open.Hostname = "vhost:" + cfg.VHost
	}
	if cfg.Product != "" {
		open.Properties = amqp1.Map{{Key: amqp1.Symbol("product"), Value: cfg.Product}}
	}
	if err := c.Send(0, open); err != nil {
		return err
	}
	answer, err := await[*amqp1.Open](c)
	if err != nil {
		return err
	}
	if _, refused := answer.Properties.Get("amqp:connection-establishment-failed"); refused {
		_, err = await[*amqp1.Open](c) // returns the error of the close that follows
		return err
	}
	c.FrameMax = int(max(min(answer.MaxFrameSize.Or(frameMax), frameMax), amqp1.MinMaxFrameSize))
	product, _ := answer.Properties.Get("product")
	c.Product, _ = amqp1.Text(product)
	version, _ := answer.Properties.Get("version")
	c.Version, _ = amqp1.Text(version)
	c.ChannelMax = answer.ChannelMax.Or(math.MaxUint16)
	if answer.IdleTimeOut > 0 {
		c.sendHeartbeats(max(time.Duration(answer.IdleTimeOut)*time.Millisecond/2, minHeartbeat))
	}
	return nil
}

func (c *Conn) sendHeartbeats(interval time.Duration) {
	c.heartbeat = time.AfterFunc(math.MaxInt64, func() {
		if c.Write(amqp1.AppendHeartbeat(nil)) == nil {
			c.heartbeat.Reset(interval)
		}
	})
	c.heartbeat.Reset(interval)
}

// Send writes one frame.
func (c *Conn) Send(channel uint16, p amqp1.Performative) error {
	return c.Write(amqp1.AppendFrame(nil, channel, p))
}

// Next returns the next frame in the read buffer that is not a heartbeat, if there is a whole one. It is valid until the next read.
func (c *Conn) Next() (f amqp1.Frame, ok bool, err error) {
	for {
		f, n, err := amqp1.ParseFrame(c.Unread(), maxFrame)
		c.Discard(n)
		if n == 0 || len(f.Body) > 0 {
			return f, n > 0, err
		}
	}
}

// Read waits for the next frame.
func (c *Conn) Read() (amqp1.Frame, error) {
	for {
		f, ok, err := c.Next()
		if ok || err != nil {
			return f, err
		}
		if err := c.FillSoon(); err != nil {
			return f, err
		}
	}
}

// await reads the next frame, which must be a P.
func await[P amqp1.Performative](c *Conn) (want P, err error) {
	f, err := c.Read()
	if err != nil {
		return want, err
	}
	p, _, err := amqp1.Decode(f.Body)
	if err != nil {
		return want, err
	}
	if want, ok := p.(P); ok {
		return want, nil
	}
	return want, Unexpected(p)
}

// Unexpected returns the error for a frame that the client has not asked for. It wraps the broker's reason, if there is one.
func Unexpected(p amqp1.Performative) error {
	var reason *amqp1.Error
	switch p := p.(type) {
	case *amqp1.Close:
		reason = p.Error
	case *amqp1.End:
		reason = p.Error
	case *amqp1.Detach:
		reason = p.Error
	}
	if reason == nil {
		return fmt.Errorf("the broker sent an unexpected %v", p.Code())
	}
	return fmt.Errorf("the broker sent %v: %w", p.Code(), reason)
}

// HangUp closes the socket. Any goroutine may call it.
func (c *Conn) HangUp() {
	if c.heartbeat != nil {
		c.heartbeat.Stop()
	}
	c.Conn.HangUp()
}

// AppendTransfers appends the frames of a delivery, and returns their number. All but the first have only the handle of t.
func (c *Conn) AppendTransfers(dst []byte, channel uint16, t amqp1.Transfer, message []byte) (_ []byte, frames uint32) {
	for more := true; more; frames++ {
		start := len(dst)
		t.More = true
		room := c.FrameMax - (len(t.Append(amqp1.BeginFrame(dst, channel))) - start)
		piece := message[:min(room, len(message))]
		message = message[len(piece):]
		more = len(message) > 0
		t.More = more
		dst = amqp1.EndFrame(append(t.Append(amqp1.BeginFrame(dst, channel)), piece...), start, 0)
		t = amqp1.Transfer{Handle: t.Handle}
	}
	return dst, frames
}

// QueueAddress returns the address of a queue.
func QueueAddress(queue string) string { return "/queues/" + escape(queue) }

// Address returns the address for messages to an exchange with a routing key. The empty exchange is the default one.
func Address(exchange, key string) string {
	switch {
	case exchange == "":
		return QueueAddress(key)
	case key == "":
		return "/exchanges/" + escape(exchange)
	}
	return "/exchanges/" + escape(exchange) + "/" + escape(key)
}

func escape(part string) string { return strings.ReplaceAll(url.QueryEscape(part), "+", "%20") }
