package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/republish"
)

// check refuses a move that cannot work. Unless forced, it also refuses one that may fail, if a failure counts as a delivery at the old
// broker.
func (m *mover) check(ctx context.Context, config client.Config) error {
	if same, err := m.sameVHost(ctx, config); err != nil {
		return err
	} else if same {
		return fmt.Errorf("%s and %s are the same virtual host of the same broker; use 'millrace queue move' instead", m.from, m.to)
	}
	there, err := m.findQueues()
	if err != nil || m.conn.Transfers() || m.force {
		return err
	}
	for _, q := range there {
		if err := m.mayRead(q.Queue); err != nil {
			return fmt.Errorf("%s: queue %q: %w", m.from, q.Queue, err)
		}
		if q.MessageCount == 0 && !m.follow {
			continue
		}
		if err := m.sender.Check(q.Queue, max(q.MessageCount, 1)); err != nil {
			return fmt.Errorf("%s: %w; nothing was taken from %s, where a failed move counts towards the delivery limit of quorum queues; "+
				"use --force to move anyway", m.to, err, m.from)
		}
	}
	return nil
}

// wouldDrop asks Millrace why a queue would not keep messages, and returns "" if it would. docs/spec/transfer.md has the fields of the
// question.
func wouldDrop(conn *client.Conn, queue string, question amqp.Table) (reason string, err error) {
	_, reason, err = ask(conn, queue, amqp.Table{amqp.TransferArgument: question})
	return reason, err
}

// ask declares a queue passively. It returns the queue, or the reason for which Millrace has refused the arguments, or an error.
func ask(conn *client.Conn, queue string, arguments amqp.Table) (q *amqp.QueueDeclareOk, reason string, err error) {
	answer, err := conn.Ask(&amqp.QueueDeclare{Queue: queue, Passive: true, Arguments: arguments}, amqp.QueueDeclareOkID)
	const refused = "PRECONDITION_FAILED - "
	if closed, ok := errors.AsType[*client.Closed](err); ok && strings.HasPrefix(closed.Text, refused+"queue ") { // not for an earlier publish
		return nil, closed.Text[len(refused):], nil
	}
	q, _ = answer.(*amqp.QueueDeclareOk)
	return q, "", err
}

// findQueues returns the queues that both brokers have, and leaves out those of a definitions file that have vanished. It fails if the new
// broker lacks any other.
func (m *mover) findQueues() ([]*amqp.QueueDeclareOk, error) {
	there, _, err := m.remaining(false)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", m.from, err)
	}
	ready, vanished := map[string]uint32{}, map[string]bool{}
	for _, q := range there {
		ready[q.Queue] = q.MessageCount
	}
	for _, queue := range m.queues {
		temporary, inFile := m.temporary[queue]
		_, atSource := ready[queue]
		err := m.sender.Require(queue)
		switch missing := errors.Is(err, republish.ErrNoQueue); {
		case !atSource && (temporary || inFile && missing):
			vanished[queue] = true
		case temporary && missing:
			vanished[queue] = true
			report := display.Warn
			if ready[queue] > 0 {
				report = command.Undone
			}
			report(m.command, "temporary queue %s is not moved: %s does not have it; %s left at the source",
				queue, m.to, units.Count(ready[queue], "message"))
		case err != nil:
			return nil, err
		}
	}
	m.queues = slices.DeleteFunc(m.queues, func(queue string) bool { return vanished[queue] })
	return slices.DeleteFunc(there, func(q *amqp.QueueDeclareOk) bool { return vanished[q.Queue] }), nil
}

// mayRead refuses a queue of the old broker from which the user may not consume. RabbitMQ checks the permission before the arguments, so
// a subscription with an invalid one finds that out and gets no message.
func (m *mover) mayRead(queue string) error {
	if m.queries.Server()["product"] != "RabbitMQ" {
		return nil
	}
	m.queries.SetTimeout(client.CallTimeout)
	_, err := m.queries.Ask(&amqp.BasicConsume{Queue: queue, Arguments: amqp.Table{"x-priority": "none"}}, amqp.BasicConsumeOkID)
	if client.ClosedWith(err, amqp.PreconditionFailed) || client.ClosedWith(err, amqp.NotFound) {
		return nil
	}
	return err
}

// sameVHost reports whether messages would go round for ever. A broker has many addresses, so it looks for a queue at one end that it
// has declared at the other. A user who may not declare one has only the addresses compared.
func (m *mover) sameVHost(ctx context.Context, config client.Config) (bool, error) {
	if m.from.VHost != m.to.VHost || m.from.Host == m.to.Host {
		return m.from.VHost == m.to.VHost, nil
	}
	to, err := client.DialWith(ctx, m.to, config, m.destination.connect)
	if err != nil {
		return false, err
	}
	defer to.Close()
	if to.Identity() != m.queries.Identity() {
		return false, nil
	}
	to.SetTimeout(client.CallTimeout)
	answer, err := to.Ask(&amqp.QueueDeclare{Exclusive: true}, amqp.QueueDeclareOkID)
	if err != nil {
		return false, nil
	}
	m.queries.SetTimeout(client.CallTimeout)
	_, err = m.queries.Ask(&amqp.QueueDeclare{Queue: answer.(*amqp.QueueDeclareOk).Queue, Passive: true}, amqp.QueueDeclareOkID)
	return client.ClosedWith(err, amqp.ResourceLocked), nil
}
