package transfer

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

// A queue without ready messages may still have others. And a broker other than Millrace confirms a message that its length limit drops.
// So a move looks at both brokers once more before it claims success.

// reportLeftovers names the messages that are still at the source.
func (m *move) reportLeftovers(ctx context.Context, b vhostMove) error {
	conn, err := client.Dial(ctx, b.from, client.Config{Product: product, Name: product + " move"})
	if err != nil {
		return err
	}
	defer conn.Close()
	var arguments amqp.Table
	if conn.Transfers() {
		arguments = amqp.Table{amqp.TransferUnackedArgument: true, amqp.TransferEndArgument: m.follow}
	} else {
		for _, exchange := range m.delayed[b.from.VHost] {
			command.Undone(m.command, "%s: the exchange %s may hold delayed messages; move again when the last is due, and remove it from the file",
				b.from, display.Name(exchange))
		}
	}
	for _, queue := range b.queues {
		conn.SetTimeout(client.CallTimeout)
		q, left, err := ask(conn, queue, arguments)
		switch {
		case client.ClosedWith(err, amqp.NotFound):
		case err != nil:
			return fmt.Errorf("%s: queue %q: %w", b.from, queue, err)
		case left != "":
			command.Undone(m.command, "%s: %s", b.from, left)
		case q.MessageCount > 0 && m.follow: // any other move ends only when its queues are empty
			command.Undone(m.command, "%s: queue %s still has %s; move again", b.from, display.Name(queue), units.Count(q.MessageCount, "message"))
		case q.ConsumerCount > 0 && !conn.Transfers():
			command.Undone(m.command, "%s: queue %s has %s, which may hold unacked messages; stop them, and move again",
				b.from, display.Name(queue), units.Count(q.ConsumerCount, "consumer"))
		}
	}
	if m.definitions == "" || !conn.Transfers() {
		return nil
	}
	var known []any
	for _, queue := range slices.Concat(b.queues, m.leftOut[b.from.VHost]) {
		known = append(known, queue)
	}
	conn.SetTimeout(client.CallTimeout)
	_, left, err := ask(conn, "", amqp.Table{amqp.TransferKnownArgument: known})
	if left != "" {
		command.Undone(m.command, "%s: %s", b.from, left)
	}
	return err
}

// reportReserved names the queues that cannot be moved because of their names, unless they are empty or gone.
func (m *move) reportReserved(ctx context.Context, vhost string) error {
	from, _ := client.ParseURL(m.fromURL, m.trust) // the move has checked it
	from.VHost = vhost
	conn, err := client.Dial(ctx, from, client.Config{Product: product, Name: product + " move"})
	if err != nil {
		return err
	}
	defer conn.Close()
	var arguments amqp.Table
	if conn.Transfers() {
		arguments = amqp.Table{amqp.TransferUnackedArgument: true}
	}
	for _, queue := range m.reserved[vhost] {
		conn.SetTimeout(client.CallTimeout)
		q, left, err := ask(conn, queue, arguments)
		empty := err == nil && left == "" && q.MessageCount == 0 && (q.ConsumerCount == 0 || conn.Transfers()) // a consumer may hold unacked messages
		if !empty && !client.ClosedWith(err, amqp.NotFound) {
			command.Undone(m.command, "queue %s in vhost %s is not moved: its name is reserved by the source broker, so it cannot be declared", queue, vhost)
		}
	}
	return nil
}

// countAtTarget returns the lengths of the target's queues that have no consumer, unless the target is Millrace, which refuses a message
// that would overflow a queue.
func (m *mover) countAtTarget(ctx context.Context) (lengths map[string]int64, err error) {
	to, err := client.DialWith(ctx, m.to, client.Config{Product: product, Name: product + " move"}, m.destination.connect)
	if err != nil {
		return nil, err
	}
	defer to.Close()
	if to.Transfers() {
		return nil, nil
	}
	lengths = make(map[string]int64)
	for _, queue := range m.queues {
		to.SetTimeout(client.CallTimeout)
		if q, _, err := ask(to, queue, nil); err == nil && q.ConsumerCount == 0 { // the move reports errors
			lengths[queue] = int64(q.MessageCount)
		}
	}
	return lengths, nil
}

// reportDrops names the target's queues that have grown by less than they were sent.
func (m *mover) reportDrops(ctx context.Context) error {
	if len(m.lengthsBefore) == 0 {
		return nil
	}
	after, err := m.countAtTarget(ctx)
	for _, queue := range m.queues {
		before, idle := m.lengthsBefore[queue]
		if length, stillIdle := after[queue]; idle && stillIdle && length < before+m.confirmed[queue] {
			command.Undone(m.command, "%s: queue %s lacks %s; if no consumer took them, check its length limit and TTL. "+
				"'millrace replay' has them if the source is Millrace",
				m.to, display.Name(queue), units.Count(before+m.confirmed[queue]-length, "message"))
		}
	}
	return err
}
