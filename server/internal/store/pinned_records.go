package store

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// pinnedRecords is the set of records in a range of the log that pins keep, whether or not a queue needs them. It serves one compaction.
type pinnedRecords struct {
	segment.Range
	log  *wal.Log
	pins *pins.Set
	// expired is [state.Bound.Expired]. Before it, the audit trail has no names that clients chose.
	expired segment.LSN

	queues map[segment.QueueID]*pinnedQueue
	hosts  map[uint32]bool // of those queues
	// candidates include every pinned publish that lacks the flag [segment.Lasting].
	candidates pins.Spans
	readsLocal bool           // records with the flag [segment.Local] may be pinned
	unnamed    []*pinnedQueue // the queues that have listed records; set by completeLists

	// Set by the filter.
	messages []pinnedRun // the pinned publishes so far, ascending
	route    []segment.QueueID
	tally    tally
	// keepsNames is set if an expired record keeps such names, because an undo may still need it.
	keepsNames bool
}

// pinnedQueue is what the pins keep of one queue.
type pinnedQueue struct {
	id      segment.QueueID
	history pins.Edge
	// Its lost messages. Within the range, routed includes other queues' records, and listed does not. spanned covers the whole log roughly.
	routed, listed, spanned pins.Spans
	cancelled               pins.Spans   // the part of routed that cancellations have removed
	restored                pins.Spans   // messages that restores have added to its history
	losses                  pins.Spans   // the records of its losses
	undone                  pins.Spans   // the transfers in these ranges have been undone
	limits                  []*pins.Loss // of the kind pins.Limited
	oldestLoss              segment.LSN  // of those that reach into the range
	deleted                 segment.LSN
}

// pinnedRun is consecutive publishes that have the same owner.
type pinnedRun struct {
	segment.Range
	owner pinOwner
}

// lossSlack is how many records after a purge or deletion may still belong to it: its settles, and copies that were on their way.
const lossSlack = 1 << 12

// findPinned prepares the set for a range. It reads the records of the losses that reach into that range.
func (r *Compactor) findPinned(set *pins.Set, records segment.Range) *pinnedRecords {
	s := r.store
	p := &pinnedRecords{
		Range: records, log: s.Log, pins: set, expired: s.History().Bound.Expired,
		queues: make(map[segment.QueueID]*pinnedQueue), hosts: make(map[uint32]bool),
	}
	for _, q := range set.Queues {
		if q.From.Covers(p.To) {
			p.queue(q.VHost, q.ID).history, p.readsLocal = q.From, true
		}
	}
	if p.readsLocal {
		p.candidates = s.Arrivals.Within(p.Range, set.Queues)
	}
	view := s.Log.NewView()
	for l := range set.Active {
		p.addLoss(l, view)
		view.Release()
	}
	for _, q := range p.queues {
		for _, some := range []*pins.Spans{&q.routed, &q.listed, &q.spanned, &q.restored, &q.losses, &q.undone} {
			*some = some.Merged()
		}
		p.candidates = append(append(append(p.candidates, q.routed...), q.listed...), q.restored...)
	}
	p.candidates = p.candidates.Merged()
	return p
}

func (p *pinnedRecords) queue(vhost uint32, id segment.QueueID) *pinnedQueue {
	if p.queues[id] == nil {
		p.queues[id], p.hosts[vhost] = &pinnedQueue{id: id}, true
	}
	return p.queues[id]
}

func (p *pinnedRecords) addLoss(l *pins.Loss, view *wal.View) {
	q := p.queue(l.VHost, l.Queue)
	if l.Name != "" {
		q.deleted = l.Record
	}
	if l.HasMessages() {
		q.spanned = append(q.spanned, l.Kept())
	}
	if l.Kind == pins.Limited && l.Record < p.To { // its settles may come at any time
		p.readsLocal, q.limits = true, append(q.limits, l)
	}
	if _, reaches := intersect(p.Range, segment.Range{From: min(l.Kept().From, l.Record), To: l.Record + lossSlack}); !reaches {
		return
	}
	p.readsLocal, q.losses = true, append(q.losses, segment.Range{From: l.Record, To: l.Record})
	if l.Kind != pins.Restored {
		q.oldestLoss = cmp.Or(q.oldestLoss, l.Record)
	}
	if l.IsOfExchange() { // it may have released one of its messages meanwhile
		p.candidates = append(p.candidates, segment.Range{From: l.Record, To: l.Record + lossSlack})
	}
	within, ok := intersect(p.Range, l.Kept())
	switch {
	case !ok:
	case l.Kind == pins.Stranded:
		q.routed = append(q.routed, within)
	case l.Kind == pins.Undone:
		q.undone = append(q.undone, within)
	default:
		if err := view.Read(l.Record, func(r segment.Record) error { return q.addListed(r, within) }); err != nil {
			q.listed = append(q.listed, within) // the scrubber reports the damage, and another node may still read that record
		}
	}
}

