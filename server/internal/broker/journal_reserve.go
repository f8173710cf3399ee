package broker

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Much of the journal serves only the history: the names of consumers and publishers, plain requeues, and the settlements of messages that
// a restart removes anyway. A batch with such records may not use the reserve of a full disk. If the log refuses it, the writer replaces it
// with the records that a restart needs, and those may.

// essentials lists the settlements of the writer's batch that a restart needs.
type essentials struct {
	heads  []essentialHead
	ranges []segment.Range

	others bool        // the batch has records that serve only the history
	newest segment.LSN // no message that those records remove has entered its queue later
}

type essentialHead struct {
	segment.SettleHead
	end int // of its ranges
}

// add notes what a queue's journal holds, before it is taken. It returns scratch. The state lock is held.
func (e *essentials) add(vh *VHost, q *queue.Queue, now int64, scratch []segment.Range) []segment.Range {
	if some, newest := q.HistoryOnly(); some {
		e.others, e.newest = true, max(e.newest, newest)
	}
	return q.EachEssential(scratch, func(by *queue.ConsumerRef, what queue.Settlement, ranges []segment.Range) {
		head := settleHead(vh, q, what, now)
		if by != nil {
			head.Consumer.LSN, _, _ = by.Named()
		}
		e.ranges = append(e.ranges, ranges...)
		e.heads = append(e.heads, essentialHead{head, len(e.ranges)})
	})
}

func (e *essentials) reset() { *e = essentials{heads: e.heads[:0], ranges: e.ranges[:0]} }

func settleHead(vh *VHost, q *queue.Queue, what queue.Settlement, now int64) segment.SettleHead {
	return segment.SettleHead{Time: now, VHost: vh.ID, Queue: q.ID, Reason: what.Reason, Mark: what.Mark, Wait: what.Wait}
}

// dropHistory rebuilds the batch without the records that serve only the history.
//
// The log must then withdraw its promise to have every settlement. One record covers all messages so far, and no new ones arrive while the
// disk is full, so that record does not repeat.
func (w *journalWriter) dropHistory() {
	e, vh, now := &w.essentials, w.host, w.broker.Now()
	w.batch.Reset()
	w.names.Reset()
	if w.resumed != 0 || e.newest != 0 && e.newest >= w.broker.state.History().SettledFrom {
		w.appendResumed()
	}
	from := 0
	for _, head := range e.heads {
		w.batch.AppendSettled(head.SettleHead, e.ranges[from:head.end])
		from = head.end
	}
	for _, r := range w.raises {
		w.batch.AppendHorizonWithGaps(now, vh.ID, r.queue.ID, r.to, r.gaps)
	}
	for _, p := range w.places {
		vh.AppendStream(&w.batch, p.stream, p.change, now)
	}
	e.reset()
}

// appendResumed adds the record which says that earlier messages may lack their settlements.
func (w *journalWriter) appendResumed() {
	w.resumed = w.broker.log.Last() + 1
	w.broker.state.AppendSettledFrom(&w.batch, w.resumed)
}
