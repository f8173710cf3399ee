package frontend

import (
	"errors"
	"net"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/backoff"
	"github.com/millrace-mq/millrace/wal"
)

// Reception stands in for the broker on a node that must learn a client's virtual host before it can choose a broker.
type Reception struct {
	// Control has the node's copy of the users and virtual hosts.
	Control *access.Control
	// Failures counts the failed logins at this node. A broker's count is not enough, because a correct password is answered here.
	Failures *backoff.Logins
	// NodeName and SyncLevel are what a broker of this node would tell its clients.
	NodeName, SyncLevel string
	// Identity is [broker.Config.Identity].
	Identity func() string
}

// Progress says what a [Reception] has done of a handshake, so that the broker does not do it again.
type Progress struct {
	// Answers counts the replies that the client has got: see [Conn.MustAnswer].
	Answers int
	// Waited is how long the login has been delayed.
	Waited time.Duration
}

// Arrival is a connection that is served twice. A [Conn] with a [Reception] runs the handshake until it needs a broker, fills the
// Arrival in and leaves the connection open. A Conn with a broker then reads Input before the socket.
type Arrival struct {
	net.Conn
	// Referred says that the connection is open and waits for a broker. The other fields are valid only then.
	Referred bool
	// VHost is the client's virtual host, if Named is true. Otherwise any broker can refuse the client.
	VHost string
	Named bool
	// Input has all bytes that have been read.
	Input    []byte
	Origin   Origin
	Progress Progress

	login   *access.Login // see [Relayed.Login]
	drained bool          // the PROXY layer holds no input
}

// maxArrivalInput bounds [Arrival.Input]. Every handshake fits, unless it is padded with heartbeats.
const maxArrivalInput = 128 << 10

var errLongHandshake = errors.New("the handshake is too long")

// Refer ends the reception of a client that has named its virtual host. It returns [ErrEnd].
func (c *Conn) Refer(vhost string) error {
	c.arrival.VHost, c.arrival.Named = vhost, true
	return c.ReferRefused()
}

// ReferRefused ends the reception of a client that must be refused. A broker does that, because it has the events and the counters. It
// returns [ErrEnd].
func (c *Conn) ReferRefused() error {
	a := c.arrival
	a.Referred, a.Origin, a.drained = true, Origin{Identity: c.facts.Identity, Source: c.source}, !c.socket.buffered
	return ErrEnd
}

// referred reports whether the connection must stay open for a broker.
func (c *Conn) referred() bool { return c.Config.Reception != nil && c.arrival.Referred }

// release ends a referred Conn and leaves its connection open, and in the lobby. It returns false if the connection must be closed
// after all. The caller must have finished writing.
func (c *Conn) release() bool {
	g := c.Config.Group
	g.mu.Lock()
	delete(g.mu.conns, c) // from now on a shutdown does not touch the connection
	g.mu.Unlock()
	if c.arrival.Referred = c.Interrupted() == nil && !c.Broken(); !c.arrival.Referred {
		return false
	}
	g.Lobby.onDisplace(baseOf(c.net), nil)
	c.net.SetDeadline(time.Time{})
	g.open.Done()
	return true
}

// MustAnswer is called before each reply that lets a handshake go on. It returns false if the client has had that reply from a
// [Reception]. Replies are counted, not bytes, because nodes may word them differently.
func (c *Conn) MustAnswer() bool {
	switch a := c.arrival; {
	case a == nil:
	case c.Config.Reception != nil:
		a.Progress.Answers++
	case a.Progress.Answers > 0:
		a.Progress.Answers--
		return false
	}
	return true
}

// readArrival is Read for a connection that records its input, or has recorded input left.
func (c *Conn) readArrival(into ReadBuffer) (n int, err error) {
	a := c.arrival
	if c.Config.Reception == nil {
		n = copy(into.Room(), a.Input)
		if a.Input = a.Input[n:]; len(a.Input) == 0 {
			a.Input = nil
		}
		c.facts.Received.Add(uint64(n))
		return n, nil
	}
	if len(a.Input) >= maxArrivalInput {
		return 0, c.readError(errLongHandshake)
	}
	if n, err = c.readSocket(into); err == nil {
		a.Input = append(a.Input, into.Room()[:n]...)
	}
	return n, err
}

// receiveLogin is Login at a reception.
func (c *Conn) receiveLogin(with access.Credentials, invalid error) (login access.Login, err error) {
	r, from := c.Config.Reception, backoff.AddressOf(c.source)
	c.arrival.Progress.Waited = r.Failures.Wait(from, time.Now())
	if err := c.delayLogin(c.arrival.Progress.Waited); err != nil {
		return login, err
	}
	if err = invalid; err == nil {
		with.Peer = c.facts.PeerHost()
		login, err = r.Control.Authenticate(with, c.facts.Loopback)
	}
	if access.IsVerdict(err) {
		r.Failures.Ended(from, err == nil, time.Now())
	}
	if err != nil {
		return access.Login{}, c.ReferRefused()
	}
	return login, nil
}

// The following methods have what a handshake needs from the broker. They also work at a reception.

// Access returns the users, virtual hosts and parameters.
func (c *Config) Access() *access.State {
	if c.Reception != nil {
		return c.Reception.Control.State()
	}
	return c.Broker.Access()
}

// NodeName returns the node's name as clients see it.
func (c *Config) NodeName() string {
	if c.Reception != nil {
		return c.Reception.NodeName
	}
	return c.Broker.NodeName()
}

// Identity returns [broker.Broker.Identity].
func (c *Config) Identity() string {
	switch {
	case c.Reception == nil:
		return c.Broker.Identity()
	case c.Reception.Identity == nil:
		return ""
	}
	return c.Reception.Identity()
}

// SyncLevel returns the durability that a confirm guarantees.
func (c *Config) SyncLevel() string {
	if c.Reception != nil {
		return c.Reception.SyncLevel
	}
	return c.Broker.SyncLevel()
}

// Now returns the broker's time in ms. A reception handles no messages, and has no use for it.
func (c *Config) Now() int64 {
	if c.Reception != nil {
		return 0
	}
	return c.Broker.Now()
}

// HandingOver reports whether the broker is giving way to another leader.
func (c *Config) HandingOver() bool { return c.Reception == nil && c.Broker.HandingOver() }

func (c *Config) newView() *wal.View {
	if c.Reception != nil {
		return new(wal.View)
	}
	return c.Broker.NewView()
}
