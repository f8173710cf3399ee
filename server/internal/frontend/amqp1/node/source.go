package node

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/filter"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The distribution modes.
const (
	modeMove wire.Symbol = "move"
	modeCopy wire.Symbol = "copy"
)

// Source is what a consumer's link takes its messages from.
type Source struct {
	Terminus  *wire.Source // as it is in force, without the outcomes
	Queue     string       // empty if there is nothing to consume, as in the lookup of a subscription
	Arguments amqp.Table   // of the consumer

	Exclusive, Browse bool
	Stream, Quorum    bool
	Replies           bool // direct reply-to: the caller starts it, and sets the address

	client    *Client
	temporary temporary
	watch     *watch       // nil unless it subscribes to a temporary topic
	joined    *queue.Queue // of its subscription
	found     *queue.Queue // of the subscription that it has looked up
	durable   bool         // the subscription outlasts its links
}

// OpenSource resolves the source of a consumer's link, and creates what that implies. If the consumer cannot be started, the caller must
// close the source. gone is as in [Client.OpenTarget]; the deletion of a queue is reported by the broker instead.
func (c *Client) OpenSource(a *wire.Attach, gone func(*wire.Error)) (*Source, error) {
	s := &Source{client: c}
	if err := s.open(a, gone); err != nil {
		_ = s.Close(false) // only an unsubscribe can fail
		return nil, err
	}
	if !s.Replies {
		s.Terminus.Capabilities = append(s.Terminus.Capabilities, capSelector)
	}
	return s, nil
}

func (s *Source) open(a *wire.Attach, gone func(*wire.Error)) (err error) {
	if a.Source == nil {
		return s.lookUpSubscription(a)
	}
	c, asked := s.client, &a.Source.Terminus
	if mode := a.Source.DistributionMode; mode != "" && mode != modeMove && mode != modeCopy {
		return wire.Errorf(wire.InvalidField, "unknown distribution mode '%s'; use move or copy", excerpt(string(mode)))
	}
	s.Terminus = &wire.Source{Terminus: *asked}
	s.Terminus.Capabilities, s.Terminus.DynamicNodeProperties = among(asked, kindCapabilities...), nil
	var from address
	switch {
	case asked.Dynamic:
		err = s.openDynamic(a)
		from = s.temporary.address()
	case asked.Address == "": // A1-ADDR-04
		err = wire.Errorf(wire.InvalidField, "a source needs an address, such as /queues/:queue, unless it is dynamic")
	default:
		from, err = c.parse(asked)
	}
	switch {
	case err != nil || s.Replies:
		return err
	case from.queue != "":
		return s.openQueue(a.Source, &from)
	case from.exchange == "": // A1-V1-06
		return wire.Errorf(wire.InvalidField, "bad address '%s': a source must name a queue or an exchange", excerpt(asked.Address))
	}
	return s.subscribe(a, &from, gone)
}

func (s *Source) openDynamic(a *wire.Attach) (err error) {
	asked := &a.Source.Terminus
	switch err := checkDynamic(asked); {
	case err != nil:
		return err
	case has(asked, capVolatileQueue): // A1-DYN-04
		if a.SenderSettleMode != wire.Settled {
			return wire.Errorf(wire.NotImplemented, "direct replies cannot be acknowledged; attach with snd-settle-mode settled")
		}
		s.Replies = true
		s.Terminus.Terminus = dynamicTerminus(modeMove, capVolatileQueue)
		s.Terminus.DistributionMode = modeMove
		return nil
	case len(asked.Capabilities) > 0 && !has(asked, kindCapabilities...) && !slices.Contains(asked.Capabilities, capSelector): // A1-ERR-06
		return wire.Errorf(wire.NotImplemented, "a dynamic source must have no capability, or one of %s, %s and %s", capTemporaryQueue, capTemporaryTopic, capVolatileQueue)
	}
	s.temporary, s.Terminus.Terminus, err = s.client.createTemporary(asked, a.Name)
	return err
}

// openQueue prepares the consumer of a queue. The broker refuses another connection's exclusive queue when it starts (A1-LINK-17).
func (s *Source) openQueue(asked *wire.Source, from *address) error {
	c := s.client
	if err := c.conn.MayUse(access.Read, access.Queue(from.queue)); err != nil {
		return err
	}
	q, kind := c.vhost.QueueNamed(from.queue), filter.Queue
	if q != nil && q.Stream {
		kind = filter.Stream
	}
	filters, err := filter.Parse(asked.Filter, kind, c.origin)
	if err == nil && q == nil { // a bad filter creates no queue
		q, err = c.findOrCreate(from)
	}
	if err != nil {
		return err
	}
	s.Queue, s.Stream, s.Quorum, s.Arguments = q.Name, q.Stream, q.Quorum, filters.Consumer
	s.Browse = asked.DistributionMode == modeCopy && !q.Stream // A1-BRW-04
	s.Terminus.Filter, s.Terminus.DistributionMode = filters.InForce, modeMove
	if s.Browse || s.Stream {
		s.Terminus.DistributionMode = modeCopy
	}
	return nil
}

// Close ends what lasts only as long as the link. Its consumer must have been cancelled. closed is true if the client has detached with
// closed = true, which also deletes a durable subscription. An error belongs in the answer to that detach. A second call does nothing.
func (s *Source) Close(closed bool) error {
	if s.watch != nil {
		s.client.registry.unwatchTopic(s.watch)
		s.watch = nil
	}
	err := s.leaveSubscription(closed)
	s.client.deleteTemporary(&s.temporary)
	return err
}
