package broker

import (
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// checkTimeouts handles the deliveries that were not settled in time, and returns the time of the next check (CONS-12).
func (vh *VHost) checkTimeouts(now int64) int64 {
	clients := vh.openConnections() // newer connections have no overdue deliveries
	vh.LockQueues()
	defer vh.UnlockAndDispatchAt(now)
	vh.Queues.Agenda.CheckTimeouts(now, func(yield func(*queue.Session) bool) {
		for _, c := range clients {
			for _, s := range c.sessions {
				if !yield(s.Session) {
					return
				}
			}
		}
	}, vh.overdueLocked)
	return vh.Queues.Agenda.NextTimeoutCheck()
}

// overdueLocked reports an ack timeout to the client. It closes the channel, or for a quorum queue cancels the consumer (chapter 26). A
// consumer that uses credit loses only the delivery.
func (vh *VHost) overdueLocked(o queue.Overdue) {
	s := o.Session
	sink := connectionOf(s).sink
	if o.Consumer.UsesCredit() {
		if !o.Consumer.Late() {
			vh.broker.logger.Warn("delivery acknowledgement timed out; the consumer gets no more messages until it catches up",
				"vhost", vh.Name, "queue", o.Consumer.QueueName(), "consumer", o.Consumer.Tag, "timeout_ms", o.Timeout)
		}
		sink.(Creditor).TakenBack(o.Consumer, o.Tag)
		return
	}
	if o.Consumer != nil {
		vh.broker.logger.Warn("consumer cancelled: delivery acknowledgement timed out",
			"vhost", vh.Name, "queue", o.Consumer.Queue().Name, "consumer", o.Consumer.Tag, "timeout_ms", o.Timeout)
		sink.Cancel(s.Number, o.Consumer.Tag)
		return
	}
	sink.CloseSession(s, refusal.Errorf(refusal.Precondition,
		"delivery acknowledgement on channel %d timed out. Timeout value used: %d ms. "+
			"This timeout value can be configured, see consumers doc guide to learn more", s.Number, o.Timeout))
}
