package mqtt

import (
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// skipsOffline reports whether the message that is being staged stays out of a queue, because the queue's client is away and would get
// the message with QoS 0. The writer would filter it anyway, so the subscriptions are read only for a queue with a limit: there, the
// message would take the place of one that the client needs.
func (c *conn) skipsOffline(q *queue.Queue) bool {
	vh, m := c.Client.VHost(), &c.published.terms
	if m.QoS == 0 && !c.server.cfg.UpgradeQoS {
		return vh.IsOffline(q)
	}
	if !q.Rejects() || clientOf(q.Name) == "" || !vh.IsOffline(q) {
		return false
	}
	const most = 256 // bounds the cost for each message
	bindings, matched := vh.SomeBindingsTo(q.Name, most+1), false
	if len(bindings) > most {
		return false
	}
	for i := range bindings {
		if sub, ok := subscriptionOf(&bindings[i]); ok && topicfilter.Matches(sub.filter, m.Topic) {
			if matched = true; sub.QoS > 0 {
				return false
			}
		}
	}
	return matched
}

// missed reports whether a message was published while the client was away, and is therefore not sent with QoS 0.
func (w *writer) missed(d *queue.Delivery) bool {
	return d != nil && d.LSN <= w.conn.session.missedTo && d.Consumer.Tag == ""
}
