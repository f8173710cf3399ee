package client

import (
	"cmp"
	"io"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// read is the publisher's goroutine: it takes what the broker sends until the connection ends.
func (p *Publisher) read() {
	defer close(p.ended)
	defer p.conn.HangUp() // a writer may be stuck
	for {
		done, err := p.frames()
		chans.Signal(p.moved) // before the next read, which may be the last for long
		if err == nil && !done {
			if err = p.conn.Fill(); err == io.EOF {
				err = disconnected("the broker disconnected without closing the connection")
			}
		}
		if err != nil {
			p.mu.Lock()
			p.mu.err = cmp.Or(p.mu.err, err)
			p.mu.Unlock()
			if p.config.Ended != nil {
				p.config.Ended(err)
			}
		}
		if done || err != nil {
			return // what waits sees that nothing is read any more
		}
	}
}

// frames handles what one read brought.
func (p *Publisher) frames() (done bool, err error) {
	for {
		f, ok, err := p.conn.Next()
		if err != nil || !ok {
			return false, err
		}
		if f.Type == amqp.FrameBody && p.config.ReturnedBody != nil {
			p.config.ReturnedBody(f.Payload)
		}
		if f.Type != amqp.FrameMethod {
			continue // content of what was returned, or a heartbeat
		}
		if done, err := p.method(f); done || err != nil {
			return done, err
		}
	}
}

func (p *Publisher) method(f amqp.Frame) (done bool, err error) {
	switch id := amqp.PeekMethod(f.Payload); id {
	case amqp.BasicAckID:
		var ack amqp.BasicAck
		if err := ack.Decode(f.Payload); err != nil {
			return false, err
		}
		return false, p.settle(ack, false)
	case amqp.BasicNackID:
		var nack amqp.BasicNack
		if err := nack.Decode(f.Payload); err != nil {
			return false, err
		}
		if p.config.Settled != nil {
			return false, p.settle(amqp.BasicAck{DeliveryTag: nack.DeliveryTag, Multiple: nack.Multiple}, true)
		}
		return false, p.refuse(nack)
	case amqp.BasicReturnID:
		var returned amqp.BasicReturn
		if err := returned.Decode(f.Payload); err != nil {
			return false, err
		}
		if p.config.Returned != nil {
			p.config.Returned(returned.Keys, returned.ReplyCode, returned.ReplyText)
		}
	case amqp.QueueDeclareOkID:
		m, err := amqp.DecodeMethod(f.Payload)
		if ok, is := m.(*amqp.QueueDeclareOk); is && len(p.counted) == 0 { // only this goroutine sends
			p.counted <- ok.MessageCount
		}
		return false, err
	case amqp.ConnectionBlockedID, amqp.ConnectionUnblockedID:
		return false, p.block(f)
	case amqp.ConnectionCloseOkID:
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.mu.closing, nil
	default:
		return false, CloseOf(f)
	}
	return false, nil
}

func (p *Publisher) settle(answer amqp.BasicAck, refused bool) error {
	p.mu.Lock()
	first, last := answer.DeliveryTag, cmp.Or(answer.DeliveryTag, p.mu.sent)
	if answer.Multiple {
		first = p.mu.confirms.Floor() + 1
	}
	err := p.mu.confirms.Settle(answer.DeliveryTag, answer.Multiple, p.mu.sent)
	p.mu.Unlock()
	if err == nil && p.config.Settled != nil {
		p.config.Settled(first, last, refused)
	}
	return err
}

// refuse notes the first publish that the broker did not take: nothing is published behind it, so that it is not passed
// over.
func (p *Publisher) refuse(nack amqp.BasicNack) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := nack.DeliveryTag
	if nack.Multiple {
		first = p.mu.confirms.Floor() + 1
	}
	p.mu.refused = min(p.mu.refused, first)
	if p.mu.err == nil {
		p.mu.err = &Refused{first}
	}
	p.mu.confirms.Each = func(publish uint64) { p.mu.nacked = append(p.mu.nacked, publish) }
	defer func() { p.mu.confirms.Each = nil }()
	return p.mu.confirms.Settle(nack.DeliveryTag, nack.Multiple, p.mu.sent)
}

func (p *Publisher) block(f amqp.Frame) error {
	m, err := amqp.DecodeMethod(f.Payload)
	if err != nil {
		return err
	}
	blocked, is := m.(*amqp.ConnectionBlocked)
	p.mu.Lock()
	p.mu.blocked = is
	p.mu.Unlock()
	if p.config.Blocked != nil {
		reason := ""
		if is {
			reason = blocked.Reason
		}
		p.config.Blocked(reason)
	}
	return nil
}
