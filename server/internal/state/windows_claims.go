package state

import (
	"cmp"
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/dedup"
)

// A staged message claims a key in each window on its route. Before the batch is appended, the claims are decided: a message whose key is
// known loses the queues that the window guards. The decision is checked under the append lock, and the keys enter the windows before that
// lock is released. So two connections cannot both store a key, and a batch that the log refuses leaves no trace.

// errDuplicate refuses a batch that has a key which another batch has added since the decision.
var errDuplicate = errors.New("a message has become a duplicate")

// defaultProducerTTL is how long a queue remembers a silent producer, in ms.
const defaultProducerTTL = 24 * 60 * 60 * 1000

// claimBytes estimates the memory of a claim until its batch is committed.
const claimBytes = 256

// claim is a key of a staged message in one window.
type claim struct {
	windowID
	key    dedup.Key
	guards []*queue.Queue // the queues that do not get a duplicate; immutable
	place  int32          // of the message in the batch
	// heldSince is that of a [dedup.Check].
	heldSince int64
	// probe: a full queue has refused the message, so the publisher will send it again, and an exchange must not remember it.
	probe bool
	// void: the message is a duplicate, for this window or for all that it guards.
	void bool
	// numbered: the key came beside the message, and is in none of its headers.
	numbered bool
}

// setTransient notes whether a restart loses the claim's message on a route.
func (c *claim) setTransient(p *message.Message, r *Route) {
	if c.ofExchange() {
		c.key.Transient = !c.scope.Durable || r.loses(p)
	} else {
		keepsAll := c.scope.Quorum || c.scope.Stream || r.classicKeeps() && mayKeepTransient(c.scope)
		c.key.Transient = !c.scope.Durable || p.Header.DeliveryMode != amqp.Persistent && !keepsAll
	}
}

func (c *claim) ofExchange() bool { return c.scope != c.guards[0] }

// claimKey is what equal claims share.
type claimKey struct {
	scope       segment.QueueID
	sequence    int64
	fingerprint dedup.Fingerprint
	rule        dedup.Rule
	transient   bool
}

func (c *claim) equality() claimKey {
	k := claimKey{scope: c.scope.ID, fingerprint: c.key.Fingerprint, rule: c.rule, transient: c.key.Transient}
	if c.rule == dedup.ByProducer {
		k.sequence = c.key.Value
	}
	return k
}

// claims is a batch's part in deduplication.
type claims struct {
	// The claims of the message that Identify saw last, on the route that it had then.
	next      []claim
	nextOf    *message.Message
	nextRoute *Route
	scratch   []byte

	staged  []claim // by place
	decided int     // how many of staged are in granted, or void
	// granted holds the decided keys that will enter a window. For a cache, the value is the key's place among those of the batch.
	granted map[claimKey]int
	cached  map[*queue.Queue]int // how many keys each cache is granted

	whileQueued bool                                  // a claim has the rule ByQueuedHeader
	leaving     map[*queue.Queue]map[segment.LSN]bool // see FreeKey

	dropped map[int32]*duplicate // by place
	keyRecords
}

// duplicate describes a message that has lost queues.
type duplicate struct {
	queues []*queue.Queue
	by     claim // the first that was known
	// replaced: the message has lost all its queues, and a note stands in its place.
	replaced bool
}

// Identify finds the keys by which the queues and exchanges on a route deduplicate a message. They take effect if the message is the
// next to be published; other messages are never dropped. Errors are *refusal.Error: a header makes no sense, or the virtual host has no
// memory for another key.
func (b *Batch) Identify(h *Host, p *message.Message, r *Route) error {
	if !b.mayHaveKeys(h, p, r) {
		return nil
	}
	if err := b.identify(h, p, r); err != nil || !b.identified(p) || !h.Windows.full.Load() {
		return err
	}
	return b.checkRoom(h)
}

// Unidentify forgets the keys of a message that was identified but not published. The next message may be in the same memory.
func (b *Batch) Unidentify() {
	if b.claims != nil {
		b.claims.nextOf = nil
	}
}

// mayHaveKeys forgets the claims of the previous message, and reports whether p may have any.
func (b *Batch) mayHaveKeys(h *Host, p *message.Message, r *Route) bool {
	b.Unidentify()
	return p.Sequenced || r.filters != nil || h.Windows.wanted.Load()
}

