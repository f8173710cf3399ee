package broker

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// Rate limits. A user or a virtual host may be limited in the messages or bytes it publishes per second. All its
// connections share the limit: each pays after it has published, and pauses while the limit is in debt. So no message
// is refused, and earlier publishes are still confirmed.
//
// Without a limit, the cost is one comparison per buffer read and one per message.
const (
	// rateCredit is how much unused rate a limit saves up: bursts of up to one second's worth are not slowed down.
	rateCredit = time.Second
	// rateDebt caps the cost of one message, since a limit may be as low as one byte per second.
	rateDebt = 24 * time.Hour
	// forever is the wait imposed by a limit of 0.
	forever = time.Duration(math.MaxInt64 / 2)
	// ratePortion is how much of its limit a connection may use between payments, which have a cost of their own.
	ratePortion = 10 * time.Millisecond
	// diskPortion is the same in bytes for the limit of a nearly full disk.
	diskPortion = 256 << 10
	// shortestPause is the shortest pause. A smaller debt is carried over to the next payment.
	shortestPause = 5 * time.Millisecond
	// pauseShownFor is how long a connection is still reported as throttled after a pause, in ms, as in RabbitMQ. A throttled
	// connection alternates between reading and pausing, so its reported state would otherwise flicker.
	pauseShownFor = 5000
)

// DiskLimit is the result of [Quota.PausedBy] while publishers wait for compaction.
const DiskLimit = "the compaction of a nearly full disk"

// rateLimit limits the publish rate of a user or virtual host, or the bytes that a virtual host stores. It is safe for concurrent use.
type rateLimit struct {
	// Immutable.
	name access.Limit
	of   string // owner, such as "user ann"
	rate int64  // messages or bytes per second, or bytes stored; 0 allows nothing

	paid atomic.Int64 // time at which the debt is paid off
}

// String names the limit and its owner. Only the disk's limit has no owner.
func (l *rateLimit) String() string {
	if l.of == "" {
		return DiskLimit
	}
	return fmt.Sprintf("%s %d of %s", l.name, l.rate, l.of)
}

// take pays for n messages or bytes and returns the delay until the limit allows the next one. now may be relative to
// any fixed time.
func (l *rateLimit) take(n int64, now time.Duration) time.Duration {
	if l.rate == 0 {
		return forever
	}
	return l.takeAt(l.rate, n, now)
}

// takeAt is take for a rate that changes.
func (l *rateLimit) takeAt(rate, n int64, now time.Duration) time.Duration {
	for {
		before := l.paid.Load()
		after := max(before, int64(now-rateCredit)) + int64(min(float64(n)/float64(rate)*float64(time.Second), float64(rateDebt)))
		after = min(after, int64(now+rateDebt))
		if l.paid.CompareAndSwap(before, after) {
			return time.Duration(after) - now
		}
	}
}

// portion returns how much may be published between payments.
func (l *rateLimit) portion() int64 { return l.rate / int64(time.Second/ratePortion) }

// rateKey identifies a rate limit by kind and owner.
type rateKey struct {
	name   access.Limit
	ofUser bool // the owner is a user, not a virtual host
	owner  string
}

// rateLimitOf returns the limit for k, or nil if there is none. Its debt outlives the connections that caused it, so a
// client gains nothing by reconnecting. Changing a limit resets its debt.
func (p *connected) rateLimitOf(s *access.State, k rateKey) *rateLimit {
	rate, limited := k.in(s)
	l := p.rates[k]
	switch {
	case !limited:
		delete(p.rates, k)
		return nil
	case l != nil && l.rate == rate:
		return l
	}
	l = &rateLimit{name: k.name, of: "vhost " + k.owner, rate: rate}
	if k.ofUser {
		l.of = "user " + k.owner
	}
	l.paid.Store(math.MinInt64 / 2)
	p.rates[k] = l
	return l
}

func (k *rateKey) in(s *access.State) (rate int64, limited bool) {
	if k.ofUser {
		return s.UserLimit(k.owner, k.name)
	}
	return s.VHostLimit(k.owner, k.name)
}

// rateLimitsOf returns the limits on messages, bytes and stored bytes for a user in a virtual host. The first call
// after a change drops the limits that no longer exist.
func (p *connected) rateLimitsOf(s *access.State, generation uint64, who access.Subject) (messages, bytes []*rateLimit, stored *rateLimit) {
	p.Lock()
	defer p.Unlock()
	if p.ratesAsOf != generation {
		p.ratesAsOf = generation
		for k := range p.rates {
			if _, limited := k.in(s); !limited {
				delete(p.rates, k)
			}
		}
	}
	find := func(name access.Limit) (all []*rateLimit) {
		for _, k := range []rateKey{{name, true, who.User}, {name, false, who.VHost}} {
			if l := p.rateLimitOf(s, k); l != nil {
				all = append(all, l)
			}
		}
		return all
	}
	return find(access.MaxPublishRate), find(access.MaxPublishBytes), p.rateLimitOf(s, rateKey{access.MaxStoredBytes, false, who.VHost})
}

// Quota enforces the limits of a connection's user and virtual host on publish rates, stored bytes and index memory.
type Quota struct {
	conn *Connection

	// Owned by the connection's reader.
	generation      uint64 // generation of the access state that the limits came from
	messages, bytes []*rateLimit
	stored          *rateLimit // nil if there is no limit
	headroom        headroom
	unpaid          struct{ messages, bytes int64 }
	portion         struct{ messages, bytes int64 }

	// For operators.
	pausedBy    atomic.Pointer[rateLimit] // the limit that last throttled the connection
	pausedUntil atomic.Int64              // end of that pause, in ms
}

