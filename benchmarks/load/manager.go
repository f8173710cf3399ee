package load

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
)

// manager looks after the places in which a run's messages wait: queues, a super stream's partitions, or MQTT sessions.
type manager interface {
	// reach logs in and out. Its error is [*Unreachable], or that of the context.
	reach(ctx context.Context, a client.Address, patience time.Duration) error
	// declare replaces them with empty ones.
	declare(ctx context.Context, a client.Address) error
	// count returns the number of messages in each.
	count(ctx context.Context, a client.Address) ([]uint64, error)
	// remove deletes those that exist.
	remove(ctx context.Context, a client.Address) error
}

// locate sets the run's nodes and its manager.
func (m *Measurement) locate() {
	m.nodes = append([]client.Address{m.Address}, m.Others...)
	m.manager = queueManager{m}
	w := &m.Workload
	if w.Stream {
		m.nodes, m.streamNodes = pairStreamHosts(m.nodes, m.StreamHost)
	}
	switch {
	case w.Existing != nil:
		m.manager = existingManager{queueManager{m}}
	case w.superStream:
		m.nodes, m.manager = m.streamNodes, superStream{w}
	case w.mqtt:
		m.sessions = newSessions(w)
		m.manager = m.sessions
	}
}

// queueManager manages queues and plain streams over AMQP 0-9-1.
type queueManager struct{ run *Measurement }

func (queueManager) reach(ctx context.Context, a client.Address, patience time.Duration) error {
	_, err := Reach(ctx, a, patience)
	return err
}

func (q queueManager) declare(ctx context.Context, a client.Address) error {
	return declare(ctx, a, &q.run.Workload)
}

func (q queueManager) count(ctx context.Context, a client.Address) ([]uint64, error) {
	return countReady(ctx, a, &q.run.Workload)
}

func (q queueManager) remove(ctx context.Context, a client.Address) error {
	c, err := reach(ctx, a, q.run.Patience)
	if err != nil {
		return err
	}
	defer c.HangUp()
	return closeAfter(c, remove(c, &q.run.Workload))
}

// reachBy implements [manager.reach] with a function that logs in and out.
func reachBy(parent context.Context, a client.Address, patience time.Duration, protocol string, visit func(context.Context) error) error {
	patience = reachTime(patience)
	ctx, cancel := context.WithTimeout(parent, patience)
	defer cancel()
	switch err := visit(ctx); {
	case err == nil:
		return nil
	case parent.Err() != nil:
		return context.Cause(parent)
	case ctx.Err() != nil:
		return &Unreachable{fmt.Errorf("connect to %s: no %s response within %v", a.Host, protocol, patience)}
	default:
		return &Unreachable{err}
	}
}

// keepAlive calls beat twice in each heartbeat interval, until it fails because its connection is closed.
func keepAlive(beat func() error) {
	time.AfterFunc(heartbeat/2, func() {
		if beat() == nil {
			keepAlive(beat)
		}
	})
}
