package amqp1

import (
	"cmp"
	"errors"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
)

// outcome is what a publisher is told about a message.
type outcome struct {
	code wire.Code
	why  *wire.Error // of a rejection
}

var (
	accepted = outcome{code: wire.CodeAccepted}
	released = outcome{code: wire.CodeReleased}
)

// receive handles a complete message.
func (l *link) receive(payload []byte) error {
	c, p := l.session.conn, l.publisher
	var tx *transaction
	if id := p.delivery.txnID; id != nil && p.target != nil {
		var why *wire.Error
		if tx, why = l.session.transactions.open(id); why != nil {
			return l.fail(why)
		}
	}
	if err := c.sections.Parse(payload); err != nil {
		return l.reject(tx, err)
	}
	switch {
	case p.coordinator:
		return l.control(&c.sections)
	case p.target == nil:
		if l.awaitFirstFlow(payload) {
			return nil
		}
		return l.manage(&c.sections)
	case c.Facts().Blocked.Load():
		c.inAlarm += len(payload)
	case c.storageFull && p.stores():
		c.overLimit += len(payload)
	}
	p.size = max(len(payload), p.size-p.size/8)
	return l.publish(tx, len(payload))
}

// publish stages the message in c.sections, which has the given size. tx is its transaction, or nil.
func (l *link) publish(tx *transaction, size int) error {
	s, c, d := l.session, l.session.conn, &l.publisher.delivery
	route, err := l.publisher.target.Route(&c.sections)
	if err == nil {
		err = l.checkSections()
	}
	if err == nil {
		err = c.inbound.Message(&c.ready, &c.sections, route.Keys, route.Origin, c.Now)
	}
	if err != nil {
		return l.reject(tx, err)
	}
	var routed bool
	switch {
	case l.publisher.bridged && tx != nil:
		err = wire.Errorf(wire.NotImplemented, "a shovel's link cannot use transactions")
	case l.publisher.bridged:
		routed, err = l.publishBridged()
	case tx != nil:
		routed, err = s.publishIn(tx, size)
	default:
		routed, err = s.PublishConfirmed(&c.ready, !d.settled)
	}
	if err != nil {
		return l.refuse(tx, err)
	}
	c.MustPay = c.Spend(int(c.ready.Header.BodySize)) || c.MustPay
	result := accepted
	if !routed && !route.Topic { // A1-OUT-02, A1-JMS-11
		result = released
	}
	switch {
	case d.settled:
	case tx != nil:
		l.answer(tx, result)
	case s.Confirms.Refused():
		s.stageConfirm(l, outcome{wire.CodeRejected, c.shorten(queueFull(broker.QueueFull(s.Confirms.RefusedBy())))})
	default:
		s.stageConfirm(l, result)
	}
	return nil
}

// queueFull is the error for a message that a queue has refused (A1-OUT-03).
func queueFull(queue broker.QueueFull) *wire.Error {
	info := wire.Map{{Key: wire.Symbol("queue"), Value: string(queue)}, {Key: wire.Symbol("reason"), Value: wire.Symbol("maxlen")}}
	return &wire.Error{Condition: wire.ResourceLimitExceeded, Description: queue.Error(), Info: info}
}

// refuse handles the broker's refusal of a message. If the link has a fixed address, a missing exchange or permission detaches it.
// An unknown transaction does not.
func (l *link) refuse(tx *transaction, err error) error {
	if queue, full := errors.AsType[broker.QueueFull](err); full {
		return l.reject(tx, queueFull(queue))
	}
	why := node.Condition(err)
	if l.publisher.target.Anonymous || why == nil || why.Condition == wire.NotFound && l.session.conn.ready.Decides() ||
		why.Condition != wire.NotFound && why.Condition != wire.UnauthorizedAccess {
		return l.reject(tx, err)
	}
	if why.Condition == wire.NotFound && !l.publisher.delivery.settled { // A1-ADDR-08
		l.answer(tx, released)
	}
	tx.spoil(why)
	return l.fail(why)
}

// reject tells the client that its message was not taken. A settled one can only be refused by ending the link (A1-ANON-04).
func (l *link) reject(tx *transaction, err error) error {
	d, why := &l.publisher.delivery, node.Condition(err)
	switch {
	case why == nil:
		return err
	case !d.settled:
		l.answer(tx, outcome{wire.CodeRejected, l.session.conn.shorten(why)})
		return nil
	}
	tx.spoil(why) // A1-TX-13
	named := *why
	if named.Info == nil && d.tag != nil {
		named.Info = wire.Map{{Key: wire.Symbol("delivery-tag"), Value: d.tag}}
	}
	return l.fail(&named)
}

var errUnrouted = wire.Errorf(wire.NotFound, "a message reached no queue")

// answer sends the outcome of the current delivery now. It promises nothing about the log.
func (l *link) answer(tx *transaction, result outcome) {
	state := wire.State{Code: result.code, Error: result.why}
	if tx != nil {
		state.TxnID = tx.id[:]
	}
	// A client is expected to look at the outcome before it commits (A1-TX-06). JMS clients send in a transaction without waiting.
	if tx != nil && result != accepted && l.session.conn.sections.MessageAnnotations.Content().Lookup("x-opt-jms-dest") != nil {
		tx.spoil(cmp.Or(result.why, errUnrouted))
	}
	l.answerWith(state)
}

func (l *link) answerWith(state wire.State) {
	if d := &l.publisher.delivery; !d.settled {
		l.session.conn.send(l.session.channel, &wire.Disposition{Role: wire.Receiver, First: d.id, Settled: !d.second, State: state})
	}
}
