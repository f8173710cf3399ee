package broker

import (
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Published counts publishes and their outcomes.
type Published struct {
	Messages  uint64
	Awaited   uint64 // messages published in confirm mode
	Confirmed uint64
	Returned  uint64 // unroutable and returned to the publisher
	Dropped   uint64 // unroutable and dropped
	Routed    uint64 // copies: each message once for each queue that it was routed to
	Sizes     Sizes
}

// Sizes is a histogram of body sizes. Counts[i] is the bucket that ends at SizeLimits[i] bytes; the last bucket has no limit.
type Sizes struct {
	Counts [len(SizeLimits) + 1]uint64
	Bytes  uint64
}

// SizeLimits are the limits of RabbitMQ's buckets.
var SizeLimits = [...]uint64{100, 1000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000}

// Add adds o to p.
func (p *Published) Add(o Published) {
	p.Messages += o.Messages
	p.Awaited += o.Awaited
	p.Confirmed += o.Confirmed
	p.Returned += o.Returned
	p.Dropped += o.Dropped
	p.Routed += o.Routed
	p.Sizes.add(&o.Sizes)
}

func (s *Sizes) add(o *Sizes) {
	s.Bytes += o.Bytes
	for i := range o.Counts {
		s.Counts[i] += o.Counts[i]
	}
}

// publishCounts is [Published] of one connection. The reader counts without locks. It flushes the counts with each batch, and when the
// channel or exchange changes.
type publishCounts struct {
	// Owned by the connection's reader: the counts since the last flush, all of one channel and one exchange. Most
	// messages are like the one before, so they are counted in runs.
	kind                                publishKind
	run                                 uint64 // consecutive messages of this kind
	messages, returned, dropped, routed uint64
	sizes                               Sizes
	decisions                           uint64 // of transactions; they belong to no exchange

	// The lock is a leaf and rarely contended, so it costs less than an atomic for each count.
	flushed struct {
		sync.Mutex
		all Published // without Messages, which are the sum of sizes, and Confirmed

		// Counts not yet added to the exchange's. All publishers share those, so a flush does not update them.
		exchange    *exchangeCounts
		forExchange ExchangeCounts
	}
	confirmed  atomic.Uint64 // written by the reader and the log's syncer
	publishers atomic.Int32  // channels that have published
}

// publishKind holds the properties by which a message is counted.
type publishKind struct {
	session  *Session
	exchange *exchangeCounts
	size     uint64 // of the body
	queues   int
}

// count counts a message. The fields are compared singly, which is inlined.
func (p *publishCounts) count(s *Session, to *exchangeCounts, size uint64, queues int) {
	if a := &p.kind; a.size != size || a.queues != queues || a.exchange != to || a.session != s {
		p.begin(publishKind{s, to, size, queues})
	}
	p.run++
}

// countMany counts the messages of bundles, each with their average size.
func (p *publishCounts) countMany(s *Session, to *exchangeCounts, messages, bytes int) {
	p.count(s, to, uint64(bytes/messages), 1)
	p.run += uint64(messages - 1)
}

// countDecision counts a decision as a publish of its session, because its confirm is counted too. Decisions alternate with messages, so
// it leaves their run alone. unlisted stands in for an exchange if there is no run.
func (p *publishCounts) countDecision(s *Session, unlisted *exchangeCounts) {
	if p.kind.session != s {
		p.begin(publishKind{session: s, exchange: unlisted})
	}
	p.decisions++
}

func (p *publishCounts) countConfirmed(n uint64) { p.confirmed.Add(n) }

func (p *publishCounts) begin(next publishKind) {
	if p.kind.session == next.session && p.kind.exchange == next.exchange {
		p.endRun()
	} else {
		p.flush()
	}
	p.kind = next
}

// endRun adds the current run to the reader's totals.
func (p *publishCounts) endRun() {
	p.messages += p.run
	p.routed += p.run * uint64(p.kind.queues)
	p.sizes.Bytes += p.run * p.kind.size
	i := 0
	for i < len(SizeLimits) && p.kind.size > SizeLimits[i] {
		i++
	}
	p.sizes.Counts[i] += p.run
	p.run = 0
}

// flush makes the reader's counts visible to other goroutines.
func (p *publishCounts) flush() {
	if p.run > 0 {
		p.endRun()
	}
	all := p.messages + p.decisions
	if all == 0 {
		return
	}
	p.sizes.Counts[0] += p.decisions
	if p.returned|p.dropped > 0 {
		p.dropped -= min(p.returned, p.dropped) // a message that is returned was counted as dropped first
		p.kind.session.published.returned.Add(p.returned)
		p.kind.session.published.dropped.Add(p.dropped)
	}
	if p.kind.session.published.messages.Add(all) == all {
		p.publishers.Add(1)
	}
	b := &p.flushed
	b.Lock()
	if b.exchange != p.kind.exchange {
		p.flushExchangeLocked()
		b.exchange = p.kind.exchange
	}
	b.forExchange.In += p.messages
	b.forExchange.Out += p.routed
	b.forExchange.Returned += p.returned
	b.forExchange.Dropped += p.dropped
	if p.kind.session.Confirms.isEnabled() {
		b.all.Awaited += all
		b.forExchange.Awaited += p.messages
	}
	b.all.Routed += p.routed
	b.all.Returned += p.returned
	b.all.Dropped += p.dropped
	b.all.Sizes.add(&p.sizes)
	b.Unlock()
	p.messages, p.decisions, p.returned, p.dropped, p.routed, p.sizes = 0, 0, 0, 0, 0, Sizes{}
}

// flushExchange adds the flushed counts to those of their exchange.
func (p *publishCounts) flushExchange() {
	p.flushed.Lock()
	defer p.flushed.Unlock()
	p.flushExchangeLocked()
}

func (p *publishCounts) flushExchangeLocked() {
	b := &p.flushed
	if b.forExchange == (ExchangeCounts{}) {
		return
	}
	b.exchange.in.Add(b.forExchange.In)
	b.exchange.out.Add(b.forExchange.Out)
	b.exchange.awaited.Add(b.forExchange.Awaited)
	b.exchange.returned.Add(b.forExchange.Returned)
	b.exchange.dropped.Add(b.forExchange.Dropped)
	b.forExchange = ExchangeCounts{}
}

// leave flushes the counts of a channel that closes.
func (p *publishCounts) leave(s *Session) {
	if p == &nothingPublished {
		return
	}
	p.flush()
	p.flushExchange()
	p.kind = publishKind{}
	if s.published.messages.Swap(0) > 0 {
		p.publishers.Add(-1)
	}
}

// Published returns what the connection has published so far.
func (c *Connection) Published() Published {
	b := &c.publishing.Load().flushed
	b.Lock()
	p := b.all
	b.Unlock()
	p.Confirmed = c.publishing.Load().confirmed.Load()
	for _, n := range p.Sizes.Counts {
		p.Messages += n
	}
	return p
}

// Published returns the counts of the virtual host's open and closed connections.
func (vh *VHost) Published() (all Published) {
	counts, _ := vh.clientCounts()
	for _, p := range counts.published {
		all.Add(p)
	}
	return all
}

// countUnroutable notes a message that reaches no queue. Operators hear of one in a transaction only at the commit; tx may be nil.
func (c *Connection) countUnroutable(p *message.Message, tx *transaction) {
	c.publishing.Load().dropped++
	if tx == nil {
		noteUnroutable(c.host, p)
	} else if !needsNoQueue(p) {
		tx.noteUnroutable(p)
	}
	c.vhost.broker.state.NoteActivity()
}

// SentBack counts the last publish as returned to its publisher.
func (c *Connection) SentBack() { c.publishing.Load().returned++ }

// CountPublished is how many messages the channel has published, as of the last flush.
func (s *Session) CountPublished() uint64 { return s.published.messages.Load() }

// countPublish counts and traces a publish that has passed all checks.
func (s *Session) countPublish(p *message.Message, route *state.Route) {
	c := s.connection
	c.publishing.Load().count(s, c.routes.lastExchange(), p.Header.BodySize, len(route.Queues))
	if p.Time < c.vhost.destinations.until.Load() {
		c.routeCounts.countDestinations(c.routes.lastExchange(), route)
	}
}

// nothingPublished is the zero count shared by idle connections that have never published.
var nothingPublished publishCounts

// openPublishers returns how many of the open channels have published.
func (p *publishCounts) openPublishers() int { return int(p.publishers.Load()) }
