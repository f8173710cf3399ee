package queue

import "slices"

// A queue has demand while it has no ready message, and a consumer of priority 0 or more could take one. A federated queue fetches
// messages from other brokers only then. Links consume with priority -1, so two queues that are each other's upstream do not pass
// messages back and forth.
//
// Whatever may change the demand schedules the queue, and the dispatch compares. A queue without watchers pays one test for nil. The one
// change that goes unnoticed is that other queues use up a limit which the consumer shares with them. The next message corrects that.

// demand is the state of a queue whose demand is watched.
type demand struct {
	wanted   bool // what the watchers were told last
	watchers []*DemandWatcher
}

// DemandWatcher is told when a queue's demand changes.
type DemandWatcher struct {
	queue   *Queue
	changed func(wanted bool)
}

// WatchDemand calls changed whenever the queue's demand begins or ends, and at once if it has demand. changed runs under the state lock,
// and must not block. A stream or a deleted queue never has demand.
func (q *Queue) WatchDemand(changed func(wanted bool)) *DemandWatcher {
	if q.demand == nil {
		q.demand = &demand{}
	}
	q.reviewDemand()
	w := &DemandWatcher{queue: q, changed: changed}
	if q.demand.watchers = append(q.demand.watchers, w); q.demand.wanted {
		changed(true)
	}
	return w
}

// Stop ends the calls. It may be called once.
func (w *DemandWatcher) Stop() {
	d := w.queue.demand
	if d.watchers = slices.DeleteFunc(d.watchers, func(other *DemandWatcher) bool { return other == w }); len(d.watchers) == 0 {
		w.queue.demand = nil
	}
}

// demandMayChange has the next dispatch review the demand, if it is watched.
func (q *Queue) demandMayChange() {
	if q.demand != nil {
		q.agenda.schedule(q)
	}
}

func (q *Queue) reviewDemand() {
	if wanted := q.hasDemand(); wanted != q.demand.wanted {
		q.demand.wanted = wanted
		for _, w := range q.demand.watchers {
			w.changed(wanted)
		}
	}
}

func (q *Queue) hasDemand() bool {
	if q.consumers == 0 || q.Stream || q.paused.Load() || q.Ready() > 0 {
		return false
	}
	for _, l := range q.levels {
		if l.priority < 0 {
			break
		}
		for _, c := range l.consumers {
			if c.Active() && c.canTake() {
				return true
			}
		}
	}
	return false
}
