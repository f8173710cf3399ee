package admin

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// streamConnections returns the connections of the stream protocol that a request is about and its user sees.
func (r *request) streamConnections() ([]monitor.Connection, error) {
	name, named := r.names["connection"]
	all := slices.DeleteFunc(r.connections(), func(c monitor.Connection) bool {
		return c.CountedAs() != queue.StreamProtocol || named && c.Name != name
	})
	sortConnections(all)
	if named && len(all) == 0 {
		return nil, notFound
	}
	return all, nil
}

func listStreamConnections(r *request) (any, error) {
	all, err := r.streamConnections()
	return listing[monitor.Connection]{all, connectionColumns, func(c *monitor.Connection) string { return c.Name }}, err
}

// streamLink is a publisher or a subscription with its connection.
type streamLink struct {
	broker.StreamLink
	of *monitor.Connection
}

func (r *request) listStreamLinks(publishers bool, own columns[streamLink]) (any, error) {
	connections, err := r.streamConnections()
	stream, named := r.names["queue"]
	var all []streamLink
	for i := range connections {
		for _, l := range connections[i].Connection.StreamLinks() {
			if l.Publishes == publishers && (!named || l.Queue.Name == stream) {
				all = append(all, streamLink{l, &connections[i]})
			}
		}
	}
	own["queue"] = func(_ *request, l *streamLink) any { return object{"name": l.Queue.Name, "vhost": l.of.VHost} }
	own["connection_details"] = func(r *request, l *streamLink) any {
		o := r.connectionDetails(l.of)
		o["user"], o["node"] = l.of.User, r.nodeName()
		return o
	}
	return listing[streamLink]{all, own, func(l *streamLink) string { return l.Queue.Name }}, err
}

func listStreamPublishers(r *request) (any, error) {
	return r.listStreamLinks(true, columns[streamLink]{
		"publisher_id": func(_ *request, l *streamLink) any { return int(l.ID) },
		"reference":    func(_ *request, l *streamLink) any { return l.Reference },
		"published":    func(_ *request, l *streamLink) any { return l.Messages },
		"confirmed":    func(_ *request, l *streamLink) any { return l.Confirmed },
		"errored":      func(_ *request, l *streamLink) any { return l.Refused },
	})
}

func listStreamConsumers(r *request) (any, error) {
	return r.listStreamLinks(false, columns[streamLink]{
		"subscription_id": func(_ *request, l *streamLink) any { return int(l.ID) },
		"credits":         func(_ *request, l *streamLink) any { return max(l.Credit, 0) },
		"consumed":        func(_ *request, l *streamLink) any { return l.Messages },
		"offset":          func(_ *request, l *streamLink) any { return max(l.Next, 1) - 1 },
		"properties":      func(_ *request, l *streamLink) any { return l.Properties },
		"active":          func(_ *request, l *streamLink) any { return l.Consumer != nil },
		"offset_lag": func(_ *request, l *streamLink) any {
			lag, ok := l.of.Connection.VHost().StreamLag(l.Queue, l.Next)
			return orAbsent(lag, ok && l.Consumer != nil)
		},
		"activity_status": func(_ *request, l *streamLink) any {
			switch {
			case l.Consumer == nil:
				return "waiting"
			case l.Paused:
				return "paused"
			case l.Properties["single-active-consumer"] == "true":
				return "single_active"
			}
			return "up"
		},
	})
}

// showTracking answers with a stream's logged offsets and sequences.
func showTracking(r *request) (any, error) {
	q, err := r.queue()
	if err != nil || !q.Stream {
		return nil, notFound
	}
	logged, offsets, writers := q.StreamState(), object{}, object{}
	for name, offset := range logged.Stored {
		offsets[name] = offset
	}
	for s := range logged.Sequences.Since(0) {
		writers[s.Reference] = s.ID
	}
	return object{"offsets": offsets, "writers": writers}, nil
}

func createSuperStream(r *request) (any, error) {
	name := r.names["exchange"]
	if err := r.mayUse(access.Configure, access.Exchange(name)); err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	if b.has("partitions") == b.has("binding-keys") {
		return nil, badRequest("give either partitions or binding-keys")
	}
	keys, arguments := strings.FieldsFunc(b.text("binding-keys"), func(r rune) bool { return r == ',' }), b.table("arguments")
	for i := range min(b.number("partitions", 0), topology.MaxPartitions+1) {
		keys = append(keys, strconv.FormatInt(i, 10))
	}
	var partitions []topology.Partition
	for _, key := range keys {
		key = strings.TrimSpace(key)
		partitions = append(partitions, topology.Partition{Stream: name + "-" + key, Key: key})
	}
	prefixed := amqp.Table{}
	for key, value := range arguments {
		prefixed["x-"+strings.TrimPrefix(key, "x-")] = value
	}
	c, err := r.caller()
	if err != nil || b.fault != nil {
		return nil, cmp.Or(b.fault, err)
	}
	return done{}, c.CreateSuperStream(name, partitions, prefixed)
}

func deleteSuperStream(r *request) (any, error) {
	c, err := r.caller()
	if err != nil {
		return nil, err
	}
	return done{}, c.DeleteSuperStream(r.names["exchange"])
}
