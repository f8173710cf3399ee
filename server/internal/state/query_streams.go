package state

import "github.com/millrace-mq/millrace/server/internal/queue"

// StreamMissed is [queue.Stream.Missed].
func (h *Host) StreamMissed(q *queue.Queue, now int64) []queue.Missed {
	h.LockQueues()
	defer h.UnlockQuiet()
	if q.Deleted() {
		return nil
	}
	return q.AsStream().Missed(now)
}

// StreamLag returns how many of a stream's messages have at least an offset. ok is false if that is unknown.
func (h *Host) StreamLag(q *queue.Queue, offset uint64) (lag uint64, ok bool) {
	h.LockQueues()
	defer h.UnlockQuiet()
	if q.Deleted() {
		return 0, false
	}
	lag, err := q.AsStream().Lag(offset)
	return lag, err == nil
}
