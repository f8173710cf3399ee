package store

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
)

// The limits of the audit trail. Records that an undo may need stay even beyond AuditBytes.
const (
	AuditTime  = 90 * 24 * time.Hour
	AuditBytes = 256 << 20
)

const (
	// agingSteps is how often an edge moves within its time, so records stay up to a sixteenth longer.
	agingSteps = 16
	// maxDeletedPins bounds the deleted queues whose history is kept.
	maxDeletedPins = 4096
)

// pinPicker decides how the pins change with a history floor. It reads the log only through its two functions.
type pinPicker struct {
	now                 int64 // in ms, like the other times
	auditTime, undoTime int64 // 0 pins nothing
	longest             int64 // limits the history of queues, unless it is 0
	wanted              []pins.Queue
	erases              bool // give up the history of the wanted queues as far as the floor

	oldest   pins.Edge // the log's first record
	complete pins.Edge // the log has all records from here on, so new pins begin here
	floor    pins.Edge // the new floor; edges need not pass it
	last     segment.LSN

	costs    []pinShare // in log order
	accounts accounts
	budget   int64 // for all costs

	hasHost  func(uint32) bool
	hasQueue func(vhost uint32, id segment.QueueID) bool
	recordAt func(ms int64) segment.LSN // the first at or after a time, or 0 if that is unknown
	timeOf   func(segment.LSN) int64    // of the first record at or after one
}

// pick returns the change to a set, or nil if there is none.
func (p *pinPicker) pick(set *pins.Set) *pins.Change {
	c := &pins.Change{Set: pins.Set{Undo: p.age(set.Undo, p.undoTime)}}
	if p.auditTime > 0 {
		c.Audit = p.age(set.Audit, max(p.auditTime, 2*p.undoTime))
	}
	queues := p.pickQueues(set)
	aged := *set
	aged.Apply(&pins.Change{Set: pins.Set{Audit: c.Audit, Undo: c.Undo, Queues: queues}})
	p.fitBudget(&aged, c, queues)
	c.Queues = slices.DeleteFunc(queues, func(q pins.Queue) bool {
		before, _ := set.Queue(q.ID)
		return q == before
	})
	if c.Audit == set.Audit && c.Undo == set.Undo && len(c.Queues)+len(c.Cuts) == 0 {
		return nil
	}
	if set.Undo.Record == 0 && c.Undo.Record != 0 {
		c.Losses = set.Losses
	}
	return c
}

// age returns an edge that keeps records for a time.
func (p *pinPicker) age(e pins.Edge, keep int64) pins.Edge {
	switch {
	case keep == 0:
		return pins.Edge{}
	case e.Record == 0:
		e = p.complete
	case e.Record < p.oldest.Record: // see promisedClaims
		e = pins.Edge{Record: p.oldest.Record, Time: p.oldest.Time, Short: true}
	}
	from := p.now - keep
	if e.Time >= from-keep/agingSteps || e.Record >= p.floor.Record {
		return e
	}
	if p.floor.Time < from {
		return p.floor
	}
	if record := p.recordAt(from); record >= e.Record {
		return pins.Edge{Record: record, Time: from}
	}
	return e
}

// ageHistory is age for a queue's history-time.
func (p *pinPicker) ageHistory(e pins.Edge, keep int64) pins.Edge {
	return p.age(e, min(keep, cmp.Or(p.longest, keep)))
}

