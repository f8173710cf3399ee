package amqp010

import (
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// What the completion of a transfer gives back to its subscription.
const (
	returnsNothing  = iota // in credit mode, or without limits
	returnsMessages        // a message
	returnsBytes           // a message and its size
)

// flushTimeout is how long message.flush waits for messages that are ready but cannot be sent yet. The connection is not read meanwhile.
const flushTimeout = 10 * time.Second

// changeCredit calls change with the subscription's credit, and sends what the result allows.
func (u *subscription) changeCredit(change func(*queue.Credit)) {
	u.session.conn.Client.ChangeCredit(u.consumer, false, func(credit *queue.Credit) {
		change(credit)
		switch {
		case u.mode == wire.FlowCredit || credit.Messages == queue.Unlimited && credit.Bytes == queue.Unlimited:
			u.returns.Store(returnsNothing)
		case credit.Bytes == queue.Unlimited:
			u.returns.Store(returnsMessages)
		default:
			u.returns.Store(returnsBytes)
		}
	})
}

// add adds to a balance. A sum does not become unlimited.
func add(balance *int64, amount int64) {
	if *balance != queue.Unlimited {
		*balance = min(*balance+amount, wire.Unlimited-1)
	}
}

func (u *subscription) setMode(mode wire.FlowMode) error {
	if mode > wire.FlowWindow {
		return wire.Errorf(wire.InvalidArgument, "flow-mode %d is unknown", mode)
	}
	if mode != u.mode {
		u.changeCredit(func(*queue.Credit) { u.mode, u.since = mode, u.session.Last() })
	}
	return nil
}

func (u *subscription) grant(unit wire.CreditUnit, value uint32) error {
	if unit > wire.UnitByte {
		return wire.Errorf(wire.InvalidArgument, "credit unit %d is unknown", unit)
	}
	u.changeCredit(func(credit *queue.Credit) {
		balance := &credit.Messages
		if unit == wire.UnitByte {
			balance = &credit.Bytes
		}
		add(balance, int64(value))
		if value == wire.Unlimited {
			*balance = queue.Unlimited
		}
	})
	return nil
}

// stop takes all credit away, also what earlier transfers would give back.
func (u *subscription) stop() error {
	u.changeCredit(func(credit *queue.Credit) {
		credit.Messages, credit.Bytes, credit.Drain, u.since = 0, 0, false, u.session.Last()
	})
	return nil
}

// flush sends what is ready and covered, and then stops. It waits for that, because later commands must not add to the same credit.
func (u *subscription) flush() error {
	c := u.session.conn
	c.Client.Handled() // a new subscription is rationed until then
	c.draining.Store(true)
	u.changeCredit(func(credit *queue.Credit) { credit.Drain = true })
	for end := time.Now().Add(flushTimeout); c.draining.Load() && !c.Client.Ended(u.consumer) && time.Now().Before(end); {
		if err := c.Wait(c.drained, time.Until(end)); err != nil {
			return err
		}
	}
	return u.stop()
}

// ReportCredit implements [broker.Creditor]. The transfers of a flush are in the outbox by now, so its completion follows them.
func (c *conn) ReportCredit(r queue.CreditReport) {
	if r.Drained {
		c.draining.Store(false)
		chans.Signal(c.drained)
	}
}

// completedByClient moves the windows that the transfers in the set were holding.
func (s *session) completedByClient(set wire.SequenceSet) {
	for _, r := range s.take(&s.sending.incomplete, set) {
		r.of.giveBack(r)
	}
}

// giveBack stages the return of the credit that some deliveries have used.
func (u *subscription) giveBack(r run) {
	if r.ref <= uint64(u.since) {
		r.cut(min(uint64(u.since)-r.ref+1, uint64(r.n)))
	}
	if r.n == 0 {
		return
	}
	if c := u.session.conn; u.returned.messages == 0 {
		c.refilled = append(c.refilled, u)
	}
	u.returned.messages += int64(r.n)
	u.returned.bytes += int64(r.n) * int64(r.size)
}

// refill returns the staged credit. It follows the staged settlements, so that a released message is the first to be sent again.
func (c *conn) refill() {
	for _, u := range c.refilled {
		u.changeCredit(func(credit *queue.Credit) {
			add(&credit.Messages, u.returned.messages)
			add(&credit.Bytes, u.returned.bytes)
		})
		u.returned.messages, u.returned.bytes = 0, 0
	}
	clear(c.refilled)
	c.refilled = c.refilled[:0]
}
