package model

import (
	"math"
	"slices"
)

// Link is what makes a channel an AMQP 1.0 consumer. It has a connection of its own, and credit instead of a prefetch limit.
type Link struct {
	Credit     int
	Drain      bool // the credit that is left after the next dispatch is given up
	Subscribed bool // it was attached to a durable subscription by that name
}

// Attach starts an AMQP 1.0 consumer without credit.
func (q *Queue) Attach() *Channel {
	c := q.OpenChannel(math.MaxInt)
	c.Link = &Link{}
	return c
}

func (q *Queue) endDrain() {
	if c := q.consumer(); c != nil && c.Link != nil && c.Link.Drain {
		q.host.unspecifiedIf(len(q.host.deaths) > 0, "a dead letter races with a drain")
		c.Link.Credit, c.Link.Drain = 0, false
	}
}

// RejectsDeclined reports whether undeliverable-here is a rejection in the queue (A1-OUT-15).
func (q *Queue) RejectsDeclined() bool { return q.Type == Quorum || q.DeadLetters() || q.parks() }

// decline returns the effect of undeliverable-here on some messages (A1-OUT-15).
func (c *Channel) decline(messages []Seq) Verdict {
	if c.Queue.RejectsDeclined() {
		return Reject
	}
	c.declined = append(c.declined, messages...)
	return untouched
}

// Detach ends an AMQP 1.0 consumer in order (A1-OUT-18). Closing its link also ends a subscription.
func (c *Channel) Detach(closed bool) {
	c.Close()
	if closed && c.Link.Subscribed {
		c.Queue.Delete()
	}
}

// Transaction is the work of an AMQP 1.0 transaction.
type Transaction struct {
	Messages []Message
	Channel  *Channel // nil if it settles nothing
	Settles  Seq
	Verdict  Verdict
}

// Discharge commits or rolls back a transaction. It returns whether each message was routed when it was sent (A1-TX-05).
func (h *Host) Discharge(t Transaction, commit bool) (routed []bool) {
	for i := range t.Messages {
		queues := h.routeNew(&t.Messages[i])
		routed = append(routed, len(queues) > 0)
		for _, q := range queues {
			h.unspecifiedIf(!q.admits(len(t.Messages)+1), "a full queue may refuse a message or the commit")
		}
	}
	if commit {
		h.commitMessages(t)
	}
	switch {
	case t.Channel == nil:
	case commit:
		t.Channel.Commit(t.Settles, t.Verdict)
	default:
		t.Channel.Settle([]Seq{t.Settles}, Fail) // A1-TX-09
	}
	return routed
}

// SubscriptionQueue is the queue of the only durable subscription (A1-SUB-02).
const SubscriptionQueue = "jms.durable:" + ContainerID + ":" + SubscriptionName

// The names by which clients find that subscription.
const (
	ContainerID      = "model"
	SubscriptionName = "news"
)

// SubscribeDurably attaches a consumer to the subscription, which must have none. Another topic replaces it (A1-SUB-06).
func (h *Host) SubscribeDurably(topic string) *Channel {
	b := Binding{Source: TopicExchange, Destination: SubscriptionQueue, Key: topic}
	q := h.Queues[SubscriptionQueue]
	if q != nil && !slices.Contains(h.Bindings, b) {
		bound := slices.ContainsFunc(h.Bindings, func(b Binding) bool { return !b.ToExchange && b.Destination == q.Name })
		address, declaredByBroker := q.Arguments["x-subscription-address"]
		h.unspecifiedIf(bound && !declaredByBroker, "the model has no refused links")
		sameKey := func(other Binding) bool {
			return !other.ToExchange && other.Destination == q.Name && other.Source == b.Source && other.Key == topic
		}
		h.unspecifiedIf(slices.ContainsFunc(h.Bindings, sameKey), "a binding with other arguments looks like another selector")
		if declaredByBroker && address != topic {
			q.Delete()
			q = nil
		}
	}
	if q == nil {
		q = h.DeclareQueue(Declaration{
			Name: SubscriptionQueue, Type: Classic, Durable: true, Arguments: Table{"x-subscription-address": topic, "x-subscription-shared": false},
		})
	}
	h.addBinding(b)
	c := q.Attach()
	c.Link.Subscribed = true
	return c
}
