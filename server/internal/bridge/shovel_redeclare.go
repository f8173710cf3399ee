package bridge

import (
	"errors"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/forward"
)

// redeclaring stands between the engine and a destination whose queue the shovel declares. A returned message means that the queue has
// been deleted. It then fails the connection, so that the engine opens the next one, which declares the queue again.
type redeclaring struct {
	forward.Destination
	forward.Feedback
	sent atomic.Int64
}

// Send implements [forward.Destination].
func (r *redeclaring) Send(m *forward.Message) error {
	r.sent.Add(1)
	err := r.Destination.Send(m)
	if err != nil && forward.IsUnsendable(err) {
		r.sent.Add(-1)
	}
	return err
}

// Settle implements [forward.Feedback]. It waits for the return of the last send, because a later one might still reach a new queue, and
// would then be sent twice.
func (r *redeclaring) Settle(first, last uint64, refusal error) {
	r.Feedback.Settle(first, last, refusal)
	if errors.Is(refusal, forward.ErrUnroutable) && last == uint64(r.sent.Load()) {
		r.Fail(refusal)
	}
}
