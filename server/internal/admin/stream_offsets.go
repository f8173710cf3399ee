package admin

import (
	"cmp"
	"strconv"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The values of [api.StoredOffset.Protocol].
const (
	ofStreamClient = "stream"
	ofConsumerTag  = "amqp"
)

func (r *request) trackingOf() (topology.Tracking, error) {
	c, err := r.caller()
	if err != nil {
		return topology.Tracking{}, err
	}
	q := c.Host.QueueNamed(r.names["queue"])
	if q == nil {
		return topology.Tracking{}, c.Host.NoQueue(r.names["queue"])
	}
	if !q.Stream {
		return topology.Tracking{}, badRequest("this queue is not a stream, so it has no offsets")
	}
	return topology.Tracking{Caller: c, Stream: q}, nil
}

func checkOffsetProtocol(protocol string) error {
	if protocol != "" && protocol != ofStreamClient && protocol != ofConsumerTag {
		return badRequest("protocol must be stream or amqp")
	}
	return nil
}

func listOffsets(r *request) (any, error) {
	t, err := r.trackingOf()
	if err != nil {
		return nil, err
	}
	logged := t.Stream.AsStream().State()
	return listing[queue.Position]{logged.Positions(), columns[queue.Position]{
		"name":        func(_ *request, p *queue.Position) any { return p.Name },
		"offset":      func(_ *request, p *queue.Position) any { return p.Offset },
		"next_offset": func(_ *request, p *queue.Position) any { return p.Next() },
		"expired":     func(_ *request, p *queue.Position) any { return p.Expired(logged.Oldest()) },
		"lag":         func(_ *request, p *queue.Position) any { return orAbsent(t.Caller.Host.StreamLag(t.Stream, p.Next())) },
		"protocol": func(_ *request, p *queue.Position) any {
			if p.IsTag {
				return ofConsumerTag
			}
			return ofStreamClient
		},
	}, func(p *queue.Position) string { return p.Name }}, nil
}

func setOffset(r *request) (any, error) {
	t, err := r.trackingOf()
	if err != nil {
		return nil, err
	}
	if err := r.mayUse(access.Read, access.Queue(t.Stream.Name)); err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	b.need("name", "offset")
	name, offset, protocol := b.text("name"), b.number("offset", 0), b.text("protocol")
	if offset < 0 {
		b.wrong("offset", "0 or more")
	}
	if err := cmp.Or(b.fault, checkOffsetProtocol(protocol)); err != nil {
		return nil, err
	}
	logged := t.Stream.AsStream().State()
	_, isTag := logged.Places[name]
	if _, isStored := logged.Stored[name]; protocol != "" {
		isTag = protocol == ofConsumerTag
	} else if isTag && isStored {
		return nil, badRequest("this name has an offset in both protocols; specify the protocol")
	}
	return done{}, t.SetOffset(queue.Position{Name: name, IsTag: isTag, Offset: uint64(offset)})
}

func deleteOffsets(r *request) (any, error) {
	t, err := r.trackingOf()
	query := r.URL.Query()
	protocol := query.Get("protocol")
	if err := cmp.Or(err, checkOffsetProtocol(protocol)); err != nil {
		return nil, err
	}
	if query.Has("name") == query.Has("prefix") {
		return nil, badRequest("specify either name or prefix")
	}
	result, err := t.DeleteOffsets(topology.OffsetSelection{
		Name: query.Get("name") + query.Get("prefix"), IsPrefix: query.Has("prefix"), Expired: isTrue(query, "expired"),
		Tags: protocol != ofStreamClient, Stored: protocol != ofConsumerTag,
	}, isTrue(query, "dry_run"))
	return api.TrackingDeletion(result), err
}

func forgetPublishers(r *request) (any, error) {
	t, err := r.trackingOf()
	if err != nil {
		return nil, err
	}
	query := r.URL.Query()
	keep, err := strconv.Atoi(query.Get("keep"))
	if err != nil || keep < 0 {
		return nil, badRequest("keep must be a number of publishers, 0 or more")
	}
	n, err := t.ForgetPublishers(keep, isTrue(query, "dry_run"))
	return api.TrackingDeletion{Deleted: n}, err
}
