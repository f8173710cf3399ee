package events

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Events and traces have no publisher to throttle, and a consumer may stall. The disk would fill up, and then publishers
// would have to wait. So a queue that has no length limit of its own gets no more of them while it holds one of these.
const (
	mostMessages = 100_000
	mostBytes    = 256 << 20 // of bodies
)

// publish adds a message of the broker's own to a batch, for the queues that want it and have room. missed says that one has none.
func publish(batch *state.Batch, h *state.Host, routes *intake.Intake, m *message.Message) (missed bool, err error) {
	defer routes.Park()
	wanted, err := routes.Route(h, m)
	if err != nil || len(wanted.Queues) == 0 {
		return false, err
	}
	open := routes.Admit(batch, h, m, wanted, intake.Returned).Open // dead letters would escape the bounds above
	h.LockQueues()
	open = open.Without(h, isFull)
	h.UnlockQuiet()
	if len(open.Queues) > 0 {
		batch.Publish(h, m, open)
	}
	return open != wanted, nil
}

// isFull reports whether a queue holds more than it should without a limit of its own. The state lock is held.
func isFull(q *queue.Queue) bool {
	if r := q.Rules(); r.MaxLength >= 0 || r.MaxBytes >= 0 {
		return false
	}
	bytes, _ := q.Bytes()
	return q.Ready()+q.Unsettled()+q.Waiting().Total() >= mostMessages || bytes >= mostBytes
}
