package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	// retryPause is the time between two attempts to connect, and so the precision of an outage's length.
	retryPause = 25 * time.Millisecond
	// attemptTime is how long a node may take to answer before the next one is tried.
	attemptTime = refusalTime
)

// permanent marks an error that a new connection would not cure.
type permanent struct{ error }

func (p permanent) Unwrap() error { return p.error }

// curable reports whether a new connection may cure an error.
func curable(err error) bool {
	if _, ok := errors.AsType[permanent](err); ok || queueIsGone(err) || refusedForGood(err) {
		return false
	}
	if closed, ok := errors.AsType[*client.Closed](err); ok {
		switch closed.Code {
		case amqp.ContentTooLarge, amqp.AccessRefused, amqp.PreconditionFailed, amqp.CommandInvalid, amqp.NotImplemented:
			return false
		}
	}
	return true
}

// queueIsGone reports whether the broker has replied that a queue does not exist. RabbitMQ also answers 404 while a queue's node is
// down, and only the reply's text differs.
func queueIsGone(err error) bool {
	reply, ok := errors.AsType[*client.Closed](err)
	return ok && client.ClosedWith(reply, amqp.NotFound) && strings.Contains(reply.Text, "no queue")
}

// retry calls attempt until it succeeds, its error is not curable, or patience has passed since its first failure.
func retry(ctx context.Context, patience time.Duration, attempt func(try int) error) error {
	err := attempt(0)
	for try, start := 1, time.Now(); err != nil && curable(err) && time.Since(start) < patience; try++ {
		if !chans.Sleep(ctx, retryPause) {
			return context.Cause(ctx)
		}
		err = attempt(try)
	}
	return err
}

// persist runs a step outside the phases. With Reconnect it repeats a step that fails, and records the outage.
func (m *Measurement) persist(ctx context.Context, step func() error) error {
	if !m.Workload.Reconnect || m.gaveUp {
		return step()
	}
	began := m.clock.now()
	last, first := began, error(nil)
	err := retry(ctx, m.Patience, func(int) error {
		last = m.clock.now()
		err := step()
		first = cmp.Or(first, err)
		return err
	})
	if first != nil && curable(first) && ctx.Err() == nil {
		m.outages.add(Outage{At: began, Length: m.clock.now() - began, Cause: explain(first).Error(), Ongoing: true})
	}
	m.gaveUp = err != nil && curable(err)
	if !m.gaveUp {
		m.outages.end(last)
	}
	return err
}

// manage declares, counts or deletes queues at a node that answers. With Reconnect, do may be called several times.
func (m *Measurement) manage(ctx context.Context, do func(client.Address) error) error {
	return m.persist(ctx, func() error {
		if len(m.nodes) > 1 || m.Workload.Reconnect || m.gaveUp {
			if err := m.findNode(ctx, attemptTime); err != nil {
				return err
			}
		}
		return do(m.nodes[m.node])
	})
}

// findNode makes m.node a node that answers.
func (m *Measurement) findNode(ctx context.Context, patience time.Duration) error {
	var faults []error
	for range m.nodes {
		err := m.manager.reach(ctx, m.nodes[m.node], patience)
		if err == nil || ctx.Err() != nil {
			return err
		}
		faults = append(faults, err)
		m.node = (m.node + 1) % len(m.nodes)
	}
	return errors.Join(faults...)
}

// dialFirst opens link number index of count. The links are spread over the nodes that answer.
func (m *Measurement) dialFirst(ctx context.Context, index, count int) (l *link, err error) {
	for try := range m.nodes {
		node, limit := (index+try)%len(m.nodes), attemptTime
		if node == m.node { // it is known to answer, but may be slow to let many clients in
			limit = client.CallTimeout
		}
		l, err = within(ctx, limit, func(ctx context.Context) (*link, error) { return m.dialLink(ctx, node, index, count) })
		if err == nil {
			l.node = node
			break
		}
	}
	return l, err
}

// within gives open a context that ends if it takes too long. Otherwise the context lasts, since the link's socket depends on it.
func within(ctx context.Context, limit time.Duration, open func(context.Context) (*link, error)) (*link, error) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(limit, cancel)
	l, err := open(ctx)
	if !timer.Stop() {
		err = fmt.Errorf("the broker did not answer within %v", limit)
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return l, nil
}

// dialLink opens the connection of one of count links, at a node.
func (m *Measurement) dialLink(ctx context.Context, node, index, count int) (*link, error) {
	a, w := m.nodes[node], &m.Workload
	switch {
	case w.Stream:
		// The consumers' links come first, and are a multiple of the queues.
		conn, err := m.streamDialer(count).dialFor(ctx, m.streamNodes[node], w.queueName(index%w.Queues))
		if err != nil {
			return nil, err
		}
		return newLinkStream(conn), nil
	case w.mqtt:
		return m.sessions.dialLink(ctx, a, index, count)
	case w.AMQP1:
		return dialLink1(ctx, a, count)
	case w.AMQP010:
		return dialLink010(ctx, a, count)
	}
	config := client.Config{Product: Product, ReadSize: readSizeOf(count)}
	if w.Reconnect {
		config.Heartbeat = heartbeat
	}
	conn, err := client.Dial(ctx, a, config)
	if err != nil {
		return nil, err
	}
	return newLink091(conn), nil
}
