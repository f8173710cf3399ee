package broker

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// destinations counts how many messages go from an exchange to each queue, while somebody looks at it: for that each message has to be
// looked at. Its lock is a leaf.
type destinations struct {
	until atomic.Int64 // ms: nobody looks at any exchange of the virtual host after that

	sync.Mutex
	byExchange map[string]*destinationsOf
}

type destinationsOf struct {
	until   int64
	to      map[*queue.Queue]uint64
	nowhere uint64
	samples queue.Samples[Destinations]
}

// Destinations is how many messages went from an exchange to each queue since somebody began to look.
type Destinations struct {
	To      map[*queue.Queue]uint64
	Nowhere uint64 // reached no queue
}

// looksLast is for how long a look lasts, in ms. Who wants to know more looks again.
const looksLast = 30_000

// runToSame is messages in a row that a connection has published to one exchange and that went to the same queues. Owned by the
// connection's reader.
type runToSame struct {
	from *exchangeCounts
	to   *state.Route
	n    uint64
}

// countDestinations counts a message that goes from the last exchange to some queues.
func (c *Connection) countDestinations(to *state.Route) {
	if r := &c.toSame; r.from != c.routes.exchange || r.to != to {
		c.tellDestinations()
		r.from, r.to = c.routes.exchange, to
	}
	c.toSame.n++
}

// tellDestinations adds up the messages that were counted.
func (c *Connection) tellDestinations() {
	r := c.toSame
	c.toSame = runToSame{}
	if r.n == 0 {
		return
	}
	f := &c.vhost.destinations
	f.Lock()
	defer f.Unlock()
	x := f.byExchange[r.from.name]
	if x == nil {
		return
	}
	if x.until < c.vhost.broker.Now() {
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

// Destinations returns how many messages go from an exchange to each queue now, and what it was before the last span ms. Counting begins with
// the first look, whose span is 0, and ends half a minute after the last.
func (vh *VHost) Destinations(exchange string) (now, before Destinations, span int64) {
	f, at := &vh.destinations, vh.broker.Now()
	f.Lock()
	defer f.Unlock()
	f.until.Store(at + looksLast)
	x := f.byExchange[exchange]
	if x == nil || x.until < at {
		if f.byExchange == nil {
			f.byExchange = make(map[string]*destinationsOf)
		}
		maps.DeleteFunc(f.byExchange, func(_ string, old *destinationsOf) bool { return old.until < at })
		x = &destinationsOf{to: make(map[*queue.Queue]uint64)}
		f.byExchange[exchange] = x
	}
	x.until = at + looksLast
	now = Destinations{maps.Clone(x.to), x.nowhere}
	before, span = x.samples.Look(at, now)
	return now, before, span
}
