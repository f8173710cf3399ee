package numbering

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/rules/dedup"
)

// limits are a ledger's constants. Tests make them small.
type limits struct {
	spread    uint64 // of the stored numbers of one producer
	pageSize  int
	syncAfter int // acknowledged messages after which the source is asked whether they are safe
	syncPages int // or pages

	// A ledger does not learn that an earlier connection's acknowledgements were safe, or that another consumer took a message. It drops
	// such pages, the oldest first, when it exceeds one of these.
	origins, pages int
	age            time.Duration
}

var usualLimits = limits{
	spread: 2 * dedup.MaxGaps, pageSize: 512, syncAfter: 2048, syncPages: 64,
	origins: 128 << 10, pages: 16 << 10, age: 48 * time.Hour,
}

// maxDeliveries is several times what is in flight, or waits to be safe, at full speed.
const maxDeliveries = 32 << 10

// Change stores a page under a name, or removes it if Value is nil.
type Change struct {
	Name  string
	Value []byte
}

// Ledger numbers the deliveries of one connection to a source, whose tags rise. With more than a few thousand in flight it often needs a new
// producer, and each costs the destination memory for a day.
type Ledger struct {
	limits
	random func() amqp.Token

	byOrigin map[amqp.Token]place
	loaded   []*page // of earlier ledgers, oldest first
	unstored []*page
	removals []Change

	producer amqp.Token
	next     uint64
	own      []*page // of this producer, oldest first

	deliveries []delivery // not known to be settled, oldest first
	asked      int        // how many of them Acked has had the source asked about
	acked      int        // how many are acknowledged
	ackedPages int        // changes of page among those between the two
}

type place struct {
	page  *page
	index int
}

type delivery struct {
	place
	tag uint64
}

// New returns an empty ledger. random must never repeat a name.
func New(random func() amqp.Token) *Ledger {
	return &Ledger{limits: usualLimits, random: random, producer: random(), byOrigin: make(map[amqp.Token]place)}
}

// Load adds a stored page, which it copies. Call it for all pages, oldest first, before anything is numbered.
func (l *Ledger) Load(value []byte) error {
	p, err := decodePage(value)
	if err != nil {
		return err
	}
	for i, origin := range p.origins {
		l.byOrigin[origin] = place{p, i}
	}
	p.open, l.loaded = len(p.origins), append(l.loaded, p)
	return nil
}

// Number returns the stamp of a delivery. It may be sent once the next [Ledger.Changes] are safe.
func (l *Ledger) Number(origin amqp.Token, tag uint64) amqp.Stamp {
	at, known := l.byOrigin[origin]
	if !known {
		p := l.pageWithRoom()
		at = place{p, len(p.origins)}
		l.byOrigin[origin], p.origins = at, append(p.origins, origin)
		p.open++
		l.next++
	}
	at.page.inFlight++
	l.deliveries = append(l.deliveries, delivery{at, tag})
	return amqp.Stamp{Kind: amqp.StampNumbered, Name: at.page.producer, Number: at.page.first + uint64(at.index)}
}

// Full reports whether the source has left more deliveries unsettled than a working one does. The ledger must not be used any more then.
func (l *Ledger) Full() bool { return len(l.deliveries) > maxDeliveries }

// pageWithRoom returns the page for the next number.
func (l *Ledger) pageWithRoom() *page {
	for len(l.own) > 0 && l.own[0].removed {
		l.own = l.own[1:]
	}
	if len(l.own) > 0 && l.next-l.own[0].first >= l.spread {
		l.producer, l.next, l.own = l.random(), 0, nil
	}
	if n := len(l.unstored); n > 0 && len(l.own) > 0 && len(l.unstored[n-1].origins) < l.pageSize {
		return l.unstored[n-1]
	}
	p := &page{producer: l.producer, first: l.next}
	l.own, l.unstored = append(l.own, p), append(l.unstored, p)
	return p
}

// Changes returns what must be stored, as one batch, before new numbers are sent. Without new numbers it returns nothing. If storing
// fails, the ledger must not be used any more.
func (l *Ledger) Changes(now time.Time) []Change {
	if len(l.unstored) == 0 {
		return nil
	}
	l.dropStale(now)
	changes := l.removals
	for _, p := range l.unstored {
		p.written = now
		changes = append(changes, Change{p.name(), p.encode()})
	}
	l.removals, l.unstored = nil, nil
	return changes
}

// dropStale removes the oldest pages of earlier ledgers that exceed the limits.
func (l *Ledger) dropStale(now time.Time) {
	for i := 0; i < len(l.loaded); {
		p := l.loaded[i]
		switch {
		case p.removed:
		case len(l.byOrigin) <= l.origins && len(l.loaded) <= l.pages && now.Sub(p.written) <= l.age:
			return
		case p.inFlight > 0:
			i++
			continue
		default:
			for index := range p.origins {
				l.forget(place{p, index})
			}
			l.remove(p)
		}
		if i == 0 {
			l.loaded = l.loaded[1:]
		} else {
			l.loaded = slices.Delete(l.loaded, i, i+1)
		}
	}
}

// Acked notes that the deliveries up to a tag are acknowledged. It reports whether it is time to ask the source to make that safe, and to
// call [Ledger.Settled] once it has.
func (l *Ledger) Acked(tag uint64) (ask bool) {
	for ; l.acked < len(l.deliveries) && l.deliveries[l.acked].tag <= tag; l.acked++ {
		if l.acked > l.asked && l.deliveries[l.acked].page != l.deliveries[l.acked-1].page {
			l.ackedPages++
		}
	}
	if ask = l.acked-l.asked >= l.syncAfter || l.ackedPages >= l.syncPages; ask {
		l.asked, l.ackedPages = l.acked, 0
	}
	return ask
}

// Settled forgets the deliveries up to a tag for which Acked has asked. No crash of the source brings them back.
func (l *Ledger) Settled(tag uint64) {
	n := 0
	for ; n < l.asked && l.deliveries[n].tag <= tag; n++ {
		at := l.deliveries[n].place
		at.page.inFlight--
		l.forget(at)
		if at.page.open == 0 && !at.page.removed {
			l.remove(at.page)
		}
	}
	l.deliveries, l.asked, l.acked = slices.Delete(l.deliveries, 0, n), l.asked-n, l.acked-n
}

func (l *Ledger) forget(at place) {
	if origin := at.page.origins[at.index]; l.byOrigin[origin] == at {
		delete(l.byOrigin, origin)
		at.page.open--
	}
}

func (l *Ledger) remove(p *page) {
	p.removed, l.removals = true, append(l.removals, Change{Name: p.name()})
}
