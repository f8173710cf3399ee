package frontend

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"unique"

	"github.com/pires/go-proxyproto"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Origin is what the node that accepted a client knows about it.
type Origin struct {
	broker.Identity
	// Source is the address that failed logins count for.
	Source string
}

// Relayed is a connection from another node that carries the bytes of one of that node's clients. A [Conn] takes the client's
// identity from Origin, and nothing from the connection.
type Relayed struct {
	net.Conn
	Origin Origin
	// Progress is that of the other node's reception. The bytes begin with the first that the client has sent.
	Progress Progress
	// Login is [Inside.Login] for a bridge on the other node.
	Login *access.Login
}

// Inside is the broker's end of a socket pair whose other end is a bridge in this process.
type Inside struct {
	*net.UnixConn
	// Name stands for the client's address.
	Name string
	// Loopback says whether the client counts as one on this machine.
	Loopback bool
	// Login, unless nil, is the client's user, whatever credentials it presents.
	Login *access.Login
	// Remote is nil unless the bridge wants a virtual host of another raft group.
	Remote *RemoteHost
	// MQTTHost is the virtual host of a bridge that speaks MQTT, or empty.
	MQTTHost string

	Deliveries Deliveries
}

// BridgeHost returns [Inside.MQTTHost], or "" for a client that is not inside.
func (c *Conn) BridgeHost() string {
	if inside, ok := c.net.(*Inside); ok {
		return inside.MQTTHost
	}
	return ""
}

// IsBridge reports whether the client is a bridge of this broker or its cluster. Call it during the handshake. A bridge on another node
// that logs in with credentials is not recognized.
func (c *Conn) IsBridge() bool {
	_, inside := c.net.(*Inside)
	return inside || c.arrival != nil && c.arrival.login != nil
}

// RemoteHost is a virtual host of another raft group, with what its leader needs to make the same [Inside.Login].
type RemoteHost struct {
	Group int
	Name  string
	// Owner is nil if the bridge logs in with its credentials.
	Owner *access.SavedLogin
}

// Forwarder is a connection whose peer may be acting for a client elsewhere. Such a client is not local, whatever the peer's address.
type Forwarder interface {
	Forwarded() bool
	// Foreign reports whether the peer is a browser that acts for an untrusted page. Its certificate is then not the client's.
	Foreign() bool
}

// errNoTLS is the error of a TLS handshake with a client that speaks another protocol.
var errNoTLS = errors.New("a client connected to the TLS port without TLS")

// Identify reads the PROXY header of a client's connection and completes its TLS handshake, unless that is done already. The caller
// sets the deadline. The addresses are filled in after an error too. For proxiesListed see [Config].
func Identify(nc net.Conn, proxiesListed bool) (o Origin, err error) {
	if inside, ok := nc.(*Inside); ok {
		o.Peer, o.Local, o.Source, o.Loopback = inside.Name, "internal", inside.Name, inside.Loopback
		return o, nil
	}
	o.Peer, o.Loopback = nc.RemoteAddr().String(), isLoopback(nc.RemoteAddr())
	o.Local = unique.Make(nc.LocalAddr().String()).Value() // one copy for the connections of a port
	o.Source = o.Peer
	if proxy, ok := layer[*proxyproto.Conn](nc); ok {
		o.Loopback = false // whatever the header says: its sender may be passing on what a client claims
		if proxy.ProxyHeader() == nil {
			return o, errors.New("no valid PROXY header")
		}
		o.Source = loginSource(proxy, proxiesListed)
	}
	if f, ok := nc.(Forwarder); ok && f.Forwarded() {
		o.Loopback = false
	}
	secure, ok := layer[*tls.Conn](nc)
	if !ok {
		return o, nil
	}
	var plain tls.RecordHeaderError
	switch err := secure.Handshake(); {
	case errors.As(err, &plain) && plain.Conn != nil:
		return o, errNoTLS
	case errors.Is(err, io.EOF): // a health check
		return o, err
	case err != nil:
		return o, fmt.Errorf("TLS handshake: %w", err)
	}
	o.TLS = new(secure.ConnectionState())
	if f, ok := nc.(Forwarder); ok && f.Foreign() {
		o.TLS.PeerCertificates, o.TLS.VerifiedChains = nil, nil
	}
	return o, nil
}

// loginSource returns the address that failed logins count for. That is the one in the PROXY header only if the proxy is listed or on this
// machine. Otherwise a client could escape its delay, or impose one on another address.
func loginSource(proxy *proxyproto.Conn, proxiesListed bool) string {
	sender := proxy.Raw().RemoteAddr()
	if client, named := proxy.RemoteAddr().(*net.TCPAddr); named && (proxiesListed || isLoopback(sender)) {
		return client.String()
	}
	return sender.String()
}

// isLoopback reports whether a peer is on this machine. A connection that is not TCP is.
func isLoopback(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return !ok || tcp.IP.IsLoopback()
}
