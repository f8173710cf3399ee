package amqp1

import (
	"cmp"
	"maps"
	"math"
	"slices"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Links implements [broker.LinkLister].
func (c *conn) Links() []broker.SessionLinks {
	c.mu.Lock()
	sessions := slices.Collect(maps.Values(c.mu.sessions))
	c.mu.Unlock()
	slices.SortFunc(sessions, func(a, b *session) int { return cmp.Compare(a.channel, b.channel) })
	views := make([]broker.SessionLinks, 0, len(sessions))
	for _, s := range sessions {
		if s.Session != nil {
			views = append(views, s.view())
		}
	}
	return views
}

func (s *session) view() broker.SessionLinks {
	granted, next := s.granted.Load(), s.nextIncomingID.Load()
	v := broker.SessionLinks{
		Channel: s.channel, HandleMax: s.handleMax, Unsettled: s.CountUnsettled(),
		NextIncomingID: next, IncomingWindow: uint32(granted) - min(next-uint32(granted>>32), uint32(granted)),
		NextOutgoingID:       uint32(s.sending.transfers.Load()),
		RemoteIncomingWindow: uint32(min(s.sending.room(), math.MaxUint32)), RemoteOutgoingWindow: s.remoteOutgoing.Load(),
	}
	s.conn.mu.Lock()
	links := slices.Collect(maps.Values(s.links))
	s.conn.mu.Unlock()
	slices.SortFunc(links, func(a, b *link) int { return cmp.Compare(a.handle, b.handle) })
	for _, l := range links {
		switch {
		case l.stopped.Load():
		case l.publisher != nil:
			v.Incoming = append(v.Incoming, l.view())
		default:
			v.Outgoing = append(v.Outgoing, l.view())
		}
	}
	return v
}

var settleModes = [...]string{wire.Unsettled: "unsettled", wire.Settled: "settled", wire.Mixed: "mixed"}

func (l *link) view() broker.Link {
	v := broker.Link{
		Handle: l.handle, Name: l.name, Address: l.address, SenderSettleMode: settleModes[l.settleMode], MaxMessageSize: l.maxMessageSize,
		DeliveryCount: l.count.Load(), Credit: l.credit(),
	}
	if l.publisher != nil {
		v.Unconfirmed = int(l.publisher.unconfirmed.Load())
	} else if source := l.consumer.source; source != nil {
		v.Queue = source.Queue
		if tag := queue.Tag(l.consumer.timedOut.Load()); tag != 0 {
			v.TimedOut = len(l.session.Pending(nil, tag, tag, 1)) > 0
		}
		for _, e := range source.Terminus.Filter {
			filter := broker.Filter{Value: e.Value}
			filter.Name, _ = wire.Text(e.Key)
			if d, ok := e.Value.(wire.Described); ok {
				filter.Descriptor, filter.Value = d.Descriptor, d.Value
			}
			v.Filters = append(v.Filters, filter)
		}
	}
	return v
}
