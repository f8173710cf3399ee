package amqp010

import (
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// subscription is a consumer or a browser of a queue.
type subscription struct {
	// Immutable.
	session  *session
	consumer *queue.Consumer
	queue    *queue.Queue
	explicit bool   // acquired messages wait for accept
	transfer []byte // the command segment of each of its transfers
	memory   int

	returns atomic.Uint32 // what completing a transfer gives back; the writer reads it

	cancelled, forgotten bool // see sending.cancel and sending.forget; guarded by the session's sending

	mode     wire.FlowMode
	since    queue.Tag // deliveries up to this one give nothing back
	returned struct{ messages, bytes int64 }
	expected bool // its end is no surprise to the client, which has deleted its queue
}

func subscriptionOf(c *queue.Consumer) *subscription { return c.Link.(*subscription) }

// consumerArguments maps the arguments of a subscription to those of a consumer. Others are ignored.
var consumerArguments = map[string]string{
	"x-filter-jms-selector": selector.ArgumentJMS,
	"x-selector":            "x-selector",
	"x-priority":            "x-priority",
	"x-consumer-timeout":    "x-consumer-timeout",
	"x-stream-offset":       "x-stream-offset",
}

func argumentsOf(m wire.Map) amqp.Table {
	arguments := amqp.Table{}
	for key, v := range m.All() {
		name, value := consumerArguments[string(key)], plain(v)
		if v.Type == wire.TypeDatetime {
			value = amqp.Timestamp(v.Decode().(wire.Datetime))
		}
		if name != "" && value != "" {
			arguments[name] = value
		}
	}
	return arguments
}

func (s *session) subscribe(m *wire.MessageSubscribe) error {
	client := s.conn.Client
	switch {
	case s.subscriptions[m.Destination] != nil:
		return wire.Errorf(wire.NotAllowed, "the session already has a subscription with the destination '%s'", m.Destination)
	case m.AcceptMode > wire.AcceptNone || m.AcquireMode > wire.NotAcquired:
		return wire.Errorf(wire.InvalidArgument, "accept-mode %d or acquire-mode %d is unknown", m.AcceptMode, m.AcquireMode)
	}
	if err := s.entities.CheckQueue(m.Queue); err != nil {
		return err
	}
	if err := client.Rights.MayConsume(m.Queue, func() int { return len(s.subscriptions) }); err != nil {
		return err
	}
	transfer := &wire.MessageTransfer{Destination: m.Destination, AcceptMode: m.AcceptMode, AcquireMode: m.AcquireMode}
	u := &subscription{
		session: s, explicit: m.AcceptMode == wire.AcceptExplicit, transfer: s.framer.BeginTransfer(nil, transfer, false, false), mode: wire.FlowWindow,
	}
	browses := m.AcquireMode == wire.NotAcquired
	u.consumer = &queue.Consumer{
		Tag: m.Destination, Session: s.Session.Session, NoAck: browses || !u.explicit, Exclusive: m.Exclusive,
		Browses: browses, Acquires: browses, OwnsGroups: true, Arguments: argumentsOf(m.Arguments), Link: u,
	}
	u.consumer.UseSentCredit(message.SizeInAMQP010)
	u.memory = subscriptionMemory(u.consumer)
	if err := s.conn.Reserve(&s.reserved, u.memory); err != nil {
		return err
	}
	return client.Consume(m.Queue, u.consumer, func() { u.queue, s.subscriptions[m.Destination] = u.consumer.Queue(), u })
}

// withSubscription calls do with the subscription that has a destination.
func (s *session) withSubscription(destination string, do func(*subscription) error) error {
	if u := s.subscriptions[destination]; u != nil {
		return do(u)
	}
	return wire.Errorf(wire.NotFound, "the session has no subscription with the destination '%s'", destination)
}

// formerBrowsersMax is for how many of a session's cancelled browsers the messages can still be acquired. Each keeps its memory.
const formerBrowsersMax = 4

// cancel ends the subscription. The client keeps the messages that it has acquired.
func (u *subscription) cancel() error {
	s := u.session
	delete(s.subscriptions, u.consumer.Tag)
	s.conn.Client.CancelConsumer(u.consumer)
	s.sending.cancel(u)
	if !u.consumer.Browses {
		s.conn.Unreserve(&s.reserved, u.memory)
		return nil
	}
	if s.formerBrowsers = append(s.formerBrowsers, u); len(s.formerBrowsers) > formerBrowsersMax {
		s.sending.forget(s.formerBrowsers[0])
		s.conn.Unreserve(&s.reserved, s.formerBrowsers[0].memory)
		s.formerBrowsers = slices.Delete(s.formerBrowsers, 0, 1)
	}
	return nil
}

// expectEnd notes that the session has deleted a queue, so that its own subscriptions to it end without an exception.
func (s *session) expectEnd(name string) {
	name = router.CleanName(name)
	for _, u := range s.subscriptions {
		u.expected = u.expected || u.consumer.QueueName() == name
	}
}
