package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/republish"
)

// mover moves the messages of queues to queues of the same names at another broker. It runs the engine of bridges, which acks only what
// is confirmed: whenever it is stopped, each message is at one broker or the other, a few perhaps at both. Unlike a bridge, it gives up at
// the first failure, unless that concerns only one message (see refusals) or, if it follows, one full queue.
//
// Millrace takes back unacked messages as they were. A broker without its transfer extension counts a delivery, so a mover takes
// nothing from it that is not likely to move: see check.
type mover struct {
	vhostMove
	command     *cobra.Command // takes warnings
	destination *destination
	follow      bool // goes on when all queues are empty
	force       bool // does not check the destination

	config   republish.Config // of sender
	refusals refusals
	sender   *republish.Sender
	conn     *client.Conn // receives the messages
	queries  *client.Conn // asks the same broker for the queues' lengths
	moved    int64

	lengthsBefore map[string]int64 // see countAtTarget
	confirmed     map[string]int64 // by queue

	// full has the queues for which the target has nacked a message. Their messages are held, so their consumers stop at the prefetch limit.
	// The sending goroutine owns it.
	full    map[string]bool
	notFull *atomic.Int64 // counts the other queues, those of all movers
}

// batchSize is how many messages are sent before their confirms are awaited. The prefetch is twice that, so the next batch arrives
// meanwhile.
const batchSize = 500

// open connects to both brokers and checks them. It takes no message. close must follow, after an error too.
func (m *mover) open(ctx context.Context, to republish.Config) (err error) {
	m.config, m.refusals.held, m.refusals.staying = to, nil, 0
	if m.sender, err = republish.Open(ctx, to); err != nil {
		return m.destination.explain(err)
	}
	config := client.Config{Product: product, Name: product + " move"}
	if m.queries, err = client.Dial(ctx, m.from, config); err != nil {
		return err
	}
	if m.conn, err = client.Dial(ctx, m.from, config); err != nil {
		return err
	}
	m.conn.AcceptFrames(client.MaxReceivedHeader)
	return m.check(ctx, config)
}

// close ends all connections, and returns the move's error if it has one.
func (m *mover) close(ctx context.Context, err error) error {
	for _, conn := range []*client.Conn{m.conn, m.queries} {
		if conn != nil {
			err = cmp.Or(err, conn.Close()) // the broker has then handled all acks; what has come since goes back to its queue
		}
	}
	if m.sender != nil {
		_, finished := m.sender.Finish(ctx)
		err = cmp.Or(err, finished)
	}
	m.conn, m.queries, m.sender = nil, nil, nil
	return err
}

// runWhileQueuesVanish is run, but starts again after a failure if one of its temporary queues has been deleted.
func (m *mover) runWhileQueuesVanish(ctx, work context.Context, to republish.Config) error {
	to.Declare = false
	for {
		before, err := len(m.queues), m.run(ctx, work)
		if err == nil || ctx.Err() != nil || before == 0 || !m.temporary[m.queues[0]] {
			return err
		}
		if err = m.close(work, err); m.open(work, to) != nil || len(m.queues) == before {
			return err
		}
	}
}

// run returns when all queues are empty or, if it follows them, when ctx ends. A batch in progress continues until work ends.
func (m *mover) run(ctx, work context.Context) error {
	source := &moveSource{mover: m, ctx: ctx, in: incoming{conn: m.conn}}
	destination := &moveDestination{mover: m, ctx: work}
	var meter forward.Meter
	err := forward.Run(context.WithoutCancel(work), source.open, destination.open, forward.Options{Prefetch: 2 * batchSize, Meter: &meter})
	m.moved += meter.Status().Forwarded
	if err == nil && len(m.refusals.held) > 0 {
		source.requeue()
	}
	switch {
	case err == nil && (m.follow || source.empty):
		return nil
	case err == nil:
		return fmt.Errorf("%s: %w", m.from, context.Cause(ctx))
	}
	err = cmp.Or(context.Cause(work), errors.Unwrap(err), err) // without the engine's name for the end
	m.ackStored(work, destination.batch)
	if m.conn.Transfers() || errors.Is(err, context.Cause(ctx)) {
		return fmt.Errorf("%s: %w", m.from, err)
	}
	source.requeue()
	return fmt.Errorf("%s: %w; fix the cause before you retry: each attempt may count towards the delivery limit of quorum queues", m.from, err)
}

// ackStored acks the messages of a failed batch that the new broker has. Otherwise each attempt would send them again.
func (m *mover) ackStored(ctx context.Context, batch []unacked) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	stored := m.sender.Stored(ctx)
	var out []byte
	n := int64(0)
	for _, u := range batch {
		if stored(u.publish) {
			out = amqp.AppendMethod(out, client.FirstChannel, &amqp.BasicAck{DeliveryTag: u.delivery})
			n++
		}
	}
	m.conn.SetTimeout(client.CallTimeout)
	if m.conn.Write(out) == nil {
		m.moved += n
	}
}

// remaining returns the queues that still exist, and their total of ready messages. It fails if a paused queue has some, and at the end of
// a move also if only waiting messages are left.
func (m *mover) remaining(atEnd bool) (there []*amqp.QueueDeclareOk, messages uint64, err error) {
	var arguments amqp.Table
	if m.queries.Transfers() {
		arguments = amqp.Table{amqp.TransferSourceArgument: true, amqp.TransferEndArgument: atEnd}
	}
	for _, queue := range m.queues {
		m.queries.SetTimeout(client.CallTimeout)
		answer, err := m.queries.Ask(&amqp.QueueDeclare{Queue: queue, Passive: true, Arguments: arguments}, amqp.QueueDeclareOkID)
		switch {
		case client.ClosedWith(err, amqp.NotFound): // deleted since the list was made
		case err != nil:
			return nil, 0, fmt.Errorf("queue %q: %w", queue, err)
		default:
			q := answer.(*amqp.QueueDeclareOk)
			there = append(there, q)
			messages += uint64(q.MessageCount)
		}
	}
	return there, messages, nil
}
