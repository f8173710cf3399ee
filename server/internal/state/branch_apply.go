package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Estimates of memory, in bytes. Bodies and headers stay in the log.
const (
	branchBytes   = 256
	heldBytes     = 160 // with a part of its route, which messages mostly share
	acceptedBytes = 48
)

// Outcomes of transactional messages are forgotten early beyond this number, or beyond this part of the host's memory for objects.
const (
	maxOutcomes    = 200_000
	outcomeDivisor = 4
)

// branchChange is what a branch record does to the table.
type branchChange struct {
	kind schema.BranchKind
	id   BranchID
	at   int64

	held       heldMessage // without its LSN
	bytes      int64       // of the held message, or of the branch that ends
	checkQueue string
	xa         *xaBranch // in a prepare; in the outcome of an XA branch it has only the user

	// An outcome repeats these, because the branch's other records will be gone. A check has only checks. In a recovery, a
	// prepare and a held message have the messages that the branch must have at least.
	record                 segment.LSN
	began                  int64
	messages, acks, checks int32
	operator               string
}

func (t *Branches) queue() *queue.Queue { return t.route.Load().Queues[0] }

// IsQueue reports whether q is the hidden queue that holds the messages of prepared transactions.
func (t *Branches) IsQueue(q *queue.Queue) bool { return t.InUse() && q == t.queue() }

// apply applies record lsn of the hidden queue. Its ID is not that of a decided transactional message. The state lock is held.
func (t *Branches) apply(c *branchChange, lsn segment.LSN) {
	br := t.mapOf(c.id).byID[c.id]
	if br != nil && br.outcome != Undecided { // an operator's outcome is forgotten
		t.drop(br)
		br = nil
	}
	if br == nil && (c.kind == schema.BranchChecked || c.kind == schema.BranchForgotten) {
		t.queue().Discard(lsn)
		return
	}
	if br == nil {
		br = &branch{id: c.id, record: lsn, began: c.at}
		if br.held = br.first[:0]; c.id.IsXA() {
			br.xa, br.unprepared = &xaBranch{}, c.kind == schema.BranchHeld
		}
		t.mapOf(c.id).put(br)
		t.charge(br, branchBytes+int64(c.id.Len()))
	}
	switch c.kind {
	case schema.BranchPrepared:
		br.xa, br.acks, br.expected = c.xa, c.acks, c.messages
		t.charge(br, acceptedBytes*int64(c.acks))
	case schema.BranchHeld:
		t.hold(br, c, lsn)
	case schema.BranchChecked:
		if br.last != 0 {
			t.queue().Discard(br.last)
		}
		br.checks, br.last, br.at = c.checks, lsn, c.at
	case schema.BranchForgotten: // an open branch has nothing to forget
		t.queue().Discard(lsn)
	default:
		t.end(br, c, lsn)
	}
}

func (t *Branches) charge(br *branch, bytes int64) {
	br.charged += bytes
	t.uncharged += bytes
}

// hold adds a message to a branch, and keeps room for it in its queues.
func (t *Branches) hold(br *branch, c *branchChange, lsn segment.LSN) {
	m := c.held
	m.lsn = lsn
	br.held, br.messages, br.bytes = append(br.held, m), br.messages+1, br.bytes+c.bytes
	br.expected = max(br.expected, c.messages)
	for _, q := range m.route.Clients() {
		q.Limits().Promise(1, int64(m.size))
	}
	t.charge(br, heldBytes+16*int64(len(m.route.Queues)))
	if br.checkQueue == "" && c.checkQueue != "" {
		if c.checkQueue != t.checkQueue {
			t.checkQueue = c.checkQueue
		}
		br.checkQueue = t.checkQueue
		t.charge(br, int64(len(c.checkQueue)))
	}
}

// end applies an outcome. A commit's batch has already brought the copies to their queues.
func (t *Branches) end(br *branch, c *branchChange, lsn segment.LSN) {
	holder, outcome := t.queue(), outcomeOf(c.kind)
	if br.xa != nil {
		for i := range br.xa.accepted {
			if a := &br.xa.accepted[i]; outcome == BranchCommitted {
				a.Finish()
			} else {
				a.Return(queue.Failed)
			}
		}
		if br.record != lsn {
			holder.Discard(br.record)
		}
	}
	for _, m := range br.held {
		holder.Discard(m.lsn)
		for _, q := range m.route.Clients() {
			q.Limits().Promise(-1, -int64(m.size))
		}
	}
	t.drop(br)
	if br.xa != nil && c.operator == "" { // the coordinator knows the outcome
		holder.Discard(lsn)
		return
	}
	if c.operator == "" {
		if t.lastDecisionForgotten {
			holder.Discard(t.lastDecision)
		}
		t.lastDecision, t.lastDecisionForgotten = lsn, false
		t.sawDecision.Store(true)
	}
	record := cmp.Or(c.record, br.record)
	*br = branch{
		id: br.id, record: record, began: c.began, xa: c.xa, bytes: c.bytes, messages: c.messages, acks: c.acks, checks: c.checks,
		outcome: outcome, last: lsn, at: c.at, operator: c.operator,
	}
	t.charge(br, branchBytes+int64(br.id.Len()))
	if br.xa == nil {
		t.decided.add(br)
	} else {
		t.xa.put(br)
	}
}

