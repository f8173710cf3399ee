package admin

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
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

func setOffset(r *request) (any, error) { return done{}, moveOffset(r, new(plan.Plan)) }

func moveOffset(r *request, p *plan.Plan) error {
	t, err := r.trackingOf()
	if err != nil {
		return err
	}
	if err := r.mayUse(access.Read, access.Queue(t.Stream.Name)); err != nil {
		return err
	}
	b, err := r.body()
	if err != nil {
		return err
	}
	b.need("name", "offset")
	name, offset, protocol := b.text("name"), b.number("offset", 0), b.text("protocol")
	if offset < 0 {
		b.wrong("offset", "0 or more")
	}
	if err := cmp.Or(b.fault, checkOffsetProtocol(protocol)); err != nil {
		return err
	}
	logged := t.Stream.AsStream().State()
	_, isTag := logged.Places[name]
	if _, isStored := logged.Stored[name]; protocol != "" {
		isTag = protocol == ofConsumerTag
	} else if isTag && isStored {
		return badRequest("this name has an offset in both protocols; specify the protocol")
	}
	before, existed := logged.Stored[name]
	if isTag {
		before, existed = logged.Places[name]
	}
	if err := t.SetOffset(queue.Position{Name: name, IsTag: isTag, Offset: uint64(offset)}, p.DryRun); err != nil {
		return err
	}
	p.Title = fmt.Sprintf("Set an offset of stream %q", t.Stream.Name)
	s := offsetStep(&t, queue.Position{Name: name, IsTag: isTag})
	s.Kind, s.Verb, s.Detail = api.Sets, "set", fmt.Sprint("to ", offset)
	if existed {
		s.Kind, s.Detail = api.Loses, fmt.Sprintf("from %d to %d", before, offset)
		p.LimitUndo(api.NoUndo, offsetsUndo)
	}
	p.Add(s)
	return nil
}

const offsetsUndo = "There is no undo, but an offset can be set again."

func offsetStep(t *topology.Tracking, at queue.Position) api.Step {
	return api.Step{
		Kind: api.Loses, Subject: fmt.Sprintf("the offset of %q", at.Name), Verb: "deleted", Detail: fmt.Sprint("at ", at.Offset),
		VHost: t.Caller.Host.Name, Object: at.Name, ID: fmt.Sprint(t.Stream.ID, at.IsTag),
	}
}

func removeOffsets(r *request, p *plan.Plan) error {
	t, err := r.trackingOf()
	query := r.URL.Query()
	protocol := query.Get("protocol")
	if err := cmp.Or(err, checkOffsetProtocol(protocol)); err != nil {
		return err
	}
	if query.Has("name") == query.Has("prefix") {
		return badRequest("specify either name or prefix")
	}
	result, err := t.DeleteOffsets(topology.OffsetSelection{
		Name: query.Get("name") + query.Get("prefix"), IsPrefix: query.Has("prefix"), Expired: isTrue(query, "expired"),
		Tags: protocol != ofStreamClient, Stored: protocol != ofConsumerTag,
	}, p.DryRun)
	if err != nil {
		return err
	}
	p.Title = fmt.Sprintf("Delete offsets of stream %q", t.Stream.Name)
	if prefix := query.Get("prefix"); prefix != "" {
		p.Filters = append(p.Filters, fmt.Sprintf("names that start with %q", prefix))
	}
	if isTrue(query, "expired") {
		p.Filters = append(p.Filters, "expired offsets")
	}
	if protocol != "" {
		p.Filters = append(p.Filters, "the protocol "+protocol)
	}
	for _, at := range result.Deleted {
		p.Add(offsetStep(&t, at))
		p.LimitUndo(api.NoUndo, offsetsUndo)
	}
	if result.InUse > 0 {
		p.Add(api.Step{Kind: api.Skips, Subject: units.Count(result.InUse, "offset"), Verb: "skipped", Detail: "as still in use; stop the consumers first"})
		p.Incomplete = !p.DryRun
	}
	if result.Skipped > 0 {
		p.Notef("Skipped %s that the dry run did not show. Repeat the command to delete all matches.", units.Count(result.Skipped, "offset"))
	}
	return p.SetAnswer(api.TrackingDeletion{Deleted: len(result.Deleted), InUse: result.InUse, Skipped: result.Skipped})
}

func removePublishers(r *request, p *plan.Plan) error {
	t, err := r.trackingOf()
	if err != nil {
		return err
	}
	query := r.URL.Query()
	keep, err := strconv.Atoi(query.Get("keep"))
	if err != nil || keep < 0 {
		return badRequest("keep must be a number of publishers, 0 or more")
	}
	n, err := t.ForgetPublishers(keep, p.DryRun)
	if err != nil {
		return err
	}
	p.Title = fmt.Sprintf("Forget the named publishers of stream %q", t.Stream.Name)
	p.Filters = []string{fmt.Sprintf("those before the latest %d", keep)}
	p.Add(api.Step{Kind: api.Loses, Subject: units.Count(n, "publisher"), Verb: "forgotten", Object: t.Stream.Name, ID: fmt.Sprint(t.Stream.ID, " ", n)})
	if n > 0 {
		p.LimitUndo(api.NoUndo, "There is no undo: if such a publisher sends a message again, the stream stores it twice.")
	}
	return p.SetAnswer(api.TrackingDeletion{Deleted: n})
}
