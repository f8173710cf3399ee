package transfer

import (
	"context"
	"errors"
	"math"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/republish"
)

// moveDestination is the queues of the new broker, as a [forward.Destination]. It passes over a message that the broker will never take, and
// a full queue if the move follows. Every other failure is final.
type moveDestination struct {
	*mover
	ctx      context.Context
	feedback forward.Feedback

	settled      uint64
	batch        []unacked // sent, and not known to be confirmed
	queue        string    // of the last message
	largest      int       // body that the broker has taken, in bytes
	impersonates bool      // a message with another user's id has been taken
}

// unacked is a message that was sent to the new broker and is not acked at the old one.
type unacked struct {
	delivery, publish uint64
	message           *archive.Message // borrows from the engine until it is settled
}

// notSent is the publish number of a message that could not be sent.
const notSent = math.MaxUint64

func (d *moveDestination) open(_ context.Context, feedback forward.Feedback) (forward.Destination, error) {
	d.feedback = feedback
	return d, nil
}

// Send implements [forward.Destination].
func (d *moveDestination) Send(m *forward.Message) error {
	// A broker that closes the channel for a message stores those before it without confirming them, so they would be sent twice.
	// Therefore a message goes alone if it is the largest so far, or the first with another user's id.
	impersonates := d.impersonates || d.hasOtherUser(m)
	alone := len(m.Body) > d.largest || impersonates != d.impersonates
	// A temporary queue has its batches to itself: if it vanishes, the whole batch stays at the old broker.
	queue := string(m.Consumer)
	if alone || len(d.batch) == batchSize || d.full[queue] || d.temporary[queue] && queue != d.queue {
		if err := d.Flush(); err != nil {
			return err
		}
	}
	if d.full[queue] {
		d.leave(m.Tag)
		return nil
	}
	d.queue = queue
	moved := archived(m, d.from.VHost, queue)
	if d.conn.Transfers() { // Millrace delivers no message that still waits
		moved.Released = moved.Queues
	}
	err := d.publish(unacked{delivery: m.Tag, message: moved})
	if err == nil && alone {
		if err = d.confirm(); err == nil {
			d.largest, d.impersonates = max(d.largest, len(m.Body)), impersonates
		}
	}
	return d.isolate(err)
}

func (d *moveDestination) hasOtherUser(m *forward.Message) bool {
	header, err := amqp.ParseHeader(m.Header)
	return err == nil && header.Has(amqp.PropertyUserID) && string(header.UserID()) != d.to.User
}

// publish adds a message to the batch, even if it cannot be sent.
func (d *moveDestination) publish(u unacked) error {
	err := d.sender.Send(d.ctx, u.message)
	if u.publish = d.sender.Published(); err != nil {
		u.publish = notSent
	}
	d.batch = append(d.batch, u)
	return err
}

// Flush implements [forward.Destination]. It waits for the confirms of the batch.
func (d *moveDestination) Flush() error { return d.isolate(d.confirm()) }

func (d *moveDestination) confirm() error {
	err := d.sender.Confirm(d.ctx)
	if err == nil {
		for i := 0; len(d.lengthsBefore) > 0 && i < len(d.batch); i++ {
			d.confirmed[d.batch[i].message.Queues[0]]++
		}
		d.settle(len(d.batch))
		clear(d.batch)
		d.batch = d.batch[:0]
	}
	return err
}

func (d *moveDestination) settle(messages int) {
	d.settled += uint64(messages)
	d.feedback.Settle(1, d.settled, nil)
}

// leave holds a message of a full queue. All earlier messages must be settled.
func (d *moveDestination) leave(delivery uint64) {
	d.refusals.hold(delivery)
	d.moved-- // the engine counts it as forwarded
	d.settle(1)
}

// markFull gives up the queues for which a message of the batch was nacked. It reports whether the command has any queue left to move.
func (d *moveDestination) markFull(stored func(publish uint64) bool) bool {
	for _, u := range d.batch {
		if queue := u.message.Queues[0]; u.publish != notSent && !stored(u.publish) && !d.full[queue] {
			d.full[queue] = true
			if d.notFull.Add(-1) == 0 {
				return false
			}
			command.Undone(d.command, "%s: queue %s is full or cannot store a message, so it is no longer moved; make room, and move again",
				d.to, display.Name(queue))
		}
	}
	return true
}

// isolate handles the result of a batch. If the broker has refused a message for its content, isolate sends the unconfirmed messages again one by
// one, and passes over those that fail. After a nack it does the same, but leaves the messages of full queues at the source.
func (d *moveDestination) isolate(cause error) error {
	if cause == nil {
		return nil
	}
	_, nacked := errors.AsType[*client.Refused](cause)
	if nacked && !d.follow || !nacked && !forward.IsUnacceptable(cause) && !errors.Is(cause, republish.ErrHeaderTooLarge) {
		return forward.Final(cause)
	}
	stored, batch := d.sender.Stored(d.ctx), d.batch
	if nacked && !d.markFull(stored) {
		return forward.Final(cause)
	}
	sender, err := republish.Open(d.ctx, d.config)
	if err != nil {
		return forward.Final(err)
	}
	_, _ = d.sender.Finish(d.ctx) // it repeats the cause
	d.sender, d.batch = sender, nil
	for _, u := range batch {
		switch {
		case stored(u.publish):
			d.settle(1)
		case d.full[u.message.Queues[0]]:
			d.leave(u.delivery)
		case len(batch) == 1 && !nacked:
			if err := d.passOver(d.ctx, u, cause); err != nil {
				return forward.Final(err)
			}
			d.moved-- // the engine counts it as forwarded
			d.settle(1)
		default:
			if err = d.publish(u); err == nil {
				err = d.confirm()
			}
			if err = d.isolate(err); err != nil {
				return err
			}
		}
	}
	return nil
}

// Close implements [forward.Destination]. The mover closes the sender itself.
func (d *moveDestination) Close() {}
