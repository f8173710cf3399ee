package broker

import (
	"cmp"
	"fmt"
	"net/netip"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker/events"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// This file emits the events of clients and alarms; package topology emits the others. Internal connections emit none.

// Name returns the connection's name as shown to operators. The connection of an HTTP request is named after its client.
func (c *Connection) Name() string {
	if f := c.Facts(); f != nil {
		return f.Name()
	}
	return cmp.Or(c.user.Peer, c.user.Connection)
}

// Name returns the channel's name as shown to operators.
func (s *Session) Name() string { return ChannelName(s.connection.Name(), s.Number) }

// ChannelName returns the name of a channel in events and in the management API.
func ChannelName(connection string, number uint16) string {
	return fmt.Sprintf("%s (%d)", connection, number)
}

// emitsEvents reports whether the connection is a client's, and events have a subscriber.
func (c *Connection) emitsEvents() bool { return c.vhost.broker.events.Heard() && c.Facts() != nil }

// emit emits an event for an action of the connection's user.
func (c *Connection) emit(key string, headers amqp.Table) {
	headers["vhost"], headers["user_who_performed_action"] = c.vhost.Name, c.user.Name
	c.vhost.broker.events.Tell(events.Event{Key: key, Headers: headers})
}

func (c *Connection) emitOpened() {
	if !c.emitsEvents() {
		return
	}
	f := c.Facts()
	t := f.headers()
	t["user"], t["node"], t["type"] = c.user.Name, c.vhost.broker.NodeName(), "network"
	t["channel_max"], t["frame_max"] = int64(f.ChannelMax), int64(f.FrameMax)
	t["timeout"], t["connected_at"] = int64(f.Heartbeat/time.Second), f.Since.UnixMilli()
	e, certificate := f.Encryption(), f.Certificate()
	t["ssl_protocol"], t["ssl_cipher"], t["ssl_hash"], t["ssl_key_exchange"] = e.Protocol, e.Cipher, e.Hash, e.KeyExchange
	t["peer_cert_subject"], t["peer_cert_issuer"], t["peer_cert_validity"] = certificate.Subject, certificate.Issuer, certificate.Validity
	if id, ok := f.ContainerID(); ok {
		t["container_id"] = id
	}
	f.identify(t)
	c.emit("connection.created", t)
}

func (c *Connection) emitClosed() {
	if !c.emitsEvents() {
		return
	}
	t := amqp.Table{"user": c.user.Name, "node": c.vhost.broker.NodeName()}
	c.Facts().identify(t)
	c.emit("connection.closed", t)
}

// headers returns the event headers that are known before the login.
func (f *Facts) headers() amqp.Table {
	t := amqp.Table{"protocol": f.Protocol, "auth_mechanism": f.Mechanism, "ssl": f.TLS != nil}
	address := func(text, host, port string) {
		a, _ := netip.ParseAddrPort(text) // a connection in memory has none
		t[host], t[port] = a.Addr().String(), int64(a.Port())
	}
	address(f.Local, "host", "port")
	address(f.Peer, "peer_host", "peer_port")
	return t
}

// identify adds the headers that connection.created and connection.closed share.
func (f *Facts) identify(t amqp.Table) {
	t["name"], t["pid"], t["client_properties"] = f.Name(), f.Name(), f.ClientProperties()
	if name, ok := f.Properties["connection_name"].(string); ok {
		t["user_provided_name"] = name
	}
}

// LoggedIn emits the event for a login. err is nil if it succeeded.
func (b *Broker) LoggedIn(f *Facts, name string, err error) {
	if !b.events.Heard() {
		return
	}
	t := f.headers()
	t["name"], t["connection_name"], t["connection_type"] = name, f.Name(), "network"
	key := "user.authentication.success"
	if err != nil {
		key, t["error"] = "user.authentication.failure", access.PublicReason(name, err)
	}
	b.events.Tell(events.Event{Key: key, Headers: t})
}

func (s *Session) emitOpened() {
	if s.connection.emitsEvents() {
		s.connection.emit("channel.created", s.headers())
	}
}

// emitClosed emits channel.closed, with the number of consumers that the channel still had.
func (s *Session) emitClosed(consumers int) {
	if s.connection.emitsEvents() {
		t := s.headers()
		t["consumer_count"] = int64(consumers)
		s.connection.emit("channel.closed", t)
	}
}

func (s *Session) headers() amqp.Table {
	c := s.connection
	return amqp.Table{"name": s.Name(), "pid": s.Name(), "number": int64(s.Number), "connection": c.Name(), "user": c.user.Name}
}

// emitConsuming emits consumer.created. The state lock is held.
func (vh *VHost) emitConsuming(consumer *queue.Consumer) {
	c := connectionOf(consumer.Session)
	if !c.emitsEvents() {
		return
	}
	arguments := amqp.Table(consumer.Arguments)
	if arguments == nil {
		arguments = amqp.Table{}
	}
	c.emit("consumer.created", amqp.Table{
		"consumer_tag": consumer.Tag, "queue": consumer.Queue().Name, "channel": ChannelName(c.Name(), consumer.Session.Number), "ack_required": !consumer.NoAck,
		"exclusive": consumer.Exclusive, "prefetch_count": int64(consumer.Limit), "arguments": arguments,
	})
}

// emitCancelled emits consumer.deleted for each consumer. of is their queue if it is being deleted, or nil. The state lock is held.
func (vh *VHost) emitCancelled(of *queue.Queue, consumers []*queue.Consumer) {
	if !vh.broker.events.Heard() {
		return
	}
	for _, consumer := range consumers {
		c, from := connectionOf(consumer.Session), of
		if from == nil {
			from = consumer.Queue()
		}
		if from != nil && c.emitsEvents() { // otherwise the consumer has already ended
			c.emit("consumer.deleted", amqp.Table{"consumer_tag": consumer.Tag, "queue": from.Name, "channel": ChannelName(c.Name(), consumer.Session.Number)})
		}
	}
}

// emitAlarms emits alarm.set and alarm.cleared.
func (b *Broker) emitAlarms(raised, cleared alarm.Set) {
	for _, a := range []struct {
		of     alarm.Set
		source string
	}{{alarm.Memory, "memory"}, {alarm.Disk, "disk"}} {
		key := ""
		switch {
		case raised&a.of != 0:
			key = "alarm.set"
		case cleared&a.of != 0:
			key = "alarm.cleared"
		default:
			continue
		}
		b.events.Tell(events.Event{Key: key, Headers: amqp.Table{"source": a.source, "node": b.NodeName()}, Vital: true})
	}
}
