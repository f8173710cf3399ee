package broker

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/events"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// connected counts the open connections and channels. Only the lock of a virtual host's connections is taken under its lock.
type connected struct {
	sync.Mutex
	connections map[*Connection]struct{}
	inVHost     map[*VHost]*openCounts
	users       map[string]*openCounts
	sessions    int
	churn       Churn
	rates       map[rateKey]*rateLimit
	ratesAsOf   uint64 // the generation of access at which removed limits were last pruned from rates

	disk  rateLimit // all connections share it while compaction is behind; it needs no lock
	since time.Time // immutable; rate limits count time from then
}

// Churn counts the connections, channels and queues opened and closed since the start.
type Churn struct {
	ConnectionsOpened, ConnectionsClosed, ChannelsOpened, ChannelsClosed, QueuesCreated, QueuesDeleted uint64
}

// Churn returns the counts since the start.
func (b *Broker) Churn() Churn {
	b.connected.Lock()
	defer b.connected.Unlock()
	c := b.connected.churn
	c.QueuesCreated, c.QueuesDeleted = b.registry.QueuesCreated.Load(), b.registry.QueuesDeleted.Load()
	return c
}

// ConnectionLimit returns the number of open connections and their limit; 0 is no limit.
func (b *Broker) ConnectionLimit() (open, limit int) {
	open, _ = b.CountConnected()
	return open, b.limits.Load().Connections
}

// openCounts counts what one user has open, or what is open in one virtual host.
type openCounts struct{ connections, sessions int }

// countOf returns the counts of a user or a virtual host, to be changed.
func countOf[K comparable](all map[K]*openCounts, of K) *openCounts {
	n := all[of]
	if n == nil {
		n = &openCounts{}
		all[of] = n
	}
	return n
}

// forgetIdle drops the counts of a user or virtual host that has nothing open.
func forgetIdle[K comparable](all map[K]*openCounts, of K) {
	if *all[of] == (openCounts{}) {
		delete(all, of)
	}
}

func (p *connected) init() {
	p.connections = make(map[*Connection]struct{})
	p.inVHost = make(map[*VHost]*openCounts)
	p.users = make(map[string]*openCounts)
	p.rates = make(map[rateKey]*rateLimit)
	p.since = time.Now()
}

// Connect connects a sink to a virtual host if the user may and no limit is reached (CONN-13). Errors are
// *refusal.Error.
func (b *Broker) Connect(user *User, vhost string, sink Sink) (*Connection, error) {
	return b.connect(user, vhost, sink, false)
}

// ConnectOperator is Connect for the machine's operator, to whom no permissions or limits apply.
func (b *Broker) ConnectOperator(user *User, vhost string, sink Sink) (*Connection, error) {
	return b.connect(user, vhost, sink, true)
}

func (b *Broker) connect(user *User, vhost string, sink Sink, operator bool) (*Connection, error) {
	who := user.login.In(vhost)
	if err := b.mayEnterElsewhere(who); err != nil {
		return nil, err
	}
	p := &b.connected
	p.Lock()
	defer p.Unlock()
	// A concurrent change of access waits for the lock, and then sees this connection.
	vh, state := b.VHost(vhost), b.state.Control.State()
	open := access.Connections{OnNode: len(p.connections)}
	if here := p.inVHost[vh]; here != nil {
		open.InVHost = here.connections
	}
	if u := p.users[user.Name]; u != nil {
		open.OfUser = u.connections
	}
	if !operator {
		if err := state.CheckConnection(who, open, *b.limits.Load()); err != nil {
			return nil, err
		}
		if user.deletedIn(state) { // since the login
			return nil, mayNotEnter(user.Name, vhost)
		}
	}
	if vh == nil {
		return nil, refusal.Errorf(refusal.NotAllowed, "vhost %s not found", vhost) // just deleted
	}
	c := newConnection(vh, user, sink)
	if operator {
		c.Permits, c.operator = access.NewUnlimited(b.state.Control, who), true
	}
	p.churn.ConnectionsOpened++
	p.connections[c] = struct{}{}
	countOf(p.inVHost, vh).connections++
	countOf(p.users, user.Name).connections++
	c.Rights.expireAt(user.login.Expires)
	c.emitOpened()
	return c, nil
}

// leave forgets a client; doing so twice is harmless.
func (p *connected) leave(c *Connection) {
	p.Lock()
	defer p.Unlock()
	if _, ok := p.connections[c]; !ok {
		return
	}
	delete(p.connections, c)
	c.emitClosed()
	p.churn.ConnectionsClosed++
	p.inVHost[c.vhost].connections--
	forgetIdle(p.inVHost, c.vhost)
	p.users[c.user.Name].connections--
	forgetIdle(p.users, c.user.Name)
}

// enterSession counts a new channel, unless a limit is reached (CHAN-06).
func (b *Broker) enterSession(c *Connection) error {
	p := &b.connected
	p.Lock()
	defer p.Unlock()
	u, here := p.users[c.user.Name], p.inVHost[c.vhost]
	if u == nil || here == nil {
		return store.ErrStopped // the connection is closing
	}
	open := access.Channels{InVHost: here.sessions, OfUser: u.sessions}
	if err := b.state.Control.State().CheckChannel(c.Permits.Subject(), open); err != nil {
		return err
	}
	if err := b.limits.Load().CheckChannel(b.NodeName(), p.sessions); err != nil {
		return err
	}
	u.sessions++
	here.sessions++
	p.sessions++
	p.churn.ChannelsOpened++
	return nil
}

func (p *connected) leaveSession(c *Connection) {
	p.Lock()
	defer p.Unlock()
	p.sessions--
	p.churn.ChannelsClosed++
	p.users[c.user.Name].sessions--
	forgetIdle(p.users, c.user.Name)
	p.inVHost[c.vhost].sessions--
	forgetIdle(p.inVHost, c.vhost)
}

// NodeName is the name of a single node: see [Broker.NodeName].
const NodeName = events.Node

// closeGone closes the connections whose virtual host or user has been deleted (chapter 4.5).
func (b *Broker) closeGone(users map[string]bool, hosts []*state.Host) {
	b.counted.leave(hosts)
	b.hostsDeleted(hosts)
	b.connected.Lock()
	defer b.connected.Unlock()
	for c := range b.connected.connections {
		switch {
		case slices.Contains(hosts, c.host):
			c.sink.CloseConnection(topology.Gone(c.vhost.Name))
		case users[c.user.Name] && c.user.deletedIn(b.Access()):
			c.sink.CloseConnection(refusal.Errorf(refusal.Gone, "user '%s' is deleted", c.user.Name))
		}
	}
}
