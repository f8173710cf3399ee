package amqp1

import (
	"slices"
	"time"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// The management node is reached by a pair of links with the same name: requests on one, responses on the other (A1-MGMT-01).

// checkPaired refuses a link to the management node that is not meant as half of a pair.
func checkPaired(a, answer *wire.Attach) error {
	if paired, _ := a.Properties.Get("paired"); paired != true {
		return wire.Errorf(wire.InvalidField, "a link to the management node must have the property 'paired' set to true")
	}
	answer.Properties = wire.Map{{Key: wire.Symbol("paired"), Value: true}}
	return nil
}

// openResponses opens the link on which the client receives responses.
func (l *link) openResponses(a, answer *wire.Attach) error {
	if err := checkPaired(a, answer); err != nil {
		return err
	}
	l.consumer, l.address, l.settleMode = &consumer{}, a.Source.Address, wire.Settled
	answer.Source, answer.SenderSettleMode = &wire.Source{Terminus: wire.Terminus{Address: l.address}}, wire.Settled
	if !l.session.conn.fits(answer) {
		return errAttachTooLarge
	}
	l.session.conn.send(l.session.channel, answer)
	return nil
}

// How long a request may wait for the first flow of its pair, and how large it may be.
const (
	earlyRequestWait = time.Second
	maxEarlyRequest  = 8 << 10
)

// awaitFirstFlow holds a request that has overtaken the first flow of its pair, and reports whether it did. RabbitMQ's Go client sends the
// two from different goroutines, and waits for ever if the request is refused.
func (l *link) awaitFirstFlow(payload []byte) bool {
	to := l.pair()
	if to == nil || to.consumer.granted || to.consumer.early != nil || l.settleMode != wire.Settled || len(payload) > maxEarlyRequest {
		return false
	}
	payload = slices.Clone(payload)
	to.consumer.early = func() error {
		if l.stopped.Load() {
			return nil
		}
		var request wire.Sections
		_ = request.Parse(payload) // it was parsed when it arrived
		return l.manage(&request)
	}
	time.AfterFunc(earlyRequestWait, func() { l.session.conn.Request(to.consumer.resumeRequest) })
	return true
}

// resumeRequest handles the request that awaitFirstFlow has held, if there is one.
func (k *consumer) resumeRequest() error {
	handle := k.early
	if k.early = nil; handle == nil {
		return nil
	}
	return handle()
}

// manage answers a request.
func (l *link) manage(request *wire.Sections) error {
	s, c := l.session, l.session.conn
	to := l.pair()
	switch {
	case to == nil:
		return l.fail(wire.Errorf(wire.PreconditionFailed, "the session has no link named '%s' on which to receive the response", l.name))
	case int32(to.limit.Load()-max(to.consumer.responses, to.count.Load())) <= 0:
		return l.fail(wire.Errorf(wire.PreconditionFailed, "the link '%s' has no credit for the response", l.name))
	case c.unqueued.Load() > maxUnqueued:
		return l.fail(wire.Errorf(wire.ResourceLimitExceeded, "the client has left more than %d bytes of responses unread", maxUnqueued))
	}
	if err := c.tryFlush(); err != nil {
		return err
	}
	c.ExpectsReply = true
	response, err := c.nodes.Manage(request)
	if err != nil {
		return err
	}
	l.answer(nil, accepted)
	to.consumer.responses = max(to.consumer.responses, to.count.Load()) + 1
	c.unqueued.Add(int64(len(response)))
	c.Out.AddCall(func(out *output) {
		c.unqueued.Add(-int64(len(response)))
		s.sendUnqueued(out, to, response)
	})
	return nil
}

// pair returns the link for the responses to l's requests, or nil.
func (l *link) pair() *link {
	for _, other := range l.session.links {
		if other.name == l.name && other.consumer != nil && other.consumer.source == nil && !other.stopped.Load() {
			return other
		}
	}
	return nil
}
