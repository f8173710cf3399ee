package broker

import (
	"time"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// AwaitEarned lets a consumer that is about to be cancelled get the deliveries for which its acks have made room. They may be waiting for the
// sync of a horizon, and the result of acks and a cancel must not depend on the disk's speed. It gives up if the disk is full or stalls.
func (s *Session) AwaitEarned(consumer *queue.Consumer) {
	const rises, patience = 3, time.Second // a rise that is under way may cover only the first ack's room
	vh := s.connection.vhost
	for range rises {
		vh.LockQueues()
		waits := consumer.AwaitsHorizon()
		vh.UnlockQuiet()
		if !waits || vh.broker.journal.Full() || !vh.broker.journal.Await(patience) {
			return
		}
	}
}
