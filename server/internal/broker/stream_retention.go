package broker

import (
	"errors"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// retentionWorker applies the retention limits of streams. It does not share the stream reader's goroutine: it waits for the disk, and
// the disk would fill while each stream waits for the turns of many filters.
type retentionWorker struct {
	broker *Broker
	kick   chan struct{} // capacity 1
	view   *wal.View     // owned by the goroutine
	old    []oldStream   // likewise, once it runs
}

type oldStream struct {
	vhost *VHost
	queue *queue.Queue
}

func newRetentionWorker(b *Broker) *retentionWorker {
	return &retentionWorker{broker: b, kick: make(chan struct{}, 1)}
}

func (r *retentionWorker) wake() { chans.Signal(r.kick) }

func (r *retentionWorker) run(stop <-chan struct{}) {
	r.view = r.broker.log.NewView()
	r.convertOldStreams()
	var round <-chan time.Time // nil unless the history is bounded
	if bound := r.broker.cfg.MaxHistoryTime; bound > 0 {
		ticker := time.NewTicker(store.BoundRound(bound))
		defer ticker.Stop()
		round = ticker.C
		r.warnOfOverruled(bound)
	}
	for {
		select {
		case <-stop:
			return
		case <-round:
			r.shedOverdue()
			r.broker.forgetOverdue()
		case <-r.kick:
		}
		for more := true; more && !chans.Closed(stop); {
			more = false
			for vh := range r.broker.hosts {
				more = r.shed(vh) || more
			}
		}
	}
}

func (r *retentionWorker) warnOfOverruled(bound time.Duration) {
	overruled := slices.DeleteFunc(r.broker.state.HistoryTimes(), func(q pins.Queue) bool { return q.Keep <= bound.Milliseconds() })
	if len(overruled) > 0 {
		r.broker.logger.Warn("--max-history-time overrules the history-time of some queues", "queues", len(overruled), "example", overruled[0].Name)
	}
}

// shedOverdue removes the messages that have exceeded their stream's maximum age by the bound on the history. Retention alone would keep
// them for as long as they share a segment with younger ones, or are in the last.
func (r *retentionWorker) shedOverdue() {
	b := r.broker
	for vh := range b.hosts {
		ages := make(map[*queue.Queue]int64)
		for q := range vh.QueuesInTurn {
			if q.Stream && q.Rules().MaxAge > 0 {
				ages[q] = q.Rules().MaxAge
			}
		}
		for q, age := range ages {
			before, err := b.log.FindExactly(time.UnixMilli(b.Now() - age - b.cfg.MaxHistoryTime.Milliseconds()))
			vh.LockQueues()
			shed, ok := q.AsStream().OlderThan(before)
			vh.UnlockQuiet()
			if ok && err == nil && !b.handover.begun.Load() {
				_ = vh.ShedStream(b.term, q, &shed) // the next round tries again
			}
		}
	}
}

// noteIfOld notes a recovered queue if it is a stream of an older version. It must be called before run.
func (r *retentionWorker) noteIfOld(vh *VHost, q *queue.Queue) {
	if q.Stream && !q.CountsHeaders && q.AsStream().State().HeadersAfter == 0 {
		r.old = append(r.old, oldStream{vh, q})
	}
}

// convertOldStreams makes the streams of older versions count the overhead of new messages. After an error, the next start does that.
func (r *retentionWorker) convertOldStreams() {
	for _, s := range r.old {
		if state.CountHeaders(r.broker.term, s.vhost.Host.Host, s.queue, r.broker.log.Last()) != nil {
			break
		}
	}
	r.old = nil
}

// shedRetry is the delay in ms before a failed removal of a stream's messages is retried. The usual cause is a full disk.
const shedRetry = 5000

// shed removes a stream's oldest messages if they exceed its size or age limit. It returns false when there is nothing to do.
func (r *retentionWorker) shed(vh *VHost) bool {
	vh.LockQueues()
	q := vh.Queues.Agenda.TakeShedding()
	if q == nil {
		vh.UnlockQuiet()
		return false
	}
	again := int64(0)
	for again == 0 {
		shed, ok := q.AsStream().OldestSegment()
		if !ok {
			break
		}
		vh.UnlockQuiet()
		if !shed.Over {
			again = r.agesAt(&shed)
		}
		if now := r.broker.Now(); again <= now {
			again = 0
			if err := vh.ShedStream(r.broker.term, q, &shed); err != nil {
				if !errors.Is(err, ErrNotLeader) {
					r.broker.logger.Warn("stream retention failed to remove old messages", "queue", q.Name, "vhost", vh.Name, "error", err)
				}
				again = now + shedRetry
			}
		}
		vh.LockQueues()
	}
	q.AsStream().Examined(again)
	vh.UnlockAndDispatch()
	return true
}

// agesAt returns when the last message of a segment is too old. If that message cannot be read, the result may be late but is never
// early: the other messages of the segment depend on it.
func (r *retentionWorker) agesAt(shed *queue.Shed) int64 {
	defer r.view.Release()
	var published int64
	if err := r.view.Read(shed.To, func(record segment.Record) error {
		published = record.Time()
		return nil
	}); err != nil {
		r.broker.historyAwaitsRepair(shed.To)
		published = r.broker.store.LatestTimeOf(shed.To)
	}
	return published + shed.MaxAge
}
