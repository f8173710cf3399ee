package broker

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The methods in this file are for package rewind, which calls them inside [Amend]. Their records take effect at the next start.

// DoubtDeliveries logs that any message so far may have been delivered. The queued ones get the redelivered flag, as after a crash. So do the
// copies that are made of them later, such as dead letters.
func (b *Broker) DoubtDeliveries() error {
	last, now := b.recovery.Log.Last, b.Now()
	b.logger.Warn("the data has gone back in time: queued messages are marked as redelivered, and stream offsets jump ahead", "record", uint64(last))
	if err := b.state.CommitRewind(b.term, last); err != nil {
		return err
	}
	return b.amendQueues(func(vh *VHost, q *queue.Queue, batch *segment.Batch) func() {
		if !q.Durable || q.Stream || q.Rules().Holds != queue.ForConsumers {
			return nil
		}
		batch.AppendHorizon(now, vh.ID, q.ID, last)
		return func() { vh.horizonLogged(q, last, "") }
	})
}

// SkipOffsets moves the end of each stream past the offsets that lost records may have used.
func (b *Broker) SkipOffsets() error {
	last, now := b.log.Last(), b.Now()
	return b.amendQueues(func(vh *VHost, q *queue.Queue, batch *segment.Batch) func() {
		if !q.Stream {
			return nil
		}
		change := q.AsStream().SkipAhead(last, now)
		vh.AppendStream(batch, q, change, now)
		return func() { vh.ChangeStream(q, change) }
	})
}

// amendQueues logs the records that add makes for each queue. add returns what must follow under the append lock, or nil.
func (b *Broker) amendQueues(add func(*VHost, *queue.Queue, *segment.Batch) (applied func())) error {
	for vh := range b.hosts {
		var all []*queue.Queue
		for _, q := range vh.Queues.ByID {
			all = append(all, q)
		}
		for some := range slices.Chunk(all, maxJournalQueues) {
			batch := segment.Batch{Vital: true} // a start needs it
			var effects []func()
			for _, q := range some {
				if applied := add(vh, q, &batch); applied != nil {
					effects = append(effects, applied)
				}
			}
			if len(effects) == 0 {
				continue
			}
			if err := b.term.AppendIf(&batch, nil, func(segment.LSN) {
				for _, applied := range effects {
					applied()
				}
			}); err != nil {
				return err
			}
		}
	}
	return nil
}