// pickQueues returns the pins of all queues that have or need one. A deleted queue keeps its pin, since an undo may bring it back. A queue
// that has lost its history-time or its virtual host keeps its pin for the undo time: either may have been an accident.
func (p *pinPicker) pickQueues(set *pins.Set) []pins.Queue {
	queues, isWanted := slices.Clone(p.wanted), make(map[segment.QueueID]bool, len(p.wanted))
	for i := range queues {
		q := &queues[i]
		before, _ := set.Queue(q.ID)
		q.From, isWanted[q.ID] = p.ageHistory(before.From, q.Keep), true
		if q.Began = cmp.Or(before.Began, q.From); q.Began.Record < segment.LSN(q.ID) {
			q.Began = pins.Edge{Record: segment.LSN(q.ID), Time: p.timeOf(segment.LSN(q.ID))}
		}
		if p.erases {
			q.From = p.floor
		}
	}
	for _, q := range set.Queues {
		if isWanted[q.ID] {
			continue
		}
		q.From, q.Deleted = p.ageHistory(q.From, q.Keep), cmp.Or(q.Deleted, pins.Edge{Record: p.last, Time: p.now})
		withdrawn := (!p.hasHost(q.VHost) || p.hasQueue(q.VHost, q.ID)) && p.now-q.Deleted.Time >= p.undoTime
		// Older ids come first, so a neighbour's short-lived queues are the ones to exceed the limit.
		if p.erases || q.From.Record > q.Deleted.Record || withdrawn || len(queues) >= len(p.wanted)+maxDeletedPins {
			q = pins.Queue{ID: q.ID}
		}
		queues = append(queues, q)
	}
	return queues
}

// fitBudget takes the oldest records from the owners that cost too much.
func (p *pinPicker) fitBudget(set *pins.Set, c *pins.Change, queues []pins.Queue) {
	byOwner, totals := make(map[pinOwner][]pinShare), make(map[pinOwner]int64)
	for _, s := range reachOf(set, p.accounts).appendKept(nil, p.costs) {
		byOwner[s.pinOwner] = append(byOwner[s.pinOwner], s)
		totals[s.pinOwner] += s.bytes
	}
	cuts := make(map[pinOwner]segment.LSN)
	for owner, limit := range fairLimits(totals, p.accounts, p.budget) {
		cuts[owner] = cutTo(byOwner[owner], limit)
	}
	cutOf := func(owner pinOwner) segment.LSN { return max(cuts[owner], cuts[owner.rest(p.accounts)]) }
	isCut := make(map[segment.QueueID]bool)
	for l := range set.Active {
		if cut := cutOf(undoOf(l.Queue)); l.HasMessages() && cut > l.Kept().From && !isCut[l.Queue] {
			c.Cuts, c.UndoCut, isCut[l.Queue] = append(c.Cuts, pins.Cut{Queue: l.Queue, Record: cut}), p.now, true
		}
	}
	for i := range queues {
		p.shorten(&queues[i].From, cutOf(historyOf(queues[i].ID)))
	}
	audit := pinOwner{purpose: forAudit}
	if p.shorten(&c.Undo, cuts[audit]) { // an undo needs the trail
		c.UndoCut = p.now
	}
	tooLarge := segment.LSN(0)
	if totals[audit] > AuditBytes {
		tooLarge = cutTo(byOwner[audit], AuditBytes-AuditBytes/8) // with some to spare, so that cuts are rare
	}
	p.shorten(&c.Audit, max(cuts[audit], min(tooLarge, cmp.Or(c.Undo.Record, tooLarge))))
}

// shorten moves an edge to a later record before its time, and reports whether it did.
func (p *pinPicker) shorten(e *pins.Edge, to segment.LSN) bool {
	if e.Record == 0 || to <= e.Record {
		return false
	}
	*e = pins.Edge{Record: to, Time: p.timeOf(to), Short: true}
	return true
}

// untilAging returns when an idle store should look at its pins again, or never if their messages cost less than some bytes.
func untilAging(set *pins.Set, undoTime time.Duration, costs []pinShare, least int64) time.Duration {
	wait, bytes := never, int64(0)
	for _, s := range costs {
		keep := undoTime
		if q, ok := set.Queue(s.queue); ok && s.purpose == forHistory {
			keep = time.Duration(q.Keep) * time.Millisecond
		}
		if s.purpose != forAudit {
			wait, bytes = min(wait, max(cmp.Or(keep/agingSteps, coldAge), time.Second)), bytes+s.bytes
		}
	}
	if bytes < least {
		return never
	}
	return wait
}
