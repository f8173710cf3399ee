package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"

	amqp "github.com/rabbitmq/amqp091-go"
)

// heldTransaction is a transaction of transactional messages whose decision has not been confirmed yet.
type heldTransaction struct {
	id       string
	messages []sending // of the two flows in turn
	commit   bool      // set only after all messages are confirmed
	repeated bool      // the decision may have arrived before
}

// holder sends two flows to the queues of their names as transactional messages. It decides a tick after their confirms, so most faults
// meet an open transaction, which it decides on its next connection. It rolls some back.
func (l *load) holder(left, right *flow) session {
	var open *heldTransaction
	return func(ctx context.Context, conn net.Conn, via *node, count uint32) error {
		ch, err := l.openChannel(conn, "")
		if err != nil {
			return err
		}
		if err := ch.Confirm(false); err != nil {
			return err
		}
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		for sleep(ctx, tick) {
			if open != nil {
				err := open.decide(ctx, ch, closed)
				if err != nil && !errors.Is(err, errOutcomeForgotten) {
					return err
				}
				if open.commit {
					l.confirm(open.messages...)
				}
				if open = nil; err != nil {
					return err
				}
			}
			n := l.burst()
			if n == 0 || left.full() || right.full() {
				continue
			}
			open = new(heldTransaction)
			for range n {
				open.messages = append(open.messages, left.send(via, count), right.send(via, count))
			}
			open.id = fmt.Sprint(left.name, "-", open.messages[0].number)
			err := open.hold(ctx, ch)
			if open.commit = err == nil && rand.N(10) > 0; !open.commit {
				for _, s := range open.messages {
					s.ledger.rollBack(s)
				}
			}
			if err != nil {
				return err
			}
		}
		return ctx.Err()
	}
}

// hold publishes the messages and waits for their confirms.
func (t *heldTransaction) hold(ctx context.Context, ch *amqp.Channel) error {
	var confirmations []*amqp.DeferredConfirmation
	for _, s := range t.messages {
		p := publishing(s)
		p.Headers = amqp.Table{"x-transaction-id": t.id}
		c, err := ch.PublishWithDeferredConfirmWithContext(ctx, "", s.flow, false, false, p)
		if err != nil {
			return err
		}
		confirmations = append(confirmations, c)
	}
	for _, c := range confirmations {
		if !c.Wait() {
			return fmt.Errorf("a message of transaction %s was not confirmed", t.id)
		}
	}
	return nil
}

// errOutcomeForgotten is the refusal of a repeated commit. The broker forgets an outcome after a day, which a clock jump can bring. If it
// has lost the transaction instead, the ledgers will miss its messages.
var errOutcomeForgotten = errors.New("the broker no longer knows the transaction")

// decide publishes the decision and waits for its confirm. closed receives the error that closes ch.
func (t *heldTransaction) decide(ctx context.Context, ch *amqp.Channel, closed <-chan *amqp.Error) error {
	key, repeated := "rollback", t.repeated
	if t.repeated = true; t.commit {
		key = "commit"
	}
	c, err := ch.PublishWithDeferredConfirmWithContext(ctx, "amq.transaction", key, false, false, amqp.Publishing{
		Headers: amqp.Table{"x-transaction-id": t.id},
	})
	if err != nil || c.Wait() {
		return err
	}
	select {
	case why := <-closed:
		if why != nil && why.Code == amqp.NotFound && repeated {
			return errOutcomeForgotten
		}
	default:
	}
	return fmt.Errorf("the %s of transaction %s was not confirmed", key, t.id)
}