// drop removes a branch from the table, with the record of its outcome or its last check-back.
func (t *Branches) drop(br *branch) {
	switch {
	case br.last == 0:
	case br.last == t.lastDecision && !t.host.of.cfg.Branches.KeepsNoDecision:
		t.lastDecisionForgotten = true
	default:
		t.queue().Discard(br.last)
	}
	if br.set() == DecidedMessages {
		t.decided.bytes -= br.charged
	} else {
		t.mapOf(br.id).remove(br.id)
	}
	t.charge(br, -br.charged)
}

// Open returns how many branches count against [BranchLimits.Open].
func (t *Branches) Open() int {
	t.host.LockQueues()
	defer t.host.UnlockQuiet()
	return len(t.xa.byID) + len(t.open.byID)
}

// Sweep forgets a bounded number of the outcomes that are too old. It returns when to call it again, or 0. The state lock is held.
func (t *Branches) Sweep(now int64) (next int64) {
	const atOnce = 4096
	return t.forgetOutcomes(now, atOnce)
}

// forgetOutcomes forgets the outcomes that are too many, and up to most that are too old. It returns when the next is too old, or 0.
func (t *Branches) forgetOutcomes(now int64, most int) (next int64) {
	if len(t.decided.all) > 0 {
		_, limit := t.host.Memory.Objects.Usage()
		next = t.forgetOutcomesBeyond(limit/outcomeDivisor, now, most)
	}
	if t.uncharged != 0 {
		t.host.Memory.Objects.Add(t.uncharged)
		t.uncharged = 0
	}
	return next
}

func (t *Branches) forgetOutcomesBeyond(bytes, now int64, most int) (next int64) {
	noted := t.host.of.Replaying()
	for l := &t.decided; len(l.all) > 0; l.removeOldest() {
		br := l.all[0]
		if br.dropped() {
			continue
		}
		if len(l.all) <= maxOutcomes && l.bytes <= bytes {
			if end := br.at + t.host.of.cfg.Branches.OutcomeTime; end > now {
				return max(end, now+sweepDelay)
			}
			if most--; most < 0 {
				return now
			}
		} else if !noted && br.at+t.host.of.cfg.Branches.OutcomeTime > now {
			noted = true
			t.host.Evictions.Note(EvictedOutcomes, "")
		}
		t.drop(br)
	}
	return 0
}

// settle ends a series of calls to apply.
func (t *Branches) settle(now int64) {
	if next := t.forgetOutcomes(now, 0); next != 0 {
		t.host.leader.WakeAt(next)
	}
}

// Recover builds the table from the hidden queue, and takes the accepted entries from their queues. Call it once, before any queue
// is dispatched: the entries might expire. Its arguments are those of [ClientKeys.Recover].
func (t *Branches) Recover(read func(segment.LSN, func(segment.Record) error) error, unread func(segment.LSN, error) error) error {
	if !t.InUse() {
		return nil
	}
	t.host.LockQueues()
	defer t.host.UnlockUnchecked() // the broker dispatches when it begins to serve
	r := branchReader{host: t.host, accepted: make(map[*xaBranch][]schema.AcceptedEntry)}
	err := eachEntry(t.queue(), func(lsn segment.LSN) error {
		err := read(lsn, r.decode)
		if err == nil {
			if old := t.decided.find(r.change.id); old != nil { // the log does not know yet that it was forgotten
				t.drop(old)
			}
			t.apply(&r.change, lsn)
		} else if stays := unread(lsn, err); stays != nil {
			return stays
		} else {
			t.host.of.cfg.Logger.Error("a record of a prepared transaction cannot be read and was discarded", "vhost", t.host.Name, "record", lsn, "error", err)
			t.queue().Discard(lsn)
		}
		return nil
	})
	if err == nil {
		err = r.acceptAgain()
	}
	if err != nil {
		return fmt.Errorf("prepared transactions of virtual host %q: %w", t.host.Name, err)
	}
	now := t.host.of.cfg.Now()
	t.Sweep(now) // the outcome of lastDecision may have been forgotten long ago
	t.settle(now)
	return nil
}

