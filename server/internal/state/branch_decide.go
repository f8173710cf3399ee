package state

import (
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Decider is who decides a branch. The zero value is its owner.
type Decider struct {
	// Operator is the name of an operator, and Peer the address that the request came from.
	Operator, Peer string
	// Record, unless 0, is the first record of the branch that is meant. IDs can be used again; records cannot.
	Record segment.LSN
}

// Decision is the end of a branch.
type Decision struct {
	ID     BranchID
	Commit bool
	By     Decider
	Now    int64
	// KeepsID gives the messages of a commit their header x-transaction-id back.
	KeepsID bool
	// Exact makes the batch exact: see [ErrBranchChanged]. It is required for an XA branch, whose decision must also be the batch's last
	// step. An exact batch gets no record for a decision that has been made before.
	Exact bool
}

// Store is what a commit needs of the broker.
type Store interface {
	// Read calls use with a record of the log.
	Read(lsn segment.LSN, use func(segment.Record) error) error
	// KeepsUnroutable reports whether a message that no binding matched is written to the log.
	KeepsUnroutable(*message.Message) bool
}

// UnreadableError says that a held message could not be read for a commit.
type UnreadableError struct {
	LSN segment.LSN
	Err error
}

// Error implements error.
func (e *UnreadableError) Error() string {
	return fmt.Sprintf("the held message in record %d cannot be read: %v", e.LSN, e.Err)
}

// Unwrap returns the error of the log.
func (e *UnreadableError) Unwrap() error { return e.Err }

// Unknown refuses an ID that names no branch.
func (t *Branches) Unknown(id BranchID) error {
	return refusal.Errorf(refusal.NotFound, "no transaction %s in vhost '%s'", id, t.host.Name)
}

// heldCopy is a held message on its way to its queues.
type heldCopy struct {
	heldMessage
	place, end int    // of its record: in the batch if it has no LSN yet, and in branchSteps.read
	live       *Route // see currentLocked
}

// Decide ends a branch. The owner may roll back a transactional message that is unknown, so that its message is refused if it comes late.
// Errors are *refusal.Error and *UnreadableError.
func (b *Batch) Decide(h *Host, d *Decision, store Store) error {
	c := branchChange{kind: schema.BranchRolledBack, id: d.ID, at: d.Now, began: d.Now, operator: d.By.Operator}
	if d.Commit {
		c.kind = schema.BranchCommitted
	}
	h.LockQueues()
	v := b.viewLocked(h, d.ID)
	before, stored, incomplete := v.ended(), v.stored, v.stored != nil && v.stored.incomplete()
	var accepted []queue.Accepted
	if before == Undecided {
		accepted = b.describeLocked(h, &c, &v)
	}
	if d.Commit {
		for i := range b.branches.messages {
			h.Successors.warnOfDeletedLocked(b.branches.messages[i].live.Queues)
		}
	}
	c.record = v.record()
	h.UnlockQuiet()
	s, from := b.branches, len(b.publishes)
	defer func() { clear(s.messages); s.messages = s.messages[:0] }()
	switch {
	case d.By.Record != 0 && d.By.Record != c.record, !v.known() && (d.Commit || d.ID.IsXA() || d.By.Operator != ""):
		return h.Branches.Unknown(d.ID)
	case before == outcomeOf(c.kind):
		if !d.Exact {
			b.addRepeat(h, &c)
		}
		return nil
	case before != Undecided:
		return refusal.Errorf(refusal.Precondition, "transaction %s has already been %s", d.ID, before)
	case d.Commit && incomplete:
		return refusal.Errorf(refusal.Broken, "transaction %s cannot be committed: damage to the log has taken some of its records; "+
			"roll it back, or restore a backup", d.ID)
	case d.Commit:
		s.record.ID = d.ID // so that decoding does not allocate it
		if err := b.readHeld(store); err != nil {
			if now, ok := h.Branches.Find(d.ID); stored != nil && (!ok || now.Outcome != Undecided) { // its records may be gone
				return b.Decide(h, d, store)
			}
			return err
		}
		claims := b.stagedClaims()
		b.publishHeld(h, d, store)
		s.claimed = s.claimed || b.stagedClaims() > claims
	}
	for i := range s.messages {
		b.Expect(s.messages[i].route, int(s.messages[i].size), -1)
	}
	s.exact = s.exact || d.Exact
	b.describeOutcome(&c, &v, d.By.Peer)
	b.addStep(h, &c, &v, from, nil)
	if d.Commit && len(accepted) > 0 {
		b.FreeKeysOf(accepted)
		b.SettleAccepted(h, accepted, d.Now)
	}
	return nil
}

// describeLocked fills in what an outcome says of an open branch, lists its messages in branchSteps.messages, and returns its entries.
func (b *Batch) describeLocked(h *Host, c *branchChange, v *branchView) (accepted []queue.Accepted) {
	s := b.branches
	s.messages = s.messages[:0]
	c.messages, c.bytes = v.size()
	if br := v.stored; br != nil {
		c.began, c.acks, c.checks = br.began, br.acks, br.checks
		if br.xa != nil {
			c.xa, accepted = &xaBranch{user: br.xa.user}, br.xa.accepted
		}
		for _, m := range br.held {
			s.messages = append(s.messages, heldCopy{heldMessage: m})
		}
	} else if v.opened {
		c.began = s.steps[v.first].at
	}
	stored := len(s.messages)
	for i := v.last; i != 0; i = s.steps[i-1].previous {
		s.messages = append(s.messages, heldCopy{heldMessage: s.steps[i-1].held, place: s.steps[i-1].place})
	}
	slices.Reverse(s.messages[stored:])
	for i := range s.messages {
		if m := &s.messages[i]; i > 0 && m.route == s.messages[i-1].route {
			m.live = s.messages[i-1].live
		} else {
			m.live = m.route.currentLocked(h)
		}
	}
	return accepted
}

// describeOutcome fills in the record of an outcome, which is the next of the batch.
func (b *Batch) describeOutcome(c *branchChange, v *branchView, peer string) {
	r := &b.branches.record
	r.First, r.Back, r.Began, r.Operator, r.Peer = uint64(c.record), 0, c.began, c.operator, peer
	r.Messages, r.Acks, r.Bytes, r.Checks = uint64(c.messages), uint64(c.acks), uint64(c.bytes), uint64(c.checks)
	if v.opened {
		r.Back = uint64(len(b.publishes) - b.branches.steps[v.first].place)
	}
	if c.xa != nil {
		r.User = schema.BranchUser(c.xa.user)
	}
}

// readHeld copies the records of branchSteps.messages, so that nothing can fail once the first of them is published.
func (b *Batch) readHeld(store Store) error {
	s := b.branches
	s.read = s.read[:0]
	for i := range s.messages {
		m, start := &s.messages[i], len(s.read)
		if m.lsn == 0 {
			s.read = append(s.read, b.Record(m.place)...)
		} else if err := store.Read(m.lsn, s.keep); err != nil {
			return &UnreadableError{m.lsn, err}
		}
		if m.end = len(s.read); i > 0 { // publishHeld decodes the first before it changes anything
			if err := s.unwrap(s.read[start:]); err != nil {
				return &UnreadableError{m.lsn, err}
			}
		}
	}
	if len(s.messages) > 0 {
		if err := s.unwrap(s.read[:s.messages[0].end]); err != nil {
			return &UnreadableError{s.messages[0].lsn, err}
		}
	}
	return nil
}

// UnwrapHeld returns the message in a record that [Branches.Held] has named. It borrows from the record. An erased one is segment.ErrErased.
func UnwrapHeld(record segment.Record) (message.Message, error) {
	var s branchSteps
	err := s.unwrap(record)
	if s.copy.Link.Original = record.LSN(); err == nil && s.copy.Body == nil {
		err = segment.ErrErased
	}
	return s.copy, err
}

// unwrap decodes a held message into branchSteps.record and branchSteps.copy, which borrow from it.
func (s *branchSteps) unwrap(record segment.Record) error {
	if err := decodeBranchRecord(&s.record, record); err != nil {
		return err
	}
	held := &s.record.HeldMessage
	if held.Erased() {
		return nil
	}
	header, err := amqp.ParseHeader(held.Header)
	s.pieces = append(s.pieces[:0], held.Body)
	s.copy = message.Message{
		Keys: held.Keys, Header: header, Body: s.pieces, Flags: segment.Flags(held.Flags), Sequenced: held.Sequenced,
		Expiration: message.ExpirationOf(&header),
	}
	if !s.record.ID.IsXA() { // the records of an XA branch have the time of the prepare
		s.copy.Time = record.Time()
	}
	return err
}

// publishHeld adds copies of the messages that readHeld has read. It has left the first of them unwrapped.
func (b *Batch) publishHeld(h *Host, d *Decision, store Store) {
	s := b.branches
	for i := range s.messages {
		m, p := &s.messages[i], &s.copy
		if i > 0 {
			_ = s.unwrap(s.read[s.messages[i-1].end:m.end]) // readHeld has tried it
		}
		if s.record.Erased() {
			continue
		}
		if d.KeepsID {
			_, id := d.ID.Message()
			p.AddTransactionID(id)
		}
		if p.Link = (segment.Link{Original: m.lsn}); s.record.Scheduled {
			p.Due = 1
		}
		if len(m.live.Queues) > 0 || len(m.route.Queues) == 0 && len(s.record.Queues) == 0 && store.KeepsUnroutable(p) {
			b.PublishCommitted(h, p, m.live, d.Now)
		}
	}
	s.copy = message.Message{}
}

// PublishCommitted adds a message whose transaction is committed now. Its time to live and its delays count from now, and only now can it
// turn out to be a duplicate. p.Time is when it arrived, or 0 if that is unknown.
func (b *Batch) PublishCommitted(h *Host, p *message.Message, r *Route, now int64) {
	arrived := p.Time
	if p.Time = now; p.Due != 0 {
		_ = p.Schedule(h.of.cfg.FromTimeOfDay) // its publish has checked the headers
	}
	if r.delaying > 0 {
		p.Delay = message.DelayOf(&p.Header)
	}
	b.identifyHeld(h, p, r, arrived)
	b.Publish(h, p, r)
}

// SettleAccepted adds the acknowledgements of a branch that is committed, after all messages.
func (b *Batch) SettleAccepted(h *Host, accepted []queue.Accepted, now int64) {
	type source struct {
		queue *queue.Queue
		by    *queue.ConsumerRef
	}
	lsns := make(map[source][]segment.LSN)
	var order []source
	h.LockQueues()
	defer h.UnlockQuiet()
	for i := range accepted {
		if a := &accepted[i]; a.Logged() {
			from := source{a.Queue, a.By}
			if lsns[from] == nil {
				order = append(order, from)
			}
			lsns[from] = append(lsns[from], a.LSN())
		}
	}
	var ranges []segment.Range
	for _, from := range order {
		ranges = ranges[:0]
		for _, lsn := range slices.Sorted(slices.Values(lsns[from])) {
			ranges = AppendToRanges(ranges, lsn)
		}
		b.Settled(h, segment.SettleHead{Time: now, Queue: from.queue.ID, Reason: segment.SettleAck}, from.by, ranges)
	}
}

// ForgetBranch drops an operator's outcome of an XA branch. The batch becomes exact. Errors are *refusal.Error.
func (b *Batch) ForgetBranch(h *Host, id BranchID, now int64) error {
	h.LockQueues()
	v := b.viewLocked(h, id)
	c, outcome := branchChange{kind: schema.BranchForgotten, id: id, at: now, record: v.record()}, v.ended()
	h.UnlockQuiet()
	switch {
	case !v.known() || !id.IsXA():
		return h.Branches.Unknown(id)
	case outcome == Undecided:
		return refusal.Errorf(refusal.Precondition, "transaction %s has no outcome to forget; commit it or roll it back", id)
	}
	b.branches.exact = true
	b.addStep(h, &c, &v, len(b.publishes), nil)
	return nil
}
