package federation

import (
	"cmp"
	"context"
	"fmt"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message/trail"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// exchangePump moves messages from a link's queue at the upstream to the local exchange. It is immutable.
type exchangePump struct {
	link
	attempt     *bridge.Attempt
	uri         spec.URI // the alternative that has the queue
	queue       string
	here, there place
}

func (p exchangePump) run(ctx context.Context) error {
	options := p.attempt.Options(p.upstream.AckMode, p.upstream.Prefetch)
	options.Rewrite = p.rewriter()
	source, destination := p.attempt.ExactlyOnce(p.openSource, p.destination(p.attempt), &options)
	return forward.Run(ctx, source, destination, options)
}

func (p exchangePump) openSource(ctx context.Context) (forward.Source, error) {
	conn, err := p.attempt.DialOne(ctx, bridge.Source, p.uri)
	if err != nil {
		return nil, err
	}
	consumer, err := forward.Consume(conn, forward.ConsumerConfig{
		Queue: p.queue, Tag: cmp.Or(p.upstream.ConsumerTag, "federation-link"), Prefetch: p.attempt.Meter().Prefetch(p.upstream.Prefetch),
		NoAck: p.upstream.AckMode == spec.NoAck, Transfer: true, Backlog: p.attempt.SetBacklog,
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", bridge.Source, err)
	}
	return consumer, nil
}

// rewriter returns the hook that addresses a message to the local exchange, and notes where it came from.
func (p exchangePump) rewriter() func(*forward.Message) error {
	exchange := []byte(p.Local)
	entries := make(map[bool]amqp.RawTable)
	for _, redelivered := range []bool{false, true} {
		entries[redelivered] = p.there.entry(amqp.Table{ // RabbitMQ gives the local exchange's name too
			"uri": p.uri.String(), "exchange": p.Local, "redelivered": redelivered,
		}).Raw()
	}
	return func(m *forward.Message) error {
		header, err := amqp.ParseHeader(m.Header)
		if err != nil {
			return fmt.Errorf("a message's properties: %w", err)
		}
		// The upstream checks this too, unless it lacks the exchange type x-federation-upstream.
		headers, _ := header.Headers()
		if hops, visited := trail.CheckOwn(headers, p.here.cluster, p.here.identity, p.here.vhost); hops >= p.upstream.MaxHops || visited {
			m.Dropped = true
			return nil
		}
		if header.Has(amqp.PropertyUserID) && !p.upstream.TrustUserID {
			if err := m.RemoveProperty(amqp.PropertyUserID); err != nil {
				return err
			}
		}
		m.SetKeys(exchange, m.Keys.RoutingKey())
		m.Ticket = amqp.TicketFederated
		m.TreatAsCopy()
		return m.PrependTable(trail.Header, entries[m.Redelivered])
	}
}