// IdentifyDue is Identify for a message that an exchange has held until now. It has been confirmed, so nothing can refuse it.
func (b *Batch) IdentifyDue(h *Host, p *message.Message, r *Route) {
	p.Sequenced = true
	b.identifyHeld(h, p, r, longAgo) // a transaction may have held it before the exchange did
}

func (b *Batch) identified(p *message.Message) bool {
	return b.claims != nil && b.claims.nextOf == p && (p.Numbered || p.Bridged || p.Flags&(segment.FlagMoved|segment.FlagDeadLettered) == 0)
}

// IdentifyBridged is Identify for a message that a bridge brings. A bad header must not block the link, so such a message is not
// deduplicated. Nor are sequence numbers in headers checked: the link may send refused messages again after later ones.
//
// A scope that is not zero becomes part of each key. A message that returns to its queue then does not meet the key that it left there.
func (b *Batch) IdentifyBridged(h *Host, p *message.Message, r *Route, scope amqp.Token) error {
	p.Bridged, p.Sequenced = true, false
	if !b.mayHaveKeys(h, p, r) || b.identify(h, p, r) != nil || !b.identified(p) {
		return nil
	}
	if scope != (amqp.Token{}) {
		for i := range b.claims.next {
			key := &b.claims.next[i].key
			key.Fingerprint = key.Fingerprint.Within(scope)
		}
	}
	if !h.Windows.full.Load() {
		return nil
	}
	return b.checkRoom(h)
}

// IdentifyNumbered is Identify for a moved message whose producer and sequence number come beside it. It reads no headers, but keeps what
// IdentifyBridged has found. The queues in which exchanges hold messages check it too, because nothing tells the number later.
func (b *Batch) IdentifyNumbered(h *Host, p *message.Message, r *Route, producer []byte, sequence int64) error {
	if !p.Bridged || !b.identified(p) {
		b.beginClaims()
	}
	c := b.claims
	if !r.Reached() {
		return nil
	}
	key := dedup.Key{Fingerprint: dedup.Sum(producer), Value: sequence}
	for i, q := range r.Queues {
		c.next = append(c.next, claim{windowID: windowID{q, dedup.ByProducer}, key: key, guards: r.Queues[i : i+1], numbered: true})
		c.next[len(c.next)-1].setTransient(p, r)
	}
	p.Numbered, c.nextOf, c.nextRoute = true, p, r
	if !h.Windows.full.Load() {
		return nil
	}
	return b.checkRoom(h)
}

// beginClaims forgets the claims of the previous message.
func (b *Batch) beginClaims() *claims {
	if b.claims == nil {
		b.claims = &claims{granted: make(map[claimKey]int), cached: make(map[*queue.Queue]int), dropped: make(map[int32]*duplicate)}
	}
	c := b.claims
	c.next, c.nextOf = c.next[:0], nil
	return c
}

func (b *Batch) identify(h *Host, p *message.Message, r *Route) error {
	table, _ := p.Header.Headers()
	var producer message.Producer
	if p.Sequenced && h.sequence.isOn() {
		var err error
		if producer, err = message.ProducerOf(table); err != nil {
			return err
		}
	}
	if producer.Name == nil && r.filters == nil && !slices.ContainsFunc(r.Clients(), deduplicates) {
		return nil
	}
	c := b.beginClaims()
	for i := range r.filters {
		f := &r.filters[i]
		if f.entry && p.Flags&segment.FlagForwarded != 0 {
			continue // the exchange checked the message before it held it
		}
		if scope := f.scopeIn(h); scope != nil {
			if err := c.claimHeader(table, scope, f.guards(r)); err != nil && f.entry {
				return err
			}
		}
	}
	var id, name lazySum
	for i, q := range r.Clients() {
		d, guards := q.Deduplication(), r.Queues[i:i+1]
		if d.IDs > 0 {
			if text := p.ID(); len(text) > 0 {
				c.next = append(c.next, claim{windowID: windowID{q, dedup.ByMessageID}, key: dedup.Key{Fingerprint: id.of(text)}, guards: guards})
			}
		}
		if producer.Name != nil {
			key := dedup.Key{Fingerprint: name.of(producer.Name), Value: producer.Sequence}
			c.next = append(c.next, claim{windowID: windowID{q, dedup.ByProducer}, key: key, guards: guards})
		}
		if err := c.claimHeader(table, q, guards); err != nil && len(p.Keys.Exchange()) == 0 {
			return err
		}
	}
	for i := range c.next {
		c.next[i].setTransient(p, r)
	}
	if len(c.next) > 0 {
		c.nextOf, c.nextRoute = p, r
	}
	return nil
}

