package admin

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// seesConnection reports whether the user may see a connection. A user who monitors sees all, and others see their own.
func (r *request) seesConnection(c *monitor.Connection) bool {
	return r.user.MayMonitor() || r.ownsConnection(c) && r.mayEnter(c.VHost)
}

// ownsConnection reports whether a connection is the user's own, and not that of another user with the same name.
func (r *request) ownsConnection(c *monitor.Connection) bool {
	return c.Connection.User().Identity() == r.user.Identity()
}

// address splits host and port.
func address(text string) (host string, port any) {
	host, number, err := net.SplitHostPort(text)
	if err != nil {
		return text, 0
	}
	n, _ := strconv.Atoi(number)
	return host, n
}

func peerOf(c *monitor.Connection) (string, any)  { return address(c.Identity.Peer) }
func localOf(c *monitor.Connection) (string, any) { return address(c.Local) }

// heldBackBy names the limit that slows a connection down, if one does.
func (r *request) heldBackBy(c *monitor.Connection) string {
	return c.Quota.PausedBy(r.api.Broker.Now())
}

func (r *request) connectionDetails(c *monitor.Connection) object {
	host, port := peerOf(c)
	o := object{"name": c.Name, "peer_host": host, "peer_port": port}
	r.addClientName(o, c)
	return o
}

// clientName returns the name that the client gave its connection, or else its MQTT client id or AMQP 1.0 container id.
func clientName(c *monitor.Connection) string {
	name, _ := c.Properties["connection_name"].(string)
	return strings.ToValidUTF8(cmp.Or(name, c.ClientID), "�")
}

// addClientName adds the name if the user may see the connection. Other users see only its address.
func (r *request) addClientName(o object, c *monitor.Connection) {
	if name := clientName(c); name != "" && r.seesConnection(c) {
		o["user_provided_name"] = name
	}
}

// encrypted makes a column that only connections over TLS have, certified one that needs a certificate of the client.
func encrypted(of func(broker.Encryption) string) func(*request, *monitor.Connection) any {
	return func(_ *request, c *monitor.Connection) any { return orNull(of(c.Encryption())) }
}

func certified(of func(broker.Certificate) string) func(*request, *monitor.Connection) any {
	return func(_ *request, c *monitor.Connection) any { return orNull(of(c.Certificate())) }
}

// traffic makes a column of the bytes that went over a connection.
func traffic(name string) func(*request, *monitor.Connection) any {
	return func(r *request, c *monitor.Connection) any {
		o, received, sent := object{}, c.Facts.Received.Load(), c.Facts.Sent.Load()
		counted(o, "recv_oct", received, received-c.ReceivedLately, c.Span)
		counted(o, "send_oct", sent, sent-c.SentLately, c.Span)
		return r.over(dataRates, "connection "+c.Name, o)[name]
	}
}

var connectionColumns = columns[monitor.Connection]{
	"name":                   func(_ *request, c *monitor.Connection) any { return c.Name },
	sortOnly + "client_name": func(_ *request, c *monitor.Connection) any { return cmp.Or(clientName(c), c.Name) },
	"user_provided_name": func(_ *request, c *monitor.Connection) any {
		name, ok := c.Properties["connection_name"].(string)
		return orAbsent(strings.ToValidUTF8(name, "�"), ok)
	},
	"container_id":              func(_ *request, c *monitor.Connection) any { return orAbsent(c.ContainerID()) },
	"node":                      func(r *request, _ *monitor.Connection) any { return r.nodeName() },
	"vhost":                     func(_ *request, c *monitor.Connection) any { return c.VHost },
	"user":                      func(_ *request, c *monitor.Connection) any { return c.User },
	"user_who_performed_action": func(_ *request, c *monitor.Connection) any { return c.User },
	"state": func(r *request, c *monitor.Connection) any {
		switch {
		case c.Blocked.Load():
			return "blocked"
		case r.heldBackBy(c) != "":
			return "flow"
		}
		return "running"
	},
	"millrace_held_back_by": func(r *request, c *monitor.Connection) any {
		by := r.heldBackBy(c)
		return orAbsent(by, by != "")
	},
	"protocol":           func(_ *request, c *monitor.Connection) any { return c.Protocol },
	"type":               func(*request, *monitor.Connection) any { return "network" },
	"channels":           func(_ *request, c *monitor.Connection) any { return c.Channels },
	"channel_max":        func(_ *request, c *monitor.Connection) any { return c.ChannelMax },
	"frame_max":          func(_ *request, c *monitor.Connection) any { return c.FrameMax },
	"timeout":            func(_ *request, c *monitor.Connection) any { return int(c.Heartbeat / time.Second) },
	"peer_host":          func(_ *request, c *monitor.Connection) any { host, _ := peerOf(c); return host },
	"peer_port":          func(_ *request, c *monitor.Connection) any { _, port := peerOf(c); return port },
	"host":               func(_ *request, c *monitor.Connection) any { host, _ := localOf(c); return host },
	"port":               func(_ *request, c *monitor.Connection) any { _, port := localOf(c); return port },
	"ssl":                func(_ *request, c *monitor.Connection) any { return c.TLS != nil },
	"ssl_protocol":       encrypted(func(e broker.Encryption) string { return e.Protocol }),
	"ssl_cipher":         encrypted(func(e broker.Encryption) string { return e.Cipher }),
	"ssl_hash":           encrypted(func(e broker.Encryption) string { return e.Hash }),
	"ssl_key_exchange":   encrypted(func(e broker.Encryption) string { return e.KeyExchange }),
	"peer_cert_subject":  certified(func(c broker.Certificate) string { return c.Subject }),
	"peer_cert_issuer":   certified(func(c broker.Certificate) string { return c.Issuer }),
	"peer_cert_validity": certified(func(c broker.Certificate) string { return c.Validity }),
	"auth_mechanism":     func(_ *request, c *monitor.Connection) any { return c.Mechanism },
	"connected_at":       func(_ *request, c *monitor.Connection) any { return c.Since.UnixMilli() },
	"client_properties":  func(_ *request, c *monitor.Connection) any { return plainTable(c.ClientProperties()) },
	"recv_oct":           traffic("recv_oct"),
	"recv_oct_details":   traffic("recv_oct_details"),
	"send_oct":           traffic("send_oct"),
	"send_oct_details":   traffic("send_oct_details"),
	"recv_cnt":           func(_ *request, c *monitor.Connection) any { return c.Facts.Reads.Load() },
	"send_cnt":           func(_ *request, c *monitor.Connection) any { return c.Facts.Writes.Load() },
	"send_pend":          func(*request, *monitor.Connection) any { return 0 },
	"reductions":         func(*request, *monitor.Connection) any { return 0 },
}