// Limited reports whether the connection has a publish rate limit, its virtual host's index is full, or compaction is behind. If so, the front
// end must report each publish with [Quota.Spend]. A changed limit takes effect at the next call.
func (q *Quota) Limited() bool {
	if generation := q.conn.Permits.Generation(); generation != q.generation {
		q.refresh(generation)
	}
	return len(q.messages)+len(q.bytes) > 0 || q.stored != nil || q.IndexFull() || q.conn.vhost.broker.store.Compactor.MayLimitPublishers()
}

// IndexFull reports whether the connection must pause after its next publish, until the virtual host's index has room. Unlike the other
// limits, that can change between two reads.
func (q *Quota) IndexFull() bool { return q.conn.host.IndexMemory.Full() && !q.conn.operator }

func (q *Quota) refresh(generation uint64) {
	q.generation, q.messages, q.bytes, q.stored = generation, nil, nil, nil
	b, who := q.conn.vhost.broker, q.conn.Permits.Subject()
	if s := b.state.Control.State(); !q.conn.operator && s.LimitsRate(who) {
		q.messages, q.bytes, q.stored = b.connected.rateLimitsOf(s, generation, who)
	}
	q.portion.messages, q.portion.bytes = portionOf(q.messages), portionOf(q.bytes)
	if q.stored != nil {
		q.portion.bytes = min(q.portion.bytes, storedPortion, q.stored.rate)
	}
}

func portionOf(limits []*rateLimit) int64 {
	least := int64(math.MaxInt64)
	for _, l := range limits {
		least = min(least, l.portion())
	}
	return least
}

// Spend records a published message and reports whether it is time to call [Quota.Pay].
func (q *Quota) Spend(bytes int) bool { return q.SpendMany(1, bytes) }

// SpendMany is Spend for several messages.
func (q *Quota) SpendMany(messages, bytes int) bool {
	q.unpaid.messages += int64(messages)
	q.unpaid.bytes += int64(bytes)
	return q.unpaid.messages >= q.portion.messages || q.unpaid.bytes >= q.portion.bytes || q.IndexFull() ||
		q.unpaidOnDisk() >= diskPortion && q.conn.vhost.broker.store.Compactor.MayLimitPublishers()
}

// unpaidOnDisk returns roughly how much of the log the unpaid messages take.
func (q *Quota) unpaidOnDisk() int64 { return q.unpaid.bytes + 96*q.unpaid.messages }

// Pay charges recent publishes to the limits and returns how long the connection must pause before it publishes more.
func (q *Quota) Pay() time.Duration {
	now, wait := time.Since(q.conn.vhost.broker.connected.since), time.Duration(0)
	pay := func(limits []*rateLimit, n int64) {
		for _, l := range limits {
			if w := l.take(n, now); w > wait && w >= shortestPause {
				wait = w
				q.pausedBy.Store(l)
			}
		}
	}
	if q.unpaid.messages > 0 { // a connection that published nothing does not wait for the debt of others
		pay(q.messages, q.unpaid.messages)
		pay(q.bytes, q.unpaid.bytes)
		if w := q.payDisk(now); w > wait && w >= shortestPause {
			wait = w
			q.pausedBy.Store(&q.conn.vhost.broker.connected.disk)
		}
		if q.stored != nil {
			q.payStored(q.unpaid.bytes)
		}
		if wait < forever && q.IndexFull() {
			wait = forever
			_, limit := q.conn.host.Memory.Objects.Usage()
			q.pausedBy.Store(&rateLimit{name: access.MaxObjectMemory, of: "vhost " + q.conn.host.Name, rate: limit})
		}
	}
	q.unpaid.messages, q.unpaid.bytes = 0, 0
	return wait
}

// payDisk charges recent publishes to the rate that compaction sustains, if it is behind.
func (q *Quota) payDisk(now time.Duration) time.Duration {
	b := q.conn.vhost.broker
	rate := b.store.Compactor.PublishRate()
	if rate == 0 {
		return 0
	}
	return b.connected.disk.takeAt(rate, q.unpaidOnDisk(), now)
}

// StillPaused reports whether the limit that made the last call to Pay return a delay still applies unchanged.
func (q *Quota) StillPaused() bool {
	l := q.pausedBy.Load()
	if b := q.conn.vhost.broker; l == &b.connected.disk {
		return b.store.Compactor.PublishRate() > 0
	}
	if l != nil && l.name == access.MaxObjectMemory {
		return q.conn.host.IndexMemory.Check()
	}
	return q.Limited() && (slices.Contains(q.messages, l) || slices.Contains(q.bytes, l))
}

// NotePause records that the connection is paused until the given time, in ms.
func (q *Quota) NotePause(until int64) { q.pausedUntil.Store(until) }

// PausedBy names the limit that is throttling the connection or did so recently, or returns "" if there is none. now
// is the broker's clock.
func (q *Quota) PausedBy(now int64) string {
	if l := q.pausedBy.Load(); l != nil && now-q.pausedUntil.Load() < pauseShownFor {
		return l.String()
	}
	return ""
}
