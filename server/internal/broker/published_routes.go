package broker

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// destinations counts the messages from an exchange to each queue. That has a cost per message, so it counts only while an operator
// watches the exchange. Its lock is a leaf.
type destinations struct {
	until atomic.Int64 // when the last watch in the virtual host ends, in ms

	sync.Mutex
	byExchange map[string]*destinationsOf
}

type destinationsOf struct {
	until   int64
	to      map[*queue.Queue]uint64
	nowhere uint64
	samples queue.Samples[Destinations]
}

// Destinations counts the messages from an exchange to each queue since the watch began.
type Destinations struct {
	To      map[*queue.Queue]uint64
	Nowhere uint64 // reached no queue
}

// watchPeriod is how long an exchange stays watched after a request, in ms.
const watchPeriod = 30_000

// routeRun counts consecutive messages with the same exchange and route.
type routeRun struct {
	from *exchangeCounts
	to   *state.Route
	n    uint64
}

// routeCounts counts a connection's publishes by exchange and route until the next flush. The connection's reader owns it.
type routeCounts struct {
	conn         *Connection
	sources      []routeRun // for the queues, which count their messages by exchange
	destinations routeRun   // for the exchange, while it is watched
}

func (rc *routeCounts) pending() bool { return len(rc.sources) > 0 }

// countDestinations counts a message while an exchange is watched.
func (rc *routeCounts) countDestinations(from *exchangeCounts, to *state.Route) {
	if r := &rc.destinations; r.from != from || r.to != to {
		rc.flushDestinations()
		r.from, r.to = from, to
	}
	rc.destinations.n++
}

// flushDestinations adds the current run to the counts of its exchange.
func (rc *routeCounts) flushDestinations() {
	r := rc.destinations
	if r.n == 0 {
		return
	}
	rc.destinations = routeRun{}
	f := &rc.conn.vhost.destinations
	f.Lock()
	defer f.Unlock()
	x := f.byExchange[r.from.name]
	if x == nil {
		return
	}
	if x.until < rc.conn.vhost.broker.Now() {
		delete(f.byExchange, r.from.name)
		return
	}
	for _, q := range r.to.Clients() {
		x.to[q] += r.n
	}
	if !r.to.Reached() {
		x.nowhere += r.n
	}
}

// Destinations returns an exchange's counts now and span ms ago. Counting begins with the first call, whose span is 0, and ends half a
// minute after the last.
func (vh *VHost) Destinations(exchange string) (now, before Destinations, span int64) {
	f, at := &vh.destinations, vh.broker.Now()
	f.Lock()
	defer f.Unlock()
	f.until.Store(at + watchPeriod)
	x := f.byExchange[exchange]
	if x == nil || x.until < at {
		if f.byExchange == nil {
			f.byExchange = make(map[string]*destinationsOf)
		}
		maps.DeleteFunc(f.byExchange, func(_ string, old *destinationsOf) bool { return old.until < at })
		x = &destinationsOf{to: make(map[*queue.Queue]uint64)}
		f.byExchange[exchange] = x
	}
	x.until = at + watchPeriod
	now = Destinations{maps.Clone(x.to), x.nowhere}
	before, span = x.samples.Look(at, now)
	return now, before, span
}

// maxRuns is how many runs a connection collects before it takes the state lock only to count them.
const maxRuns = 256

// countSource counts a message for the queues on its route, under the name of its exchange. The queues learn of it with the next flush.
func (rc *routeCounts) countSource(from *exchangeCounts, to *state.Route) {
	if n := len(rc.sources); n > 0 && rc.sources[n-1].to == to && rc.sources[n-1].from == from {
		rc.sources[n-1].n++
		return
	}
	if len(rc.sources) == maxRuns {
		rc.flushSources()
	}
	rc.sources = append(rc.sources, routeRun{from, to, 1})
}

// flushSources passes the counts to the queues.
func (rc *routeCounts) flushSources() {
	if len(rc.sources) > 0 {
		rc.conn.vhost.LockQueues()
		rc.flushSourcesLocked()
		rc.conn.vhost.UnlockQuiet()
	}
}

func (rc *routeCounts) flushSourcesLocked() {
	for _, r := range rc.sources {
		for _, q := range r.to.Clients() {
			q.Stats().CountFrom(r.from.handle, r.n)
		}
	}
	clear(rc.sources)
	rc.sources = rc.sources[:0]
}