// connections are those that a request is about and its user sees.
func (r *request) connections() []monitor.Connection {
	var all []monitor.Connection
	vhost, inHost := r.names["vhost"]
	user, ofUser := r.names["user"]
	for _, c := range r.api.Monitor.Connections() {
		if r.seesConnection(&c) && (!inHost || c.VHost == vhost) && (!ofUser || c.User == user) {
			all = append(all, c)
		}
	}
	return all
}

// sortConnections gives lists the order of RabbitMQ's. Without a fixed order, pages would repeat some entries and miss others.
func sortConnections(all []monitor.Connection) {
	slices.SortFunc(all, func(a, b monitor.Connection) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name))
	})
}

func listConnections(r *request) (any, error) {
	all := r.connections()
	sortConnections(all)
	return listing[monitor.Connection]{all, connectionColumns.unlessStatsDisabled(r, "name", "node", "user", "vhost"), func(c *monitor.Connection) string { return c.Name }}, nil
}

func (r *request) connection() (monitor.Connection, error) {
	for _, c := range r.connections() {
		if c.Name == r.names["connection"] {
			return c, nil
		}
	}
	return monitor.Connection{}, notFound
}

func showConnection(r *request) (any, error) {
	c, err := r.connection()
	if err != nil {
		return nil, err
	}
	return connectionColumns.object(r, &c, nil), nil
}

// closeText is the reason that the client receives (API-11).
func (r *request) closeText() string {
	return cmp.Or(strings.ToValidUTF8(r.Header.Get("X-Reason"), "?"), "Closed via management plugin")
}

// closableConnection returns the connection in the path, if the user may close it.
func (r *request) closableConnection() (c monitor.Connection, err error) {
	err = r.memory.inTurn(func() (err error) { // finding one collects all
		c, err = r.connection()
		return err
	})
	if err == nil && !r.user.MayAdminister() && !r.ownsConnection(&c) {
		err = &failure{http.StatusUnauthorized, "not_authorised", "User not authorised to access object"}
	}
	return c, err
}

func closeConnection(r *request) (any, error) {
	c, err := r.closableConnection()
	if err != nil {
		return nil, err
	}
	c.End(r.closeText())
	return done{}, nil
}

func closeConnections(r *request) (any, error) {
	for _, c := range r.connections() {
		c.End(r.closeText())
	}
	return done{}, nil
}

