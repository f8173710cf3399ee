package amqp010

import (
	"errors"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// publish stages a client's transfer.
func (s *session) publish(t *wire.MessageTransfer, a *wire.Assembly) error {
	c, p := s.conn, &s.completion
	if len(p.accepts) == wire.MaxRanges {
		if err := c.flush(); err != nil {
			return err
		}
	}
	c.body[0] = a.Body
	if err := c.inbound.Message(&c.ready, []byte(t.Destination), a.Header, c.body[:min(len(a.Body), 1)], c.Now); err != nil {
		return err
	}
	err := s.stage()
	if full, ok := errors.AsType[broker.QueueFull](err); ok {
		return wire.Errorf(wire.ResourceLimitExceeded, "%v", full)
	}
	if err != nil {
		return err
	}
	if t.AcceptMode == wire.AcceptExplicit {
		p.accepts = p.accepts.Add(p.next)
	}
	c.MustPay = c.Spend(len(a.Body)) || c.MustPay
	c.MustBlock = c.MustBlock || c.Config.Alarms.Active() != 0 && !c.ready.Decides() // this message is taken, and later ones wait
	return nil
}

// stage gives conn.ready to the broker. A message that reaches no queue is dropped without a word.
func (s *session) stage() error {
	m := &s.conn.ready
	if s.XA.InBranch() {
		return s.XA.Publish(m)
	}
	if s.tx != nil {
		if _, err := s.PublishIn(&s.tx.Transaction, m); err != nil {
			return err
		}
		return s.recountTx()
	}
	_, err := s.PublishConfirmed(m, true)
	if err == nil && s.Confirms.Refused() {
		return broker.QueueFull(s.Confirms.RefusedBy())
	}
	return err
}
