package broker

import (
	"context"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A handover, or the stop of a relay, first waits for running jobs: see [queue.WindDown]. While a lasting job keeps it waiting, quick
// consumers are served. Otherwise they are held back too, so that the last acks arrive and the wait ends.

const (
	// windDownInterval is the time between two reviews. Each visits every channel, and the wait may be long.
	windDownInterval = 25 * time.Millisecond
	// lastJobTime is the end of a wait, in which no job begins that may be long. It fits a job of ten seconds, and is at most half of the wait.
	lastJobTime = 11 * time.Second
	// replyTime is how long a reply may follow the last ack.
	replyTime = 100 * time.Millisecond
)

// windDown is one wait for jobs. It is immutable.
type windDown struct {
	broker  *Broker
	relayed bool      // it concerns only the clients of relays that are stopping
	began   int64     // by the broker's clock
	lateAt  time.Time // see [queue.WindDown.Late]; zero if the wait has no limit
}

// windDownState is the result of a review.
type windDownState struct {
	queue.Jobs
	callers bool // a client may be waiting for a reply that the disconnect would drop
}

// newWindDown begins a wait that ends at the deadline of ctx.
func newWindDown(ctx context.Context, b *Broker, relayed bool) *windDown {
	w := &windDown{broker: b, relayed: relayed, began: b.Now()}
	if due, ok := ctx.Deadline(); ok {
		w.lateAt = due.Add(-min(lastJobTime, time.Until(due)/2))
	}
	return w
}

// handoverWindDown returns the wind-down of all clients, and begins it if necessary.
func (b *Broker) handoverWindDown(ctx context.Context) *windDown {
	b.handover.windDown.CompareAndSwap(nil, newWindDown(ctx, b, false))
	return b.handover.windDown.Load()
}

// HoldLongJobs keeps new jobs from slow consumers, and serves the quick ones until ctx or the term ends. It is for a leader that will call
// FinishDeliveries, but must first wait for something else. The deadline of ctx is that of both waits.
func (b *Broker) HoldLongJobs(ctx context.Context) {
	w := b.handoverWindDown(ctx)
	for !b.term.Ended() && !b.handover.finishing.Load() {
		w.review(queue.WindDown{ServesQuick: true})
		if !chans.Sleep(ctx, windDownInterval) {
			return
		}
	}
}

// FinishDeliveries waits until no job is running, or until ctx or the term ends. Meanwhile slow consumers get no new jobs, and clients are
// otherwise served as usual. Only a cluster's leader may call it, and must call Drain next.
func (b *Broker) FinishDeliveries(ctx context.Context) {
	b.handover.finishing.Store(true)
	b.handoverWindDown(ctx).awaitJobs(ctx)
}

// awaitJobs returns when no job is running and none can begin, or when ctx or the term ends.
func (w *windDown) awaitJobs(ctx context.Context) {
	var found windDownState
	for servesQuick := false; ctx.Err() == nil && !w.broker.term.Ended(); chans.Sleep(ctx, windDownInterval) {
		found = w.review(queue.WindDown{ServesQuick: servesQuick})
		if !servesQuick && !found.Any {
			if found.callers {
				chans.Sleep(ctx, replyTime)
			}
			return
		}
		servesQuick = found.Lasting
	}
	if found.Lasting && ctx.Err() == context.DeadlineExceeded {
		w.broker.logger.Warn("the wait for running jobs has run out, so their messages will be redelivered; " +
			"raise --cluster-handover-wait, or lower the consumers' prefetch")
	}
}

// review gives the sessions their rules, and looks at their jobs.
func (w *windDown) review(rules queue.WindDown) (all windDownState) {
	rules.Late = !w.lateAt.IsZero() && time.Now().After(w.lateAt)
	rules.DropsTransient = w.broker.handover.windDown.Load() != nil
	for vh := range w.broker.hosts {
		clients := vh.openConnections()
		vh.LockQueues()
		found := w.reviewLocked(clients, rules)
		vh.UnlockAndDispatch()
		all.add(found)
	}
	return all
}

// reviewLocked is review for the clients of one virtual host.
func (w *windDown) reviewLocked(clients []*Connection, rules queue.WindDown) (found windDownState) {
	now := w.broker.Now()
	for _, c := range clients {
		draining := c.draining()
		if w.relayed && !draining {
			continue
		}
		for _, s := range c.sessions {
			if w.relayed == draining || !s.WindsDown() { // a relay's stop comes before the handover
				s.WindDown(rules, now)
			}
			found.add(windDownState{s.ReviewJobs(now), s.MayAwaitReply() || s.Replies.consuming()})
		}
	}
	if w.relayed && found.callers && slices.ContainsFunc(clients, w.hasEarlierJobLocked) { // its worker may be on another node
		found.Jobs = queue.Jobs{Any: true, Lasting: true}
	}
	return found
}

func (w *windDown) hasEarlierJobLocked(c *Connection) bool {
	return slices.ContainsFunc(c.sessions, func(s *Session) bool { return s.HasJobFrom(w.began) })
}

func (s *windDownState) add(more windDownState) {
	s.Any, s.Lasting, s.callers = s.Any || more.Any, s.Lasting || more.Lasting, s.callers || more.callers
}

// windsDown reports whether a handover or a relay's stop is about to close the connection.
func (c *Connection) windsDown() bool {
	h := &c.vhost.broker.handover
	return h.windDown.Load() != nil || h.paused.Load() || c.draining()
}
