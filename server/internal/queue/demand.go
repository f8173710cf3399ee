package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/index"
)

// A consumer is willing while it is active and has room. A message that its group does not hold back goes to a willing consumer that wants
// it, of the highest priority that has one. A willing consumer for which the queue has nothing is idle, however many messages are ready.
//
// The idle consumers of priority 0 or more are the queue's demand, for which a federated queue fetches messages from other brokers. Links
// consume with priority -1, so links alone pass no messages around.
//
// Whatever may change the demand schedules the queue, and the dispatch compares. A queue without watchers pays one test for nil. The one
// change that goes unnoticed is that other queues use up a limit which the consumer shares with them. The next message corrects that.

// willing reports whether a subscribed consumer may be given a message.
func (c *Consumer) willing() bool {
	return (!c.queue.rules.SingleActive || c.queue.consumers.activeNow() == c) && c.canTake()
}

// Demand says which messages a queue could deliver at once. The zero value is no demand. Its slices are immutable.
type Demand struct {
	// Any is set if a consumer without a selector is idle.
	Any bool
	// Consumers otherwise has the idle consumers. If there are any, the willing links of downstream queues follow them.
	Consumers []*Consumer
	// Crowded is set if the queue has a backlog, and should fetch only messages that Consumers are certain to want.
	Crowded bool
	// Subscribed counts the consumers of priority 0 or more, idle or not, if there are Consumers.
	Subscribed int
	// Upstreams has the names of all watchers.
	Upstreams []string
}

// Exists reports whether a consumer is idle.
func (d *Demand) Exists() bool { return d.Any || len(d.Consumers) > 0 }

// demand is the state of a queue whose demand is watched.
type demand struct {
	q        *Queue
	reported Demand
	watchers []*DemandWatcher
	served   bool        // the current dispatch has handed out all that it can
	scratch  []*Consumer // reused by find
}

// DemandWatcher is notified when a queue's demand changes.
type DemandWatcher struct {
	queue    *Queue
	upstream string
	changed  func(Demand)
}

// WatchDemand calls changed whenever the queue's demand changes, and with the next dispatch if it has demand. upstream names the queue from
// which the caller fetches messages. changed runs under the state lock, and must not block. A stream or a deleted queue never has demand.
func (q *Queue) WatchDemand(upstream string, changed func(Demand)) *DemandWatcher {
	if q.demand == nil {
		q.demand = &demand{q: q}
	}
	w := &DemandWatcher{queue: q, upstream: upstream, changed: changed}
	q.demand.setWatchers(append(q.demand.watchers, w))
	return w
}

// Stop ends the calls. It may be called once.
func (w *DemandWatcher) Stop() {
	w.queue.demand.setWatchers(slices.DeleteFunc(w.queue.demand.watchers, func(other *DemandWatcher) bool { return other == w }))
}

func (d *demand) setWatchers(watchers []*DemandWatcher) {
	if d.q.declines != nil { // mayBounce may change
		d.q.rescan()
		d.q.declines.restoreAside()
		d.q.wake()
	}
	if d.watchers, d.reported.Upstreams = watchers, nil; len(watchers) == 0 {
		d.q.demand = nil
	} else {
		d.mayChange()
	}
}

// mayChange has the next dispatch review the demand. d may be nil.
func (d *demand) mayChange() {
	if d != nil {
		d.q.agenda.schedule(d.q)
	}
}

func (d *demand) setServed(served bool) { d.served = served }

// review notifies the watchers after a dispatch that has changed the demand.
func (d *demand) review() {
	served := take(&d.served)
	if d.q.scheduled { // the dispatch is not over
		return
	}
	now := d.find(d.scratch, served)
	d.scratch = now.Consumers[:0]
	defer clear(now.Consumers)
	newWatchers := d.reported.Upstreams == nil && now.Exists()
	if !newWatchers && now.Any == d.reported.Any && now.Crowded == d.reported.Crowded && now.Subscribed == d.reported.Subscribed &&
		slices.Equal(now.Consumers, d.reported.Consumers) {
		return
	}
	if now.Consumers, now.Upstreams = slices.Clone(now.Consumers), d.reported.Upstreams; newWatchers {
		for _, w := range d.watchers {
			now.Upstreams = append(now.Upstreams, w.upstream)
		}
	}
	d.reported = now
	for _, w := range d.watchers {
		w.changed(now)
	}
}

// find returns the demand without its Upstreams, and uses an empty slice for its Consumers.
func (d *demand) find(consumers []*Consumer, served bool) Demand {
	if d.q.consumers.len() == 0 || d.q.Stream || d.q.paused.Load() || d.q.seeking != NotSeeking || d.q.Err() != nil {
		return Demand{}
	}
	empty, crowded, subscribed := d.q.Ready() == 0, d.crowded(), 0
	for c := range d.q.consumers.each {
		if c.Priority >= 0 {
			subscribed++
		} else if len(consumers) == 0 {
			break
		}
		switch {
		case c.Priority < 0:
			c.idle = c.Federates && c.willing()
		case !c.willing() || c.Selector == nil && crowded:
			c.idle = false
		case served && d.q.line.isReserving(c): // undecided, as after each arrival; a change would restart the links' consumers
		default:
			c.idle = empty || served
		}
		if c.idle && c.Selector == nil && c.Priority >= 0 {
			return Demand{Any: true}
		} else if c.idle {
			consumers = append(consumers, c)
		}
	}
	if len(consumers) == 0 {
		return Demand{}
	}
	return Demand{Consumers: consumers, Crowded: crowded, Subscribed: subscribed}
}

// A queue stops fetching in the hope of a deliverable message once it has this many that no selector wants, or that wait for their groups.
const (
	maxUnwanted = 1000
	maxBlocked  = 10_000
)

// crowded reports whether the queue must not fetch messages that may stay in it.
func (d *demand) crowded() bool {
	r, ready := d.q.rules, d.q.Ready()
	messages, bytes := d.q.limits.Length()
	switch {
	case ready == 0:
		return false
	case !r.Rejects && (r.MaxLength >= 0 && 2*int64(messages) > r.MaxLength || r.MaxBytes >= 0 && 2*bytes > r.MaxBytes):
		return true // the limit would drop messages that are safe at the upstream; the other half is for those on their way
	case !r.Groups:
		return ready >= maxUnwanted
	}
	blocked, _ := d.q.waits.count(index.StateRetryInGroup) // a retry can take days, and must not delay the groups behind it
	return ready >= maxBlocked && blocked == 0 || !d.q.keys.grouped().mayScan()
}
