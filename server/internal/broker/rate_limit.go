package broker

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// Rate limits. A user or a virtual host may have a limit of messages, or of bytes, that are published a second. All its
// connections share it: each pays for what it has published, and one that finds the limit in debt stands still until that
// is paid off. So a message is never refused, and what was published before goes on to be confirmed.
//
// A connection without such a limit pays one comparison for each buffer that it reads, and one for each message.
const (
	// rateCredit is how long a limit saves up what nobody has used: bursts of up to a second's worth are not slowed down.
	rateCredit = time.Second
	// rateDebt bounds what one message can cost: a limit may be a byte a second.
	rateDebt = 24 * time.Hour
	// forever is how long it is until a limit of 0 allows the next message.
	forever = time.Duration(math.MaxInt64 / 2)
	// ratePortion is how much of its limit a connection publishes before it pays: paying has a price too.
	ratePortion = 10 * time.Millisecond
	// shortestHold is for how long a connection stands still at least: less is left to the next payment.
	shortestHold = 5 * time.Millisecond
	// heldMemory is for how many ms after it stood still a connection is said to be held back, as in RabbitMQ: it reads
	// and stands still in turns, and whoever looks would see one or the other.
	heldMemory = 5000
)

// rateLimit is a limit of what a user or a virtual host publishes a second, or of what a virtual host stores. Safe for concurrent use.
type rateLimit struct {
	// Immutable.
	name access.Limit
	of   string // user ann
	rate int64  // messages or bytes a second, or bytes stored; 0 allows nothing

	paid atomic.Int64 // the time at which all that was published will have been paid for
}

// String says whose limit it is, and which.
func (l *rateLimit) String() string { return fmt.Sprintf("%s %d of %s", l.name, l.rate, l.of) }

// take pays for n more messages or bytes, and returns how long it is until the limit allows the next one. now counts from
// any moment.
func (l *rateLimit) take(n int64, now time.Duration) time.Duration {
	if l.rate == 0 {
		return forever
	}
	for {
		before := l.paid.Load()
		after := max(before, int64(now-rateCredit)) + int64(min(float64(n)/float64(l.rate)*float64(time.Second), float64(rateDebt)))
		after = min(after, int64(now+rateDebt))
		if l.paid.CompareAndSwap(before, after) {
			return time.Duration(after) - now
		}
	}
}

// portion is how much may be published before it is paid for.
func (l *rateLimit) portion() int64 { return l.rate / int64(time.Second/ratePortion) }

// rateKey names a rate limit: whose it is, and which.
type rateKey struct {
	name   access.Limit
	ofUser bool // else of a virtual host
	owner  string
}

// rateLimitOf returns a limit, nil if there is none. Its debt lasts longer than the connections that have made it: who
// hangs up and comes again has gained nothing. A limit that was changed begins anew.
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

// rateLimitsOf finds the limits of messages, of bytes, and of bytes stored for a user in a virtual host. Limits that nobody has any more are
// forgotten when somebody looks for the first time after a change.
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

// pace is what limits how fast a connection publishes.
type pace struct {
	// Owned by the connection's reader.
	exempt          bool   // nothing limits it
	generation      uint64 // of access, that the limits are of
	messages, bytes []*rateLimit
	stored          *rateLimit // nil without
	unpaid          struct{ messages, bytes int64 }
	portion         struct{ messages, bytes int64 }

	// For operators.
	heldBy atomic.Pointer[rateLimit] // which limit held it back last
	heldAt atomic.Int64              // until when, in ms
}

// RateLimited reports whether there is a limit of how fast the connection may publish. If so, the front end says what was
// published with [Connection.Spend]. Limits that have been changed count from the next call on.
func (c *Connection) RateLimited() bool {
	p := &c.pace
	if generation := c.Permits.Generation(); generation != p.generation {
		p.look(c, generation)
	}
	return len(p.messages)+len(p.bytes) > 0 || p.stored != nil
}

func (p *pace) look(c *Connection, generation uint64) {
	p.generation, p.messages, p.bytes, p.stored = generation, nil, nil, nil
	b, who := c.vhost.broker, c.Permits.Subject()
	if s := b.state.Control.State(); !p.exempt && s.LimitsRate(who) {
		p.messages, p.bytes, p.stored = b.connected.rateLimitsOf(s, generation, who)
	}
	p.portion.messages, p.portion.bytes = portionOf(p.messages), portionOf(p.bytes)
}

func portionOf(limits []*rateLimit) int64 {
	least := int64(math.MaxInt64)
	for _, l := range limits {
		least = min(least, l.portion())
	}
	return least
}

// Spend notes a message that was published, and reports whether it is time to [Connection.Pay].
func (c *Connection) Spend(bytes int) bool {
	p := &c.pace
	p.unpaid.messages++
	p.unpaid.bytes += int64(bytes)
	return p.unpaid.messages >= p.portion.messages || p.unpaid.bytes >= p.portion.bytes
}

// Pay pays for what was published, and returns for how long the connection must stand still before it publishes more.
func (c *Connection) Pay() time.Duration {
	p, now, wait := &c.pace, time.Since(c.vhost.broker.connected.since), time.Duration(0)
	pay := func(limits []*rateLimit, n int64) {
		for _, l := range limits {
			if w := l.take(n, now); w > wait && w >= shortestHold {
				wait = w
				p.heldBy.Store(l)
			}
		}
	}
	if p.unpaid.messages > 0 { // who has published nothing does not wait for others
		pay(p.messages, p.unpaid.messages)
		pay(p.bytes, p.unpaid.bytes)
		if p.stored != nil && (c.vhost.full(p.stored) || c.vhost.stored.bytes.Add(p.unpaid.bytes) >= p.stored.rate) {
			wait = forever
			p.heldBy.Store(p.stored)
		}
	}
	p.unpaid.messages, p.unpaid.bytes = 0, 0
	return wait
}

// StillHeld reports whether the limit that made the last call of Pay return a time is as it was then.
func (c *Connection) StillHeld() bool {
	l := c.pace.heldBy.Load()
	return c.RateLimited() && (l == c.pace.stored && c.vhost.full(l) || slices.Contains(c.pace.messages, l) || slices.Contains(c.pace.bytes, l))
}

// HeldBack notes that the connection stands still until a time, in ms.
func (c *Connection) HeldBack(until int64) { c.pace.heldAt.Store(until) }

// HeldBackBy names the limit that holds the connection back, or did so a moment ago; empty if there is none. now is the
// broker's.
func (c *Connection) HeldBackBy(now int64) string {
	if l := c.pace.heldBy.Load(); l != nil && now-c.pace.heldAt.Load() < heldMemory {
		return l.String()
	}
	return ""
}