// branchReader turns records into changes.
type branchReader struct {
	host   *Host
	record schema.BranchRecord
	change branchChange
	// accepted are taken only at the end: a branch that was rolled back may name the same entries as a later one.
	accepted map[*xaBranch][]schema.AcceptedEntry

	route    *Route // the last one without filters, of the queues routeIDs
	routeIDs []uint64
	deleted  map[segment.QueueID]*queue.Queue
}

func (r *branchReader) decode(record segment.Record) error {
	if err := decodeBranchRecord(&r.record, record); err != nil {
		return err
	}
	in := &r.record
	r.change = branchChange{
		kind: in.Kind, id: in.ID, at: record.Time(), bytes: int64(in.Bytes), checkQueue: in.CheckQueue, record: segment.LSN(in.First),
		began: in.Began, messages: int32(in.Messages), acks: int32(in.Acks), checks: int32(in.Checks), operator: in.Operator,
	}
	c := &r.change
	if in.ID.IsXA() {
		c.xa = &xaBranch{user: access.Identity(in.User)}
	}
	switch in.Kind {
	case schema.BranchPrepared:
		r.accepted[c.xa], c.acks = in.Accepted, int32(len(in.Accepted))
	case schema.BranchHeld:
		c.held, c.bytes = heldMessage{route: r.routeOf(&in.HeldMessage), size: uint32(len(in.Body))}, int64(len(in.Header)+len(in.Body))
	}
	return nil
}

func decodeBranchRecord(into *schema.BranchRecord, record segment.Record) error {
	p, err := record.Publish()
	if err != nil {
		return err
	}
	if err := into.Decode(p.Body, uint64(record.LSN())); err != nil {
		return fmt.Errorf("record %d: %w: %w", record.LSN(), err, segment.ErrCorrupt)
	}
	return nil
}

// routeOf returns the route of a held message. Deleted queues come first, because exchanges' own must come last.
func (r *branchReader) routeOf(m *schema.HeldMessage) *Route {
	if r.route != nil && len(m.Filters) == 0 && slices.Equal(m.Queues, r.routeIDs) {
		return r.route
	}
	h := r.host
	find := func(ids []uint64) (queues []*queue.Queue) {
		for _, id := range ids {
			if q := h.Queues.ByID[segment.QueueID(id)]; q != nil {
				queues = append(queues, q)
			} else {
				queues = slices.Insert(queues, 0, r.deletedQueue(segment.QueueID(id)))
			}
		}
		return queues
	}
	route := h.routeByPurpose(find(m.Queues))
	for _, f := range m.Filters {
		if scope := h.Queues.ByID[segment.QueueID(f.Scope)]; scope != nil {
			route.filters = append(route.filters, filter{exchange: scope.Name, scope: scope, behind: find(f.Behind), entry: f.Entry})
		}
	}
	if len(m.Filters) == 0 {
		r.route, r.routeIDs = route, append(r.routeIDs[:0], m.Queues...)
	}
	return route
}

// deletedQueue returns the one stand-in for a deleted queue.
func (r *branchReader) deletedQueue(id segment.QueueID) *queue.Queue {
	if r.deleted == nil {
		r.deleted = make(map[segment.QueueID]*queue.Queue)
	}
	if r.deleted[id] == nil {
		r.deleted[id] = queue.DeletedQueue(id, r.host.Queues.Agenda)
	}
	return r.deleted[id]
}

// acceptAgain takes the entries of the open XA branches. Those that are missing were transient.
func (r *branchReader) acceptAgain() error {
	h := r.host
	for _, br := range h.Branches.xa.byID {
		for _, entry := range r.accepted[br.xa] {
			q := h.Queues.ByID[segment.QueueID(entry.Queue)]
			if q == nil {
				br.xa.accepted = append(br.xa.accepted, queue.AcceptedOfDeleted(segment.QueueID(entry.Queue), segment.LSN(entry.Record)))
			} else if a, ok := q.AcceptAgain(segment.LSN(entry.Record)); ok {
				br.xa.accepted = append(br.xa.accepted, a)
			} else if err := q.Err(); err != nil {
				return fmt.Errorf("queue %q: %w", q.Name, err)
			}
		}
	}
	return nil
}
