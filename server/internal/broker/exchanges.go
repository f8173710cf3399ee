package broker

import (
	"sync"
	"sync/atomic"
	"unique"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// exchangeCounts counts what clients publish to an exchange. Messages that reach it through another exchange count there, as in
// RabbitMQ.
type exchangeCounts struct {
	name                                string
	handle                              unique.Handle[string] // of name
	in, out, awaited, returned, dropped atomic.Uint64
	earnedAt                            int64 // as in unroutableShare, which guards it

	samples *queue.Samples[ExchangeCounts] // nil until an operator asks; guarded by VHost.exchanges
}

// ExchangeCounts counts the publishes to an exchange.
type ExchangeCounts struct {
	In       uint64 // messages
	Out      uint64 // copies routed to queues
	Awaited  uint64 // messages published in confirm mode
	Returned uint64 // unroutable and returned to the publisher
	Dropped  uint64 // unroutable and dropped
}

// ExchangeActivity holds an exchange's counts now and Span ms ago. Span is 0 if there is no earlier sample.
type ExchangeActivity struct {
	Now, Before ExchangeCounts
	Span        int64
}

// exchanges holds the counts of a virtual host's exchanges that have had a publish. Only the topology lock is taken under its lock.
type exchanges struct {
	sync.Mutex
	byName map[string]*exchangeCounts
}

// countsOf returns the counts of an existing exchange. It prunes the counts of deleted exchanges when there are many.
func (vh *VHost) countsOf(name string) *exchangeCounts {
	const few = 64
	x := &vh.exchanges
	x.Lock()
	defer x.Unlock()
	if counts := x.byName[name]; counts != nil {
		return counts
	}
	if len(x.byName) >= few+2*int(vh.ExchangeCount.Load()) {
		vh.forgetExchangesLocked()
	}
	if x.byName == nil {
		x.byName = make(map[string]*exchangeCounts)
	}
	counts := &exchangeCounts{name: name, handle: unique.Make(name)}
	x.byName[name] = counts
	return counts
}

// forgetExchangesLocked drops the counts of deleted exchanges. The caller holds the lock of vh.exchanges.
func (vh *VHost) forgetExchangesLocked() {
	vh.Topology.RLock()
	defer vh.Topology.RUnlock()
	for name := range vh.exchanges.byName {
		if _, ok := vh.Topology.Router.Exchange(name); !ok {
			delete(vh.exchanges.byName, name)
		}
	}
}

// Exchanges returns the activity of each exchange that has had a publish, by name.
func (vh *VHost) Exchanges() map[string]ExchangeActivity {
	vh.connections.Lock()
	for c := range vh.connections.open {
		c.publishing.Load().flushExchange()
	}
	vh.connections.Unlock()
	x, now := &vh.exchanges, vh.broker.Now()
	x.Lock()
	defer x.Unlock()
	vh.forgetExchangesLocked()
	all := make(map[string]ExchangeActivity, len(x.byName))
	for name, c := range x.byName {
		if c.samples == nil {
			c.samples = &queue.Samples[ExchangeCounts]{}
		}
		a := ExchangeActivity{Now: ExchangeCounts{c.in.Load(), c.out.Load(), c.awaited.Load(), c.returned.Load(), c.dropped.Load()}}
		a.Before, a.Span = c.samples.Look(now, a.Now)
		all[name] = a
	}
	return all
}
