package broker

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Facts describes a connection to operators. Only Traffic changes while the connection is open.
type Facts struct {
	Identity
	Protocol   string     // as RabbitMQ names it: AMQP 0-9-1
	Mechanism  string     // login mechanism
	Properties amqp.Table // client properties
	ClientID   string     // MQTT's client identifier, or the container id of AMQP 1.0
	ChannelMax int
	FrameMax   uint32
	Heartbeat  time.Duration
	Since      time.Time
	Traffic
}

// Identity is what the transport knows about a client. It is one value, so that it can travel with a relayed connection.
type Identity struct {
	Peer, Local string               // addresses; behind a proxy, those in its PROXY header
	TLS         *tls.ConnectionState // nil without TLS
	Loopback    bool                 // the client is on this machine
}

// PeerHost returns the client's address without its port.
func (id *Identity) PeerHost() string {
	if a, err := netip.ParseAddrPort(id.Peer); err == nil {
		return a.Addr().WithZone("").String()
	}
	return id.Peer
}

// VerifiedCertificate returns the client's certificate, or nil if it has shown none that was verified.
func (id *Identity) VerifiedCertificate() *x509.Certificate {
	if id.TLS == nil || len(id.TLS.VerifiedChains) == 0 {
		return nil
	}
	return id.TLS.VerifiedChains[0][0]
}

// Traffic counts a connection's bytes and system calls, and records whether an alarm blocks it. The front end keeps it
// up to date.
type Traffic struct {
	Received, Reads, Sent, Writes atomic.Uint64
	Blocked                       atomic.Bool
}

// Name returns the connection's name as shown to operators.
func (f *Facts) Name() string { return f.Peer + " -> " + f.Local }

// ClientProperties returns the properties that the client announced.
func (f *Facts) ClientProperties() amqp.Table {
	if _, isAMQP1 := f.ContainerID(); f.Properties == nil && f.ClientID != "" && !isAMQP1 {
		return amqp.Table{"client_id": f.ClientID}
	}
	return f.Properties
}

// ContainerID returns the container id of an AMQP 1.0 client. ok is false for other protocols.
func (f *Facts) ContainerID() (id string, ok bool) {
	if protocolOf(f) != queue.AMQP10 {
		return "", false
	}
	return f.ClientID, true
}

// Facts returns the connection's description, or nil for an internal connection.
func (c *Connection) Facts() *Facts { return c.sink.Facts() }

// User returns the connection's authenticated user.
func (c *Connection) User() *User { return c.user }

// End asks the connection to close, and passes the reason to its client.
func (c *Connection) End(why string) {
	c.sink.CloseConnection(&refusal.Error{Cause: refusal.Gone, Text: why})
}

// Connections returns the open connections.
func (b *Broker) Connections() []*Connection {
	p := &b.connected
	p.Lock()
	defer p.Unlock()
	return slices.AppendSeq(make([]*Connection, 0, len(p.connections)), maps.Keys(p.connections))
}

// CountConnected returns how many connections and channels are open.
func (b *Broker) CountConnected() (connections, channels int) {
	b.connected.Lock()
	defer b.connected.Unlock()
	return len(b.connected.connections), b.connected.sessions
}

// CountSessions returns how many channels the connection has open.
func (c *Connection) CountSessions() int {
	c.vhost.LockQueues()
	defer c.vhost.UnlockQuiet()
	return len(c.sessions)
}

// Folder returns the data folder.
func (b *Broker) Folder() string { return b.cfg.Data }

// SessionView is a snapshot of one channel.
type SessionView struct {
	Number                       uint16
	Consumers                    []ConsumerView
	Unsettled                    int // deliveries
	Unconfirmed                  int // publishes
	Uncommitted, UncommittedAcks int // of an open transaction
	Prefetch, SharedPrefetch     int
	Confirming, Transactional    bool
	Oldest                       queue.Held // oldest unacked delivery; its queue is unset if there is none
	Activity                     SessionActivity
}

// SessionCounts counts a channel's publishes, deliveries and acks.
type SessionCounts struct {
	queue.Counts
	Confirmed uint64
	Returned  uint64 // unroutable and returned to the publisher
	Dropped   uint64 // unroutable and dropped
}

// SessionActivity holds a channel's counts now and Span ms ago. Span is 0 if there is no earlier sample.
type SessionActivity struct {
	Now, Before SessionCounts
	Span        int64
}

// ConsumerView is a snapshot of a consumer.
type ConsumerView struct {
	*queue.Consumer
	Queue     string
	Unsettled int
	Active    bool  // not on standby
	Paused    bool  // its cold messages cannot be read
	Single    bool  // the queue has a single active consumer
	Timeout   int64 // for acks, in ms; 0 means none
}

// Sessions returns a snapshot of each of the connection's channels.
func (c *Connection) Sessions() []SessionView {
	c.vhost.LockQueues()
	views := make([]SessionView, 0, len(c.sessions))
	for _, s := range c.sessions {
		v := SessionView{
			Number: s.Number, Unsettled: s.Unsettled(), SharedPrefetch: s.Limit(), UncommittedAcks: s.Reservations(),
			Prefetch: int(s.Prefetch.Load()), Transactional: s.shown.transactional.Load(),
			Uncommitted: int(s.shown.uncommitted.Load()),
		}
		v.Oldest, _ = s.Oldest()
		v.Activity.Now = SessionCounts{Counts: s.Counts(), Returned: s.published.returned.Load(), Dropped: s.published.dropped.Load()}
		v.Activity.Now.Published = s.published.messages.Load()
		for _, consumer := range s.Consumers() {
			v.Consumers = append(v.Consumers, viewOf(consumer))
		}
		views = append(views, v)
	}
	sessions := append([]*Session(nil), c.sessions...)
	c.vhost.UnlockQuiet()
	c.Confirms.describe(sessions, views)
	return views
}

// viewOf returns a snapshot of a consumer. The caller holds the state lock.
func viewOf(c *queue.Consumer) ConsumerView {
	return ConsumerView{
		Consumer: c, Queue: c.Queue().Name, Unsettled: c.Unsettled(),
		Active: c.Active(), Paused: isPaused(c), Single: c.Queue().Rules().SingleActive, Timeout: c.Timeout(),
	}
}
