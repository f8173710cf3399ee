package transfer

import (
	"context"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/amqp"
)

// smallBody is a size in bytes that brokers are expected to take.
const smallBody = 64 << 10

// moveDestination is the queues of the new broker, as a [forward.Destination]. Every failure is final.
type moveDestination struct {
	*mover
	ctx      context.Context
	feedback forward.Feedback

	sent         uint64
	batch        []unacked // sent, and not known to be confirmed
	queue        string    // of the last message
	largest      int       // body sent so far, in bytes
	impersonates bool      // a message with another user's id has been sent
}

// unacked is a message that was sent to the new broker and is not acked at the old one.
type unacked struct{ delivery, publish uint64 }

func (d *moveDestination) open(_ context.Context, feedback forward.Feedback) (forward.Destination, error) {
	d.feedback = feedback
	return d, nil
}

// Send implements [forward.Destination].
func (d *moveDestination) Send(m *forward.Message) error {
	// A temporary queue has its batches to itself: if it vanishes, the whole batch stays at the old broker.
	queue := string(m.Consumer)
	if d.untried(m) || len(d.batch) == batchSize || d.temporary[queue] && queue != d.queue {
		if err := d.Flush(); err != nil {
			return err
		}
	}
	d.queue = queue
	moved := archived(m, d.from.VHost, queue)
	if d.conn.Transfers() { // Millrace delivers no message that still waits
		moved.Released = moved.Queues
	}
	if err := d.sender.Send(d.ctx, moved); err != nil {
		return forward.Final(err)
	}
	d.sent++
	d.batch = append(d.batch, unacked{m.Tag, d.sender.Published()})
	return nil
}

// untried reports whether a message is the first with another user's id, or the largest so far. The new broker may close the channel
// for it, and then stores the messages before it without confirming them. Each attempt would send those again.
func (d *moveDestination) untried(m *forward.Message) bool {
	untried := len(m.Body) > max(d.largest, smallBody)
	d.largest = max(d.largest, len(m.Body))
	if d.impersonates {
		return untried
	}
	header, err := amqp.ParseHeader(m.Header)
	d.impersonates = err == nil && header.Has(amqp.PropertyUserID) && string(header.UserID()) != d.to.User
	return untried || d.impersonates
}

// Flush implements [forward.Destination]. It waits for the confirms of the batch.
func (d *moveDestination) Flush() error {
	if err := d.sender.Confirm(d.ctx); err != nil {
		return forward.Final(err)
	}
	d.feedback.Settle(1, d.sent, nil)
	d.batch = d.batch[:0]
	return nil
}

// Close implements [forward.Destination]. The mover closes the sender itself.
func (d *moveDestination) Close() {}