var channelColumns = columns[monitor.Channel]{
	"name":               func(_ *request, c *monitor.Channel) any { return c.Name() },
	"number":             func(_ *request, c *monitor.Channel) any { return c.Number },
	"node":               func(r *request, _ *monitor.Channel) any { return r.nodeName() },
	"vhost":              func(_ *request, c *monitor.Channel) any { return c.Of.VHost },
	"user":               func(_ *request, c *monitor.Channel) any { return c.Of.User },
	"connection_details": func(r *request, c *monitor.Channel) any { return r.connectionDetails(c.Of) },
	"state":              func(*request, *monitor.Channel) any { return "running" },
	"consumer_count":     func(_ *request, c *monitor.Channel) any { return len(c.Consumers) },

	"messages_unacknowledged": func(_ *request, c *monitor.Channel) any { return c.Unsettled },
	"messages_unconfirmed":    func(_ *request, c *monitor.Channel) any { return c.Unconfirmed },
	"messages_uncommitted":    func(_ *request, c *monitor.Channel) any { return c.Uncommitted },
	"acks_uncommitted":        func(_ *request, c *monitor.Channel) any { return c.UncommittedAcks },
	"prefetch_count":          func(_ *request, c *monitor.Channel) any { return c.Prefetch },
	"global_prefetch_count":   func(_ *request, c *monitor.Channel) any { return c.SharedPrefetch },
	"confirm":                 func(_ *request, c *monitor.Channel) any { return c.Confirming },
	"transactional":           func(_ *request, c *monitor.Channel) any { return c.Transactional },
	"message_stats": func(r *request, c *monitor.Channel) any {
		now, before, span := &c.Activity.Now, &c.Activity.Before, c.Activity.Span
		if *now == (broker.SessionCounts{}) {
			return absent{}
		}
		o := object{}
		counted(o, "publish", now.Published, before.Published, span)
		counted(o, "confirm", now.Confirmed, before.Confirmed, span)
		counted(o, "return_unroutable", now.Returned, before.Returned, span)
		counted(o, "drop_unroutable", now.Dropped, before.Dropped, span)
		addCounts(o, now.Counts, before.Counts, span)
		return r.over(messageRates, "channel "+c.Name(), o)
	},
	"user_who_performed_action": func(_ *request, c *monitor.Channel) any { return c.Of.User },
	sortOnly + "client_name": func(_ *request, c *monitor.Channel) any {
		return fmt.Sprintf("%s\x00%05d", cmp.Or(clientName(c.Of), c.Of.Identity.Peer), c.Number)
	},
	"pending_raft_commands": func(*request, *monitor.Channel) any { return 0 },
	"reductions":            func(*request, *monitor.Channel) any { return 0 },
}

func (r *request) channels() ([]monitor.Channel, error) {
	all := r.connections()
	if _, one := r.names["connection"]; one {
		c, err := r.connection()
		if err != nil {
			return nil, err
		}
		all = []monitor.Connection{c}
	}
	sortConnections(all)
	return monitor.Channels(all), nil
}

func listChannels(r *request) (any, error) {
	all, err := r.channels()
	return listing[monitor.Channel]{all, channelColumns, func(c *monitor.Channel) string { return c.Name() }}, err
}

func showChannel(r *request) (any, error) {
	for _, c := range monitor.Channels(r.connections()) {
		if c.Name() != r.names["channel"] {
			continue
		}
		o := channelColumns.object(r, &c, nil)
		consumers := []object{}
		for _, one := range monitor.Consumers([]monitor.Channel{c}) {
			consumers = append(consumers, consumerColumns.object(r, &one, nil))
		}
		o["consumer_details"], o["publishes"], o["deliveries"] = consumers, []object{}, []object{}
		return o, nil
	}
	return nil, notFound
}

var consumerColumns = columns[monitor.Consumer]{
	"consumer_tag": func(_ *request, c *monitor.Consumer) any { return c.Tag },
	"queue":        func(_ *request, c *monitor.Consumer) any { return object{"name": c.Queue, "vhost": c.Of.Of.VHost} },
	"channel_details": func(r *request, c *monitor.Consumer) any {
		host, port := peerOf(c.Of.Of)
		o := object{
			"name": c.Of.Name(), "number": c.Of.Number, "connection_name": c.Of.Of.Name, "node": r.nodeName(),
			"peer_host": host, "peer_port": port, "user": c.Of.Of.User,
		}
		r.addClientName(o, c.Of.Of)
		return o
	},
	"consumer_timeout": func(_ *request, c *monitor.Consumer) any { return c.Timeout },
	"ack_required":     func(_ *request, c *monitor.Consumer) any { return !c.NoAck },
	"exclusive":        func(_ *request, c *monitor.Consumer) any { return c.Exclusive },
	"prefetch_count":   func(_ *request, c *monitor.Consumer) any { return c.Limit },
	"active":           func(_ *request, c *monitor.Consumer) any { return c.Active },
	"activity_status": func(_ *request, c *monitor.Consumer) any {
		switch {
		case !c.Active:
			return "waiting"
		case c.Paused:
			return "paused"
		case c.Single:
			return "single_active"
		}
		return "up"
	},
	"arguments":               func(_ *request, c *monitor.Consumer) any { return plainTable(c.Arguments) },
	"messages_unacknowledged": func(_ *request, c *monitor.Consumer) any { return c.Unsettled },
}

func listConsumers(r *request) (any, error) {
	connections := r.api.Monitor.Connections()
	sortConnections(connections)
	all := monitor.Consumers(monitor.Channels(connections))
	var seen []monitor.Consumer
	for _, c := range all {
		if r.seesVHost(c.Of.Of.VHost) {
			seen = append(seen, c)
		}
	}
	return listing[monitor.Consumer]{seen, consumerColumns, func(c *monitor.Consumer) string { return c.Tag }}, nil
}
