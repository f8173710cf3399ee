package amqpmux

import (
	"errors"
	"net"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire010 "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp010"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp091"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1"
)

// handshakeTimeout limits the time from the TCP connection to the client's open (HDR-05, A1-HDR-04).
const handshakeTimeout = 10 * time.Second

// Config holds the settings of the three front ends. It must not change once a connection uses it.
type Config struct {
	AMQP091 amqp091.Config
	AMQP010 amqp010.Config
	AMQP1   amqp1.Config
}

// Mux serves the AMQP clients of one broker. The zero Mux serves those of a [frontend.Reception]. It is safe for concurrent use.
type Mux struct{ amqp1 *amqp1.Server }

// New returns a Mux for b. It must be called before b serves clients.
func New(b *broker.Broker) Mux { return Mux{amqp1.New(b)} }

// Serve serves nc until the connection ends, and closes it. It returns when the connection's goroutines have ended.
func (m Mux) Serve(front *frontend.Config, cfg *Config, listener access.Listener, nc net.Conn) {
	growStack(0)
	c := &frontend.AMQPConn{Listener: listener}
	c.Open(front, nc, nil)
	switch header, err := readHeader(c); {
	case err != nil && !c.Stopping():
		c.LogEnd(err)
		c.Close()
	case err != nil: // a client that has named no version is told of the shutdown in 0-9-1
		amqp091.Serve(&cfg.AMQP091, c)
	case string(header) == wire010.ProtocolHeader:
		amqp010.Serve(&cfg.AMQP010, c)
	case isFor091(c, header):
		amqp091.Serve(&cfg.AMQP091, c)
	default: // AMQP 1.0 also answers unknown headers (A1-HDR-02)
		m.amqp1.Serve(&cfg.AMQP1, c)
	}
}

// readHeader completes the transport's handshake, and returns the protocol header without consuming it.
func readHeader(c *frontend.AMQPConn) ([]byte, error) {
	if err := c.Handshake(handshakeTimeout); err != nil {
		return nil, err
	}
	for len(c.In.Unread()) < len(amqp.ProtocolHeader) {
		if err := c.In.Fill(&c.Conn); err != nil && !errors.Is(err, frontend.ErrWoken) {
			return nil, err
		}
	}
	return c.In.Unread()[:len(amqp.ProtocolHeader)], nil
}

// isFor091 reports whether AMQP 0-9-1 answers the header, and not 1.0. It logs a header that neither accepts.
func isFor091(c *frontend.AMQPConn, header []byte) bool {
	switch protocol, _ := amqp.ParseProtocolHeader(header); protocol {
	case amqp.ProtocolAMQP091, amqp.ProtocolAMQP09, amqp.ProtocolAMQP08:
		return true
	case amqp.ProtocolAMQP10SASL:
	case amqp.ProtocolTLS:
		c.Logger().Warn("a TLS client connected to a port without TLS")
	case amqp.ProtocolAMQP10:
		c.Logger().Warn("an AMQP 1.0 client connected without SASL; enable SASL in the client")
	default:
		c.Logger().Warn("client does not speak AMQP 0-9-1", "speaks", protocol.String())
	}
	return string(header[:7]) == amqp.ProtocolHeader[:7] // an unknown revision of 0-9
}

// growStack makes the goroutine's stack 16 KiB while it is shallow. A connection needs that much, and would otherwise have a deep stack
// copied two or three times.
//
//go:noinline
func growStack(i int) byte {
	var frame [8 << 10]byte
	return frame[i]
}
