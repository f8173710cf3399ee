package streams

import (
	"cmp"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Config configures connections. It must not change once a connection uses it.
type Config struct {
	// Heartbeat is the interval that is offered to clients.
	Heartbeat time.Duration
	// FrameMax is the frame size that is offered to clients, in bytes. 0 means DefaultFrameMax.
	FrameMax uint32
	// MaxMessageSize is the largest encoded message accepted, in bytes.
	MaxMessageSize int
	SASL           access.SASL
	// Advertise and AdvertiseTLS are this node's addresses for clients: a host, a colon and a port, or both. See [Config.Address].
	Advertise, AdvertiseTLS string
	// Hostname is the machine's name, or empty if that is unknown.
	Hostname string
	// Version is shown to clients.
	Version string
}

func (c *Config) frameMax() uint32 { return cmp.Or(c.FrameMax, DefaultFrameMax) }

// Port describes the port that has accepted a client.
type Port struct {
	Security access.Listener
	// RelayedBy is the [Config.Address] of the accepting node, or empty if that is this node.
	RelayedBy string
}

// Address returns the address at which a client can reach the node that has accepted it. Unless one is configured, that is the port which
// it has used, with its TLS server name, localhost, or else the machine's name.
func (c *Config) Address(client *broker.Identity) string {
	host, port := c.Advertised(client.TLS != nil)
	local, _ := netip.ParseAddrPort(client.Local)
	switch ip := local.Addr().Unmap(); {
	case host != "":
	case client.TLS != nil && client.TLS.ServerName != "":
		host = client.TLS.ServerName
	case ip.IsLoopback() && (client.TLS != nil || ip.String() != "127.0.0.1"): // the client has used no name, or none leads there
		host = ip.String()
	case ip.IsLoopback():
		host = "localhost"
	default:
		host = cmp.Or(c.Hostname, ip.String())
	}
	return net.JoinHostPort(host, cmp.Or(port, strconv.Itoa(int(local.Port()))))
}

// Advertised returns the configured host and port, with or without TLS. Either may be empty.
func (c *Config) Advertised(secure bool) (host, port string) {
	if host, port = SplitAddress(c.Advertise); !secure {
		return host, port
	}
	own, port := SplitAddress(c.AdvertiseTLS)
	return cmp.Or(own, host), port
}

// SplitAddress splits an address whose port is optional.
func SplitAddress(address string) (host, port string) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return strings.Trim(address, "[]"), ""
	}
	return host, port
}

// Server holds what the connections to one broker share. The zero value is ready to use.
type Server struct {
	// NodesOf returns the addresses of a raft group's leader and of the other running nodes, with or without TLS. leader is empty if that node
	// has no such port, and ok is false if there is no leader. Only sharded virtual hosts need it.
	NodesOf func(group int, secure bool) (leader string, others []string, ok bool)
	// Members counts the cluster's nodes. It is nil on a single node.
	Members func() int

	groups groups
}

const loginTimeout = 10 * time.Second

// Serve serves nc until the connection ends, and closes it. It returns when the connection's goroutines have ended.
func (s *Server) Serve(front *frontend.Config, cfg *Config, port Port, nc net.Conn) {
	c := &conn{server: s, cfg: cfg, relayedBy: port.RelayedBy, frameMax: handshakeFrameMax}
	c.mu.publishers, c.mu.subscriptions = make(map[uint8]*publisher), make(map[uint8]*subscription)
	c.Listener = port.Security
	c.Open(front, nc, nil)
	c.Attach("stream", c)
	err := c.Handshake(loginTimeout)
	if err == nil {
		err = c.Run()
	}
	c.release()
	c.HangUp(err)
}