func deduplicates(q *queue.Queue) bool {
	d := q.Deduplication()
	return d.IDs > 0 || d.Header != ""
}

// lazySum computes a fingerprint once for all queues of a message.
type lazySum struct {
	sum  dedup.Fingerprint
	done bool
}

func (l *lazySum) of(value []byte) dedup.Fingerprint {
	if !l.done {
		l.sum, l.done = dedup.Sum(value), true
	}
	return l.sum
}

// claimHeader adds the claim for a scope's header, if it names one and the message has it. After an error the claim has the scope's own
// TTL, so only a scope that the publisher has addressed need refuse the message.
func (c *claims) claimHeader(table amqp.RawTable, scope *queue.Queue, guards []*queue.Queue) (err error) {
	d := scope.Deduplication()
	if d.Header == "" || len(guards) == 0 {
		return nil
	}
	value, found, _ := table.Lookup(d.Header)
	if !found || len(value.Data) == 0 {
		return nil
	}
	c.scratch = message.AppendKey(c.scratch[:0], value)
	added := claim{windowID: windowID{scope, headerRule(d)}, key: dedup.Key{Fingerprint: dedup.Sum(c.scratch)}, guards: guards}
	if added.rule == dedup.ByCachedHeader {
		var ttl int64
		ttl, err = message.CacheTTL(table)
		added.key.Value = cmp.Or(ttl, d.CacheTTL)
	}
	c.next, c.whileQueued = append(c.next, added), c.whileQueued || added.rule == dedup.ByQueuedHeader
	return err
}

// checkRoom refuses the identified message if it needs a new key and the virtual host has no memory left.
func (b *Batch) checkRoom(h *Host) error {
	full := h.Memory.Objects.Check(1)
	if full == nil {
		h.Windows.full.Store(false)
		return nil
	}
	now := h.of.cfg.Now()
	h.LockQueues()
	defer h.UnlockQuiet()
	for i := range b.claims.next {
		c := &b.claims.next[i]
		if w := h.Windows.byID[c.windowID]; w == nil || w.Grows(c.key) && !w.Has(c.key, now, 0) {
			return refusal.AtLimit(refusal.Precondition, "no memory for another deduplication key: %s; raise the limit, or use shorter windows",
				full.(*refusal.Error).Text)
		}
	}
	return nil
}

// stageClaims gives the message that was just published the claims that remain on its final route.
func (b *Batch) stageClaims(p *message.Message, r *Route) {
	cs := b.claims
	place := int32(len(b.publishes) - 1)
	refused := len(r.Clients()) < len(cs.nextRoute.Clients())
	for _, c := range cs.next {
		if refused && !slices.ContainsFunc(c.guards, r.Holds) || !r.Reached() {
			continue
		}
		c.place, c.probe = place, refused && c.ofExchange()
		c.setTransient(p, r)
		cs.staged = append(cs.staged, c)
	}
	cs.nextOf = nil
}

// decideLocked decides the claims that have not been decided, and reports whether it found a duplicate. The state lock is held.
func (b *Batch) decideLocked(h *Host, now int64) (found bool) {
	cs := b.claims
	for cs.decided < len(cs.staged) {
		rest := cs.staged[cs.decided:]
		n := 1
		for n < len(rest) && rest[n].place == rest[0].place {
			n++
		}
		if gone := cs.check(h, rest[:n], now); gone != nil {
			b.checkCountersLocked(h, rest[:n], now)
			b.drop(rest[0].place, gone)
			found = true
		}
		for i := range rest[:n] {
			cs.grant(&rest[i])
		}
		cs.decided += n
	}
	return found
}

// verdict says which queues do not get a message, and which claim decided that first.
type verdict struct {
	queues map[*queue.Queue]bool
	by     claim
}

