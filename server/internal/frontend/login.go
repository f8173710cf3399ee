package frontend

import (
	"bytes"
	"cmp"
	"errors"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// ErrLoginRefused is returned for every login that was checked and has failed. The cause goes to the log, not to the client.
var ErrLoginRefused = errors.New("login refused")

// Handshake reads the PROXY header, completes the TLS handshake, and records the client's identity. The timeout runs
// until the protocol sets another read deadline.
func (c *Conn) Handshake(timeout time.Duration) error {
	c.SetReadDeadline(time.Now().Add(timeout))
	if c.socket.relayed {
		return nil // the other node has done all this
	}
	origin, err := Identify(c.net, c.Config.ProxiesListed)
	if c.facts.Identity, c.source = origin.Identity, origin.Source; err == errNoTLS {
		c.Logger().Warn(err.Error())
		return ErrEnd
	}
	return err
}

// WithoutOwnIdentity removes the authorization identity from a response of the mechanism PLAIN, if it only repeats the user's name.
func WithoutOwnIdentity(mechanism string, response []byte) []byte {
	if parts := bytes.SplitN(response, []byte{0}, 3); mechanism == string(access.Plain) && len(parts) == 3 && bytes.Equal(parts[0], parts[1]) {
		return response[len(parts[0]):]
	}
	return response
}

// Login authenticates the client. invalid is the error from parsing the credentials, which counts as a failed login.
// To slow down password guessing, Login waits first if logins from the same address have failed, and delays a refusal
// (ERR-10). It returns [ErrLoginRefused], [access.ErrUnavailable] or the error of an interrupted wait.
// A reception refers a client that it would refuse.
func (c *Conn) Login(with access.Credentials, invalid error) (access.Login, error) {
	if inside, ok := c.net.(*Inside); ok && inside.Login != nil {
		login := *inside.Login
		login.ClientID = c.facts.ClientID
		return login, nil
	}
	if c.Config.Reception != nil {
		return c.receiveLogin(with, invalid)
	}
	var waited time.Duration
	if a := c.arrival; a != nil {
		if a.login != nil {
			return *a.login, nil
		}
		waited = a.Progress.Waited
	}
	b, peer := c.Config.Broker, cmp.Or(c.source, c.facts.Peer)
	if err := c.delayLogin(b.LoginWait(peer) - waited); err != nil {
		return access.Login{}, err
	}
	login, err := access.Login{}, invalid
	if err == nil {
		with.Peer = c.facts.PeerHost()
		login, err = b.Login(with, c.facts.Loopback)
	}
	if access.IsVerdict(err) {
		b.LoginEnded(peer, err == nil)
	}
	if err != nil {
		b.LoggedIn(&c.facts, with.Name, err)
		c.Logger().Warn("login refused", "error", err)
		c.DelayReply(c.Config.AuthFailureDelay)
		if errors.Is(err, access.ErrUnavailable) { // many clients stop reconnecting after a refusal
			return access.Login{}, access.ErrUnavailable
		}
		return access.Login{}, ErrLoginRefused
	}
	b.LoggedIn(&c.facts, login.Name, nil) // a token names its own user
	login.ClientID = c.facts.ClientID
	return login, nil
}

// delayLogin waits, and adds that time to the handshake's timeout.
func (c *Conn) delayLogin(wait time.Duration) error {
	if wait <= 0 {
		return nil
	}
	c.Logger().Info("login delayed after failed logins from the same address", "wait", wait)
	if err := c.Pause(wait); err != nil {
		return err
	}
	c.SetReadDeadline(c.deadline.Add(wait))
	return nil
}

// DelayReply discards input until the delay has passed, the client hangs up or the connection is interrupted.
func (c *Conn) DelayReply(delay time.Duration) {
	if delay > 0 {
		c.SetReadDeadline(time.Now().Add(delay))
		discardInput(c.net)
	}
}

// Connect enters a virtual host and sets c.Client. name is the client's own name for the connection. A reception refers the client
// instead.
func (c *Conn) Connect(login access.Login, name, vhost string, sink broker.Sink) error {
	if c.Config.Reception != nil {
		return c.Refer(vhost)
	}
	place, _ := c.Config.Access().Locate(vhost)
	if vhost = place.Host.Name; place.Remote() { // the node that chose this broker was behind; the client may try again
		c.Logger().Info("the client's virtual host is in another raft group", "vhost", vhost, "group", place.Group())
		return broker.ErrNotLeader
	}
	user := broker.UserOf(login)
	user.Peer, user.Connection, c.facts.Since = c.facts.Peer, name, time.Now()
	user.Relay, _ = c.net.(Multiplexed)
	client, err := c.Config.Broker.Connect(user, vhost, sink)
	if err != nil {
		return err
	}
	if err := client.Memory.Reserve(c.baseMemory() + c.permissionMemory(login.In(vhost))); err != nil {
		client.Close()
		client.Gone()
		return err
	}
	c.Config.Group.Lobby.leave(baseOf(c.net))
	c.Client, c.limited = client, client.Quota.Limited() // publishes may follow in the same read
	return nil
}
