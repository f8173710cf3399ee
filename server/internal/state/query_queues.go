package state

import (
	"iter"
	"slices"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// QueueWithID returns the queue with the given id, or nil.
func (h *Host) QueueWithID(id segment.QueueID) *queue.Queue {
	h.LockQueues()
	defer h.UnlockQuiet()
	return h.Queues.ByID[id]
}

// MessagesIn counts the ready, unacked, waiting and cold messages of a queue.
func (h *Host) MessagesIn(q *queue.Queue) int {
	h.LockQueues()
	defer h.UnlockQuiet()
	return q.Ready() + q.AsStream().ColdMessages() + q.Unsettled() + q.Waiting().Total()
}

// QueueRules returns a queue's current rules.
func (h *Host) QueueRules(q *queue.Queue) queue.Rules {
	h.LockQueues()
	defer h.UnlockQuiet()
	return q.Rules()
}

// QueueView returns a view of a queue. ok is false if the queue has been deleted.
func (h *Host) QueueView(q *queue.Queue, now int64) (v queue.View, ok bool) {
	h.LockQueues()
	defer h.UnlockQuiet()
	return q.View(now), !q.Deleted()
}

// QueueHead returns the results of [queue.Queue.Head] and [queue.Queue.OldestDue], or zeros for a deleted queue.
func (h *Host) QueueHead(q *queue.Queue) (next queue.Head, oldest segment.LSN, due int64) {
	h.LockQueues()
	defer h.UnlockQuiet()
	if !q.Deleted() {
		next = q.Head()
		oldest, due = q.OldestDue()
	}
	return next, oldest, due
}

// QueueRemovals counts the messages that have left a queue since the broker started.
func (h *Host) QueueRemovals(q *queue.Queue) queue.Removed {
	h.LockQueues()
	defer h.UnlockQuiet()
	return q.Stats().Removed()
}

// QueueTotals returns the sums over all queues, including deleted ones.
func (h *Host) QueueTotals() queue.ByType {
	h.LockQueues()
	defer h.UnlockQuiet()
	return h.Queues.Agenda.Totals()
}

// QueueLength counts a queue's messages and consumers. It is the cheapest snapshot of a queue.
type QueueLength struct {
	Holds                       queue.HoldingPurpose
	Ready, Unsettled, Consumers int // Ready includes a stream's cold part
	Waiting                     queue.Waiting
}

// Messages returns the number of ready, unacked and waiting messages.
func (l *QueueLength) Messages() int { return l.Ready + l.Unsettled + l.Waiting.Total() }

func lengthOf(q *queue.Queue) QueueLength {
	return QueueLength{q.Rules().Holds, q.Ready() + q.AsStream().ColdMessages(), q.Unsettled(), q.Consumers(), q.Waiting()}
}

// QueueLength returns the length of one queue.
func (h *Host) QueueLength(q *queue.Queue) QueueLength {
	h.LockQueues()
	defer h.UnlockQuiet()
	return lengthOf(q)
}

// QueueLengths yields the length of every queue, including holding queues.
func (h *Host) QueueLengths() iter.Seq2[*queue.Queue, *QueueLength] {
	return snapshots(h, slices.Collect(h.currentQueues()), true, lengthOf)
}

// QueueSources yields the counts by exchange of every queue, including holding queues.
func (h *Host) QueueSources() iter.Seq2[*queue.Queue, *[]queue.Source] {
	return snapshots(h, slices.Collect(h.currentQueues()), true, func(q *queue.Queue) []queue.Source { return slices.Clone(q.Stats().Sources()) })
}

// ViewsOf yields a view of each of some queues, unless it has been deleted. It overwrites their list.
func (h *Host) ViewsOf(queues []*queue.Queue, now int64) iter.Seq2[*queue.Queue, *queue.View] {
	return snapshots(h, queues, false, func(q *queue.Queue) queue.View { return q.View(now) })
}

// QueueDepth is a snapshot for callers that poll all queues. It costs about a tenth of a [queue.View], and keeps rate samples only for queues
// that have both consumers and a backlog.
type QueueDepth struct {
	QueueLength
	VHost, Name, Type string
	Capacity          float64 // see [Capacity]
	Bytes, ReadyBytes int64   // of bodies
	Oldest            segment.LSN
	OldestDue         segment.LSN // see [queue.Queue.OldestDue]
	DueAt             int64
	Counts            queue.Counts
	Deduplicated      uint64
	ConsumerLag       uint64       // see [queue.Stream.ConsumerLag]
	Parts             *queue.Parts // see [queue.Stream.Parts]; both sizes include the cold part
}

// QueueDepths yields the depth of every queue that clients can see.
func (h *Host) QueueDepths(now int64) iter.Seq2[*queue.Queue, *QueueDepth] {
	return snapshots(h, slices.Collect(h.currentQueues()), false, func(q *queue.Queue) QueueDepth {
		d := QueueDepth{QueueLength: lengthOf(q), VHost: h.Name, Name: q.Name, Type: q.Type(), Oldest: q.Oldest(), Counts: q.Stats().Counts()}
		d.Bytes, d.ReadyBytes = q.Bytes()
		d.Parts = q.AsStream().Parts()
		_, cold := d.Parts.Cold()
		d.Bytes, d.ReadyBytes = d.Bytes+cold, d.ReadyBytes+cold
		d.Capacity = Capacity(d.Consumers, d.Ready > 0 && !q.Stream, func() queue.Activity { return q.Stats().Activity(now) })
		d.OldestDue, d.DueAt = q.OldestDue()
		d.Deduplicated, d.ConsumerLag = q.Stats().Deduplicated(), q.AsStream().ConsumerLag()
		return d
	})
}

// Capacity is 0 without consumers and 1 without a backlog. Otherwise it is the rate out divided by the rate in. A stream has no known
// backlog, because consumed messages stay in it.
func Capacity(consumers int, backlog bool, activity func() queue.Activity) float64 {
	switch {
	case consumers == 0:
		return 0
	case !backlog:
		return 1
	}
	n := activity().Lately
	if n.Published == 0 {
		return 0
	}
	return min(1, float64(n.Finished())/float64(n.Published))
}

// snapshots reads a few queues at a time under the state lock, and yields them without it. The caller may read only a queue's immutable fields,
// and must copy a snapshot to keep it.
func snapshots[T any](h *Host, all []*queue.Queue, withHolding bool, read func(*queue.Queue) T) iter.Seq2[*queue.Queue, *T] {
	const atOnce = 64
	return func(yield func(*queue.Queue, *T) bool) {
		var values []T
		for queues := range slices.Chunk(all, atOnce) {
			values = values[:0]
			h.LockQueues()
			queues = slices.DeleteFunc(queues, func(q *queue.Queue) bool {
				return h.Queues.ByID[q.ID] != q || q.Deleted() || !withHolding && q.Rules().Holds != queue.ForConsumers
			})
			for _, q := range queues {
				values = append(values, read(q))
			}
			h.UnlockQuiet()
			for i, q := range queues {
				if !yield(q, &values[i]) {
					return
				}
			}
		}
	}
}