// addListed adds those messages of a loss's record that lie within a range.
func (q *pinnedQueue) addListed(r segment.Record, within segment.Range) error {
	add := func(to *pins.Spans, span segment.Range) {
		if both, ok := intersect(span, within); ok {
			*to = append(*to, both)
		}
	}
	addRun := func(run segment.Range, exactTo segment.LSN) { // up to a queue's last restore, a run spans no other records
		add(&q.routed, run)
		add(&q.listed, segment.Range{From: run.From, To: min(run.To, exactTo)})
	}
	switch r.Kind() {
	case segment.KindRestore:
		restore, err := r.Restore()
		for m := range restore.Messages.All {
			if q.history.Covers(m.LSN) {
				add(&q.restored, segment.Range{From: m.LSN, To: m.LSN})
			}
		}
		return err
	case segment.KindSettle:
		settle, err := r.Settle()
		exact := settle.Mark != 0 || settle.Reason == segment.SettleSeek || q.deleted != 0 // only a cancellation goes through the journal
		for span := range settle.Ranges() {
			if exact {
				addRun(span, r.LSN())
			} else {
				add(&q.routed, span)
				add(&q.cancelled, span)
			}
		}
		return err
	}
	removal, err := removalIn(r)
	if err != nil {
		return err
	}
	for run := range removal.Runs {
		addRun(run, removal.ExactTo())
	}
	add(&q.routed, segment.Range{From: removal.AsOf + 1, To: r.LSN()})
	return nil
}

// changeIn decodes a topology record.
func changeIn(r segment.Record) (state.Change, error) {
	t, _, err := state.DecodeRecord(r.Payload())
	if err != nil {
		return state.Change{}, err
	}
	return state.DecodeChange(t)
}

// removalIn decodes the messages of a purge or a deletion.
func removalIn(r segment.Record) (*queue.Removal, error) {
	c, err := changeIn(r)
	if err != nil {
		return nil, err
	}
	return queue.DecodeRemoval(c.Removal)
}

// compaction returns a compaction of the range that keeps the live and the pinned records.
func (p *pinnedRecords) compaction(live *liveRecords) wal.Compaction {
	p.completeLists(live)
	c := wal.Compaction{From: p.From, To: p.To, ReadsLocal: p.readsLocal || live.restoredSince(p.From), History: p.filterTopology}
	switch {
	case len(p.candidates) > 0:
		c.Needed = func(lsn segment.LSN) bool { return p.candidates.Has(lsn) || live.needs(lsn) }
	case live.entries > 0 || !live.sent.IsEmpty():
		c.Needed = live.needs
	default: // it is called for every record of a flood
		c.Needed = func(segment.LSN) bool { return false }
	}
	c.Filter = func(r segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) {
		holders, needed := live.filter(r, queues)
		p.route = append(p.route[:0], holders...)
		owner, pinned := p.ownerOf(r, queues)
		if pinned && !needed {
			p.tally.add(owner, r)
		}
		return p.route, needed || pinned
	}
	return c
}

// completeLists lists the cancelled messages up to each queue's last restore, where a run spans no other records. They are candidates
// already.
func (p *pinnedRecords) completeLists(live *liveRecords) {
	p.unnamed = nil
	for id, q := range p.queues {
		for _, run := range q.cancelled {
			if exact, ok := intersect(run, segment.Range{To: live.restored[id]}); ok {
				q.listed = append(q.listed, exact)
			}
		}
		q.listed = q.listed.Merged()
		if len(q.listed)+len(q.restored) > 0 {
			p.unnamed = append(p.unnamed, q)
		}
	}
}

// rewind prepares for another pass over the records.
func (p *pinnedRecords) rewind() { p.messages, p.tally = nil, tally{} }

// shares returns the cost of the records that only pins have kept, given their bytes on disk.
func (p *pinnedRecords) shares(onDisk int64, most int, of accounts) []pinShare {
	shares := p.tally.shares(onDisk, most, of)
	for i := range shares {
		if q := p.queues[shares[i].queue]; q != nil && shares[i].purpose == forUndo {
			shares[i].loss = q.oldestLoss
		}
	}
	return slices.Clip(shares)
}

// intersect returns the records that two ranges share. If there are none, ok is false.
func intersect(a, b segment.Range) (both segment.Range, ok bool) {
	both = segment.Range{From: max(a.From, b.From), To: min(a.To, b.To)}
	return both, both.From <= both.To
}
