package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Config is how a connection is made.
type Config struct {
	Product  string // what the client calls itself
	Name     string // of the connection; "" is none
	ReadSize int    // of the read buffer in octets, which grows to what a frame needs; 0 is 256 KiB

	// Heartbeat is the interval of heartbeats, in whole seconds; 0 is none. A read fails when the broker is silent for two intervals.
	Heartbeat time.Duration
	// FrameMax lowers the size of frames from [MaxFrame], but not below what AMQP needs; 0 leaves it.
	FrameMax uint32
	// External logs in by the TLS certificate instead of the password.
	External bool
	// Spares asks Millrace to refuse a publish for which a queue would drop its oldest messages.
	Spares bool
	// Replay, unless it is empty, makes the publishes a replay from that source: see [amqp.ReplayProperty].
	Replay string
}

// Dial connects, logs in and opens [FirstChannel]. When the context ends, so does the connection.
//
// By default it agrees to no heartbeats: a broker under load is not to be declared dead by the one that loads it, and a peer that
// is gone is noticed by TCP.
func Dial(ctx context.Context, a Address, config Config) (*Conn, error) {
	return DialWith(ctx, a, config, Connect)
}

// DialWith is [Dial] with a function that takes the place of [Connect].
func DialWith(ctx context.Context, a Address, config Config, connect func(context.Context, Address) (net.Conn, error)) (*Conn, error) {
	soon, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	nc, err := connect(soon, a)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", a.Host, err)
	}
	c := NewConn(nc, MaxFrame, config.ReadSize)
	c.release = context.AfterFunc(ctx, func() { _ = nc.Close() })
	if err := c.logIn(a, config); err != nil {
		c.HangUp()
		return nil, fmt.Errorf("log in at %s: %w", a.Host, err)
	}
	return c, nil
}

// Identify asks a broker for its product and version.
func Identify(ctx context.Context, a Address, config Config) (string, error) {
	c, err := Dial(ctx, a, config)
	if err != nil {
		return "", err
	}
	return c.Identity(), c.Close()
}

// Identity is the broker's product and version.
func (c *Conn) Identity() string {
	name := ""
	for _, keys := range [][2]string{{"broker", "broker_version"}, {"product", "version"}} { // Millrace's product is one that clients know
		product, _ := c.server[keys[0]].(string)
		version, _ := c.server[keys[1]].(string)
		if name == "" {
			name = strings.TrimSpace(product + " " + version)
		}
	}
	if platform, _ := c.server["platform"].(string); platform != "" {
		name += " (" + platform + ")"
	}
	return name
}

// Connect opens a TCP or TLS connection, and sends nothing.
func Connect(ctx context.Context, a Address) (net.Conn, error) {
	nc, err := (&net.Dialer{}).DialContext(ctx, "tcp", a.Host)
	if err != nil || a.TLS == nil {
		return nc, err
	}
	return startTLS(ctx, nc.(*net.TCPConn), a)
}

func (c *Conn) logIn(a Address, config Config) error {
	c.SetTimeout(CallTimeout)
	_ = c.Write([]byte(amqp.ProtocolHeader)) // what went wrong shows when the answer is read
	m, err := c.Await(amqp.ConnectionStartID, nil)
	if fault := (*amqp.Error)(nil); errors.As(err, &fault) { // what came is no frame
		return errors.New("the server does not speak AMQP 0-9-1")
	}
	if err != nil {
		return early(err, "the server may not speak AMQP 0-9-1, or may require TLS (amqps://)")
	}
	c.server = m.(*amqp.ConnectionStart).ServerProperties
	if err := c.Send(0, startOk(a, config)); err != nil {
		return err
	}
	if m, err = c.Await(amqp.ConnectionTuneID, nil); err != nil {
		return early(err, "access may have been refused for user "+a.User)
	}
	tune := m.(*amqp.ConnectionTune)
	if tune.FrameMax != 0 {
		if tune.FrameMax < amqp.MinFrameMax { // each octet of a body may become a frame
			return fmt.Errorf("the broker's maximum frame size is %d bytes; AMQP needs at least %d", tune.FrameMax, amqp.MinFrameMax)
		}
		c.frameMax = min(c.frameMax, tune.FrameMax)
	}
	if config.FrameMax != 0 {
		c.frameMax = min(c.frameMax, max(config.FrameMax, amqp.MinFrameMax))
	}
	c.readMax = c.frameMax
	seconds := uint16(min(config.Heartbeat/time.Second, math.MaxUint16))
	if err := c.Send(0, &amqp.ConnectionTuneOk{ChannelMax: tune.ChannelMax, FrameMax: c.frameMax, Heartbeat: seconds}); err != nil {
		return err
	}
	if _, err := c.Call(0, &amqp.ConnectionOpen{VirtualHost: a.VHost}, amqp.ConnectionOpenOkID); err != nil {
		return early(err, "check that this virtual host exists: "+a.VHost)
	}
	if _, err := c.Call(FirstChannel, &amqp.ChannelOpen{}, amqp.ChannelOpenOkID); err != nil {
		return err
	}
	c.SetTimeout(0)
	if seconds > 0 {
		c.startHeartbeats(time.Duration(seconds) * time.Second)
	}
	return nil
}

func startOk(a Address, config Config) *amqp.ConnectionStartOk {
	properties := amqp.Table{
		"product": config.Product, amqp.TransferProperty: true,
		"capabilities": amqp.Table{
			"basic.nack": true, "publisher_confirms": true, "consumer_cancel_notify": true,
			"connection.blocked": true, "authentication_failure_close": true,
		},
	}
	if config.Spares {
		properties[amqp.SpareProperty] = true
	}
	if config.Replay != "" {
		properties[amqp.ReplayProperty] = config.Replay
	}
	if config.Name != "" {
		properties["connection_name"] = config.Name
	}
	if config.External {
		return &amqp.ConnectionStartOk{ClientProperties: properties, Mechanism: "EXTERNAL", Locale: "en_US"}
	}
	return &amqp.ConnectionStartOk{
		ClientProperties: properties, Mechanism: "PLAIN", Response: "\x00" + a.User + "\x00" + a.Password, Locale: "en_US",
	}
}

// early explains a connection that ends during the handshake without a word.
func early(err error, probably string) error {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return disconnected("the connection was closed: " + probably)
	}
	return err
}

// ErrDisconnected matches the error of a login or a publisher whose connection the other side has dropped.
var ErrDisconnected = errors.New("disconnected")

type disconnected string

func (e disconnected) Error() string { return string(e) }

// Is matches [ErrDisconnected].
func (disconnected) Is(target error) bool { return target == ErrDisconnected }
