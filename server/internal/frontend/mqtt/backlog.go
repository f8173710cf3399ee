package mqtt

import (
	"cmp"
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/rules/budget"
	"github.com/millrace-mq/millrace/wal"
)

// backlog holds the retained messages that a session has still to get. It keeps a search for each subscription and only the next few
// results, so its size does not depend on the number of retained messages.
//
// The outbox has it while the client is connected; owed.go says how it outlasts that. It counts as client memory, so that a virtual host
// at its limit of objects still serves retained messages.
type backlog struct {
	ready    []retained // sent first
	searches []search

	account *budget.Account
	counted int64 // bytes in the account
}

// retained is a retained message still to be sent to a subscription.
type retained struct {
	record segment.LSN
	of     *subscription
	again  bool // the client may have received it already
}

// search finds the retained messages of a subscription.
type search struct {
	of    *subscription
	upTo  segment.LSN // newer messages reach the subscription through its queue
	from  string      // the topic to continue at
	again bool        // the client may have received any of them
}

// Estimates of memory, in bytes.
const (
	backlogBytes = 8 << 10 // with the results of one scan
	searchBytes  = 128     // with its subscription, which may have ended, but without the filter
)

func (s *search) size() int64 { return searchBytes + int64(len(s.of.filter)) }

func (b *backlog) count(bytes int64) {
	b.counted += bytes
	b.account.Add(bytes)
}

// discard gives the backlog's memory back. b may be nil.
func (b *backlog) discard() {
	if b != nil {
		b.count(-b.counted)
	}
}

// backlogLocked returns the connection's backlog, and creates it if there is none. The outbox is locked.
func (c *conn) backlogLocked() *backlog {
	if c.out.mu.backlog == nil {
		c.out.mu.backlog = &backlog{account: c.Client.VHost().Memory.Clients}
		c.out.mu.backlog.count(backlogBytes)
	}
	return c.out.mu.backlog
}

// newSearches collects the searches of one SUBSCRIBE. A filter that it repeats gets its retained messages once.
type newSearches struct {
	list   []search
	places map[string]int // list index by filter
	bytes  int64
}

func (n *newSearches) add(s search) {
	if place, ok := n.places[s.of.filter]; ok {
		n.list[place] = s
		return
	}
	if n.places == nil {
		n.places = make(map[string]int)
	}
	n.places[s.of.filter] = len(n.list)
	n.list, n.bytes = append(n.list, s), n.bytes+s.size()
}

// checkSearch refuses a subscription if the backlog has no room for its search, besides those in pending.
func (c *conn) checkSearch(sub *subscription, pending *newSearches) error {
	c.out.mu.Lock()
	waiting := len(pending.list)
	if b := c.out.mu.backlog; b != nil {
		waiting += len(b.searches)
	}
	c.out.mu.Unlock()
	if most := c.server.cfg.MaxSubscriptions; waiting >= most {
		return mqtt.Errorf(mqtt.QuotaExceeded, "mqtt-max-subscriptions (%d) is reached: too many subscriptions are still waiting for retained messages", most)
	}
	return c.filterError(c.Client.VHost().Memory.Clients.Check(pending.bytes + (&search{of: sub}).size()))
}

// startBacklog has the writer send some messages, and the results of the searches.
func (c *conn) startBacklog(ready []retained, n *newSearches) {
	if len(ready)+len(n.list) == 0 {
		return
	}
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	b := c.backlogLocked()
	b.ready, b.searches = append(b.ready, ready...), append(b.searches, n.list...)
	b.count(n.bytes)
	if !c.out.mu.stuck {
		c.out.writeLocked(c)
	}
}

func sortByRecord(all []retained) {
	slices.SortFunc(all, func(a, b retained) int { return cmp.Compare(a.record, b.record) })
}

// nextRetained returns the first message of the backlog and leaves it there. ok is false if nothing can be sent now.
func (w *writer) nextRetained() (next retained, ok bool) {
	o := &w.conn.out
	o.mu.Lock()
	defer o.mu.Unlock()
	for b := o.mu.backlog; b != nil && !o.mu.stuck && !o.mu.closed && !w.Failed(); {
		if len(b.ready) > 0 {
			return b.ready[0], true
		}
		if len(b.searches) == 0 {
			b.discard()
			o.mu.backlog = nil
			break
		}
		s := b.searches[0] // only the writer removes searches
		o.mu.Unlock()
		found := w.advance(&s)
		o.mu.Lock()
		if b.ready, b.searches[0] = found, s; s.from == "" {
			b.count(-s.size())
			b.searches[0], b.searches = search{}, b.searches[1:]
		}
	}
	return retained{}, false
}

// upcomingRetained returns the records of the next retained messages that have been found.
func (w *writer) upcomingRetained() (records []segment.LSN) {
	const most = 1024
	o := &w.conn.out
	o.mu.Lock()
	defer o.mu.Unlock()
	if b := o.mu.backlog; b != nil {
		for _, r := range b.ready[:min(len(b.ready), most)] {
			records = append(records, r.record)
		}
	}
	return records
}

// advance returns the next results of a search, in log order. s.from is empty after the last ones.
func (w *writer) advance(s *search) (found []retained) {
	c := w.conn
	s.from = c.server.topicsOf(c.Client.VHost()).scan(s.of.filter, s.from, func(_ string, record segment.LSN) {
		if record <= s.upTo {
			found = append(found, retained{record: record, of: s.of, again: s.again})
		}
	})
	if len(found) == 0 && s.from != "" && w.gathered() > 0 {
		w.flush(w.Flush) // the search may take long
	}
	sortByRecord(found)
	return found
}

// sendRetained appends retained messages, as far as the client's quota allows.
func (w *writer) sendRetained() {
	for next, ok := w.nextRetained(); ok; next, ok = w.nextRetained() {
		if !w.View.InMemory(next.record) {
			w.View.Preload(w.upcomingRetained())
		}
		done := true
		err := w.View.Read(next.record, func(r segment.Record) error {
			p, err := r.Publish()
			if err == nil && w.stillRetained(&p, r) {
				done = w.message(&p, r, nil, next)
			}
			return err
		})
		if err != nil && !errors.Is(err, wal.ErrGone) { // a missing record was replaced by a newer message, which was sent
			w.conn.server.broker.AwaitsRepair(next.record)
		}
		if !done {
			return
		}
		o := &w.conn.out
		o.mu.Lock()
		o.mu.backlog.ready = o.mu.backlog.ready[1:]
		o.mu.Unlock()
		if w.gathered() >= writeSize {
			w.flush(w.Flush)
		}
	}
}
