package frontend

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
	"unique"

	"github.com/pires/go-proxyproto"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// ErrLoginRefused is returned for every failed login. The cause goes to the log, not to the client.
var ErrLoginRefused = errors.New("login refused")

// Handshake reads the PROXY header, completes the TLS handshake, and records the client's identity. The timeout runs
// until the protocol sets another read deadline.
func (c *Conn) Handshake(timeout time.Duration) error {
	c.SetReadDeadline(time.Now().Add(timeout))
	id := &c.facts.Identity
	id.Peer, id.Loopback = c.net.RemoteAddr().String(), isLoopback(c.net.RemoteAddr())
	id.Local = unique.Make(c.net.LocalAddr().String()).Value() // one copy for the connections of a port
	if proxy, ok := layer[*proxyproto.Conn](c.net); ok {
		if proxy.ProxyHeader() == nil {
			return errors.New("no valid PROXY header")
		}
		id.Loopback = false // whatever the header says: its sender may be passing on what a client claims
	}
	if relay, ok := c.net.(Relay); ok && relay.Relayed() {
		id.Loopback = false
	}
	secure, ok := layer[*tls.Conn](c.net)
	if !ok {
		return nil
	}
	var plain tls.RecordHeaderError
	switch err := secure.Handshake(); {
	case errors.As(err, &plain) && plain.Conn != nil:
		c.Logger().Warn("a client without TLS came to the TLS port")
		return ErrEnd
	case errors.Is(err, io.EOF): // a health check
		return err
	case err != nil:
		return fmt.Errorf("TLS handshake: %w", err)
	}
	id.TLS = new(secure.ConnectionState())
	return nil
}

// Relay is a connection whose peer may be acting for a client elsewhere. Such a client is not local, whatever the peer's address.
type Relay interface{ Relayed() bool }

// loginSource returns the address that failed logins count for. That is the one in a PROXY header only if the proxy is listed or on this
// machine. Otherwise a client could escape its delay, or impose one on another address.
func (c *Conn) loginSource() string {
	proxy, ok := layer[*proxyproto.Conn](c.net)
	if !ok {
		return c.facts.Peer
	}
	sender := proxy.Raw().RemoteAddr()
	if _, named := proxy.RemoteAddr().(*net.TCPAddr); named && (c.Config.ProxiesListed || isLoopback(sender)) {
		return c.facts.Peer
	}
	return sender.String()
}

// isLoopback reports whether a peer is on this machine. A connection that is not TCP is.
func isLoopback(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return !ok || tcp.IP.IsLoopback()
}

// Login authenticates the client. invalid is the error from parsing the credentials, which counts as a failed login.
// To slow down password guessing, Login waits first if logins from the same address have failed, and delays a refusal
// (ERR-10). It returns [ErrLoginRefused], or the error of an interrupted wait.
func (c *Conn) Login(with access.Credentials, invalid error) (access.Login, error) {
	b, peer := c.Config.Broker, c.loginSource()
	if wait := b.LoginWait(peer); wait > 0 {
		c.Logger().Info("login waits, for others from its address have failed", "wait", wait)
		if err := c.Pause(wait); err != nil {
			return access.Login{}, err
		}
		c.SetReadDeadline(c.deadline.Add(wait))
	}
	login, err := access.Login{}, invalid
	if err == nil {
		with.Peer = c.facts.PeerHost()
		login, err = b.Login(with, c.facts.Loopback)
	}
	b.LoginEnded(peer, err == nil)
	if err != nil {
		b.LoggedIn(&c.facts, with.Name, err)
		c.Logger().Warn("login refused", "error", err)
		c.DelayReply(c.Config.AuthFailureDelay)
		return access.Login{}, ErrLoginRefused
	}
	b.LoggedIn(&c.facts, login.Name, nil) // a token names its own user
	login.ClientID = c.facts.ClientID
	return login, nil
}

// DelayReply discards input until the delay has passed, the client hangs up or the connection is interrupted.
func (c *Conn) DelayReply(delay time.Duration) {
	if delay > 0 {
		c.SetReadDeadline(time.Now().Add(delay))
		discardInput(c.net)
	}
}

// Connect enters a virtual host and sets c.Client. name is the client's own name for the connection.
func (c *Conn) Connect(login access.Login, name, vhost string, sink broker.Sink) error {
	user := broker.UserOf(login)
	user.Peer, user.Connection, c.facts.Since = c.facts.Peer, name, time.Now()
	client, err := c.Config.Broker.Connect(user, vhost, sink)
	if err != nil {
		return err
	}
	if err := client.Reserve(c.baseMemory() + c.permissionMemory(login.In(vhost))); err != nil {
		client.Close()
		client.Gone()
		return err
	}
	c.Config.Group.lobby.leave(c.socket.tcp)
	c.Client, c.limited = client, client.RateLimited() // publishes may follow in the same read
	return nil
}
