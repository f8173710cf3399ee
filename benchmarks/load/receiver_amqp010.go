package load

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// completeEvery is how many transfers a consumer without acknowledgements completes at once.
const completeEvery = 1000

// receiver010 is the session of a consumer. Its subscription has the empty name, and is in window mode.
type receiver010 struct {
	*consumer
	link   *link010
	window uint32

	subscribed bool
	ending     bool   // the session's detach has been staged
	nextID     uint32 // of the broker's commands, which are all transfers
	incomplete uint32 // the first id that has not been completed
}

func (l *link010) openConsumer(c *consumer, w *Workload) error {
	r := &receiver010{consumer: c, link: l, window: amqp010.Unlimited}
	subscribe := &amqp010.MessageSubscribe{Queue: c.queue}
	if w.AutoAck {
		subscribe.AcceptMode = amqp010.AcceptNone
	} else if w.Prefetch > 0 {
		r.window = uint32(w.Prefetch)
	}
	return l.open(r, subscribe)
}

func (r *receiver010) ready() bool { return r.subscribed }

func (r *receiver010) method(m amqp010.Method) error {
	switch m := m.(type) {
	case *amqp010.SessionAttached, *amqp010.SessionFlush, *amqp010.SessionKnownCompleted:
		return nil
	case *amqp010.SessionCommandPoint:
		r.nextID, r.incomplete = m.CommandID, m.CommandID
		return nil
	case *amqp010.SessionCompleted:
		r.subscribed = true
		return nil
	case *amqp010.SessionDetached:
		if r.ending {
			r.link.consuming--
			r.link.closeIfIdle()
			return nil
		}
	}
	return fmt.Errorf("consumer of %s: %w", r.queue, unexpected010(m))
}

func (r *receiver010) transfer(a *amqp010.Assembly) error {
	if r.ending && !r.autoAck {
		return nil // the message returns to its queue
	}
	r.nextID++
	r.head = a.Body[:min(len(a.Body), stampSize)]
	if r.mark != nil {
		r.head = findStamp(&r.headRoom, r.mark, a.Header)
	}
	if !r.message() {
		r.nextID-- // it returns to its queue, as all later ones will
	}
	if r.autoAck && !r.ending && r.nextID-r.incomplete >= completeEvery {
		r.completeAll()
	}
	return nil
}

// grant stages the subscription's credit.
func (r *receiver010) grant() {
	r.link.stage(r.channel-1,
		&amqp010.MessageFlow{Unit: amqp010.UnitByte, Value: amqp010.Unlimited}, &amqp010.MessageFlow{Unit: amqp010.UnitMessage, Value: r.window})
}

// completeAll stages the completion of the transfers so far, which returns their credit.
func (r *receiver010) completeAll() {
	r.link.stage(r.channel-1, &amqp010.SessionCompleted{Commands: r.outstanding()})
	r.incomplete = r.nextID
}

// outstanding returns the transfers that have not been completed.
func (r *receiver010) outstanding() amqp010.SequenceSet {
	return amqp010.SequenceSet{{First: r.incomplete, Last: r.nextID - 1}}
}

// accept stages the acceptance and the completion of the transfers so far.
func (r *receiver010) accept() {
	r.link.stage(r.channel-1, &amqp010.MessageAccept{Transfers: r.outstanding()})
	r.completeAll()
}

// end accepts the last deliveries and detaches the session.
func (r *receiver010) end() {
	if r.ending = true; r.unacked > 0 {
		r.acknowledge()
	}
	r.link.stage(r.channel-1, &amqp010.SessionDetach{Name: sessionName(r.channel - 1)})
}
