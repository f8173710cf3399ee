package server

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/millrace-mq/millrace/server/internal/frontend/streams"
)

// StreamConfig holds the ports of RabbitMQ's stream protocol. There is none by default.
type StreamConfig struct {
	// Listen and TLSListen are addresses, separated by commas.
	Listen, TLSListen string
	// Advertise is the address to which clients reconnect: HOST, HOST:PORT or :PORT. The defaults are the port that a client has used, and
	// its TLS server name, localhost or the machine's name. AdvertiseTLS is the same for TLS, and takes its default host from Advertise.
	Advertise, AdvertiseTLS string
	// MaxFrameSize is the frame size that is offered to clients, from 8 KiB to 512 MiB. 0 means 1 MiB.
	MaxFrameSize int64
}

func (c *StreamConfig) validate() error {
	if c.MaxFrameSize != 0 && (c.MaxFrameSize < 8<<10 || c.MaxFrameSize > 512<<20) {
		return fmt.Errorf("stream frame size of %d bytes: expected 8KiB to 512MiB", c.MaxFrameSize)
	}
	for _, address := range []string{c.Advertise, c.AdvertiseTLS} {
		host, port := streams.SplitAddress(address)
		if n, err := strconv.ParseUint(cmp.Or(port, "1"), 10, 16); err != nil || n == 0 || strings.ContainsAny(host, "/, ") {
			return fmt.Errorf("advertised stream address %q: expected HOST, HOST:PORT or :PORT", address)
		}
	}
	return nil
}

// streams returns the settings of stream connections, which log in like those of AMQP 0-9-1 and have their limits.
func (c *Config) streams() streams.Config {
	shared := c.amqp().AMQP091
	hostname, _ := os.Hostname() // empty after an error
	return streams.Config{
		Heartbeat: shared.Heartbeat, MaxMessageSize: int(shared.MaxMessageSize), SASL: shared.SASL, Version: c.Version, Hostname: hostname,
		Advertise: withPortOf(c.Stream.Advertise, c.Stream.Listen), AdvertiseTLS: withPortOf(c.Stream.AdvertiseTLS, c.Stream.TLSListen),
		FrameMax: uint32(c.Stream.MaxFrameSize),
	}
}

// withPortOf gives an advertised address the port of the first listener, unless it has one. A relayed client has used another node's port.
func withPortOf(advertised, listen string) string {
	host, port := streams.SplitAddress(advertised)
	if _, own := streams.SplitAddress(addresses(listen)[0]); port == "" && own != "0" {
		port = own
	}
	return net.JoinHostPort(host, port)
}

// StreamAddrs returns the addresses of the stream protocol's ports, with or without TLS.
func (s *Server) StreamAddrs(secure bool) []net.Addr {
	if secure {
		return s.addrs("stream/ssl")
	}
	return s.addrs("stream")
}

// limitSegments makes a port's TCP segments fit the 8 KiB to which the Go client shrinks its receive buffer after it has connected. Those
// of loopback never fit that window, so the kernel would send only when a timer expires, at 80 kB/s.
func limitSegments(_, _ string, socket syscall.RawConn) error {
	return socket.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 8000) // the port works without it
	})
}