// check voids the claims of one message that are known, or that guard nothing any more. It returns nil if none is known.
func (cs *claims) check(h *Host, one []claim, now int64) (gone *verdict) {
	for i := range one {
		c := &one[i]
		if c.void || !cs.known(h, c, now) {
			continue
		}
		if gone == nil {
			gone = &verdict{make(map[*queue.Queue]bool), *c}
		}
		for _, q := range c.guards {
			gone.queues[q] = true
		}
	}
	for i := 0; gone != nil && i < len(one); i++ {
		one[i].void = one[i].void || !slices.ContainsFunc(one[i].guards, func(q *queue.Queue) bool { return !gone.queues[q] })
	}
	return gone
}

// known reports whether a window or an earlier message of the batch has the key.
func (cs *claims) known(h *Host, c *claim, now int64) bool {
	pending, size := 0, 0
	if c.rule == dedup.ByCachedHeader {
		pending, size = cs.cached[c.scope], int(c.scope.Deduplication().CacheSize)
	}
	key := c.equality()
	number, ok := cs.granted[key]
	if key.transient = false; c.key.Transient { // a persistent original will do too
		if other, found := cs.granted[key]; found {
			number, ok = max(number, other), true
		}
	}
	if ok {
		return size == 0 || pending-number < size
	}
	w := h.Windows.byID[c.windowID]
	return w != nil && dedup.Check{Now: now, Pending: pending, HeldSince: c.heldSince, Leaving: cs.leaving[c.scope]}.Duplicate(w.Window, c.key)
}

func (cs *claims) grant(c *claim) {
	if c.void || c.probe {
		return
	}
	number := 0
	if c.rule == dedup.ByCachedHeader {
		number = cs.cached[c.scope] + 1
		cs.cached[c.scope] = number
	}
	cs.granted[c.equality()] = number
}

// undecide has the next decision begin again with the first claim. Duplicates stay duplicates.
func (cs *claims) undecide() {
	clear(cs.granted)
	clear(cs.cached)
	cs.decided = 0
}

// drop takes queues from a staged message. Its record is rewritten before the batch is appended.
func (b *Batch) drop(place int32, gone *verdict) {
	cs, p := b.claims, &b.publishes[place]
	d := cs.dropped[place]
	if d == nil {
		d = &duplicate{by: gone.by}
		cs.dropped[place] = d
	}
	var left []*queue.Queue
	for _, q := range p.queues {
		if !gone.queues[q] {
			left = append(left, q)
			continue
		}
		if d.queues = append(d.queues, q); int(place) < b.counted {
			l := b.loads.of(q)
			l.staged = l.staged.Plus(queue.Load{Messages: -1, Bytes: -int64(p.message.Size)})
		}
	}
	p.queues, cs.stale = left, true
}

// spareDuplicatesLocked makes sure that duplicates do not fill a queue, and returns the queues for which p, unless nil, is one. Those must not refuse
// it: the publisher has to learn that its original is stored. The state lock is held.
func (b *Batch) spareDuplicatesLocked(h *Host, p *message.Message) map[*queue.Queue]bool {
	if b.claims == nil {
		return nil
	}
	now := h.of.cfg.Now()
	b.decideLocked(h, now)
	if p != nil && b.identified(p) {
		if gone := b.claims.check(h, slices.Clone(b.claims.next), now); gone != nil {
			return gone.queues
		}
	}
	return nil
}

// HasDuplicates reports whether Commit has dropped a message, or some of its queues.
func (b *Batch) HasDuplicates() bool { return b.claims != nil && len(b.claims.dropped) > 0 }

// Duplicates returns how many messages Commit has dropped, for all their queues or for some.
func (b *Batch) Duplicates() int {
	if b.claims == nil {
		return 0
	}
	return len(b.claims.dropped)
}

// isDuplicateIn reports whether a queue has dropped the message at a place.
func (b *Batch) isDuplicateIn(place int, q *queue.Queue) bool {
	if !b.HasDuplicates() {
		return false
	}
	d := b.claims.dropped[int32(place)]
	return d != nil && slices.Contains(d.queues, q)
}

func (b *Batch) stagedClaims() int {
	if b.claims == nil {
		return 0
	}
	return len(b.claims.staged)
}

func (cs *claims) reset() {
	clear(cs.next[:cap(cs.next)])
	cs.next, cs.nextOf, cs.nextRoute = cs.next[:0], nil, nil
	cs.whileQueued, cs.leaving = false, nil
	if len(cs.staged) == 0 {
		return
	}
	cs.undecide()
	clear(cs.staged)
	clear(cs.dropped)
	cs.staged = cs.staged[:0]
	cs.keyRecords.reset()
}
