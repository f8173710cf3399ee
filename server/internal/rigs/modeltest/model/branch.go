package model

import "slices"

// Branch is an XA branch, or a transactional message. Its messages were routed when they were published, and the entries that it has
// accepted count as unacked.
type Branch struct {
	Seq        Seq
	XA         bool
	State      BranchState
	ByOperator bool
	Messages   int
	Acks       int

	host     *Host
	held     []heldMessage
	source   *Queue     // of its accepted entries
	acked    []*Message // of those entries, even if the queue is gone
	onePhase bool
}

// BranchState is the state of a branch, as the API names it.
type BranchState string

// The states of a branch.
const (
	Prepared   BranchState = "prepared"
	Committed  BranchState = "committed"
	RolledBack BranchState = "rolled-back"
)

type heldMessage struct {
	message *Message
	queues  []*Queue
	erased  bool
}

// NewBranch returns an empty branch. The broker knows it from its first message or its prepare on.
func (h *Host) NewBranch(xa bool) *Branch {
	return &Branch{Seq: h.broker.next(), XA: xa, State: Prepared, host: h}
}

// Hold adds a message to the branch. If one of its queues is full, no queue will get it.
func (b *Branch) Hold(m Message) Outcome {
	queues := b.host.routeNew(&m)
	if slices.ContainsFunc(queues, func(q *Queue) bool { return !q.takes(&m) }) {
		return Outcome{Routed: true, Refused: true}
	}
	m.source = b.host.broker.next()
	b.held, b.Messages = append(b.held, heldMessage{message: &m, queues: queues}), b.Messages+1
	b.host.Branches[b.Seq] = b
	return Outcome{Routed: len(queues) > 0, Stored: len(queues) > 0}
}

// Accept takes over the messages that a channel holds.
func (b *Branch) Accept(c *Channel) {
	for _, seq := range c.Held {
		c.Queue.entry(seq).branch, b.acked = b.Seq, append(b.acked, c.Queue.entry(seq).Message)
	}
	b.source, b.Acks, c.Held = c.Queue, len(c.Held), nil
}

// Prepare prepares an XA branch with its messages. If a queue has no room for them, it rolls the branch back and returns false.
func (b *Branch) Prepare(messages []Message) bool {
	b.host.Branches[b.Seq] = b
	for _, m := range messages {
		if b.Hold(m).Refused {
			b.Decide(false, false)
			return false
		}
	}
	return true
}

// CommitAtOnce commits an XA branch in one phase, which is like a local transaction. If a queue refuses a message, it returns false.
func (b *Branch) CommitAtOnce(messages []Message) bool {
	restore := b.source.freeKeys(b.accepted()...)
	accepted := b.host.Commit(messages)
	restore()
	b.onePhase = true
	b.Decide(accepted, false)
	return accepted
}

// Decide ends the branch. A commit is never refused, and gives its messages their places at the end of their queues. The broker remembers the
// outcome, unless the coordinator of an XA branch has decided it.
func (b *Branch) Decide(commit, byOperator bool) {
	h, held := b.host, b.held
	if b.held, b.State, b.ByOperator = nil, RolledBack, byOperator; commit {
		b.State = Committed
		restore := b.source.freeKeys(b.accepted()...)
		for _, m := range held {
			if !m.erased {
				h.publishHeld(m)
			}
		}
		for _, m := range b.acked {
			b.source.noteHandling(m, "acked", b.onePhase)
		}
		restore()
	}
	for _, seq := range b.accepted() {
		unsynced := h.broker.effects.Unsynced
		if b.source.entry(seq).branch = 0; commit {
			b.source.removeFinished(seq)
			h.broker.effects.Unsynced = unsynced // the commit's batch has it
		} else {
			handled := len(h.broker.Handlings)
			b.source.settle(seq, Fail, false)
			for i := range h.broker.Handlings[handled:] { // the delivery limit has rejected it, and its consumer may be gone
				h.broker.Handlings[handled+i].Certain = false
			}
		}
	}
	if h.Branches[b.Seq] = b; b.XA && !byOperator {
		b.Forget()
	}
}

// ReleaseHeld commits all transactional messages as an operator, oldest first, and returns their number. None has a check queue.
func (h *Host) ReleaseHeld() (messages int) {
	open := slices.DeleteFunc(Sorted(h.Branches), func(b *Branch) bool { return b.XA || b.State != Prepared })
	acts := func(q *Queue) bool { return !q.exists() || q.Drops() || q.Consumers() > 0 }
	for i, b := range open {
		for _, m := range b.held {
			h.unspecifiedIf(i < len(open)-1 && (m.message.Expires || slices.ContainsFunc(m.queues, acts)), "a queue may dispatch between two commits")
		}
		messages += b.Messages
		b.Decide(true, true)
	}
	return messages
}

// Forget drops the outcome of an XA branch.
func (b *Branch) Forget() { delete(b.host.Branches, b.Seq) }

// accepted returns the entries that the branch still has. A restart takes the transient ones, and the deletion of their queue all.
func (b *Branch) accepted() (entries []Seq) {
	if b.source != nil && b.source.exists() {
		for _, e := range b.source.Entries {
			if e.branch == b.Seq {
				entries = append(entries, e.Seq)
			}
		}
	}
	return entries
}

// exists reports whether the queue has not been deleted. A queue that takes its name, even by an undo, is another one.
func (q *Queue) exists() bool { return q.host.Queues[q.Name] == q }

// publishHeld brings a message to its queues, or to those that continue them. Only now can it be a duplicate.
func (h *Host) publishHeld(held heldMessage) {
	m := *held.message
	var current []*Queue
	for _, q := range held.queues {
		if next := h.Queues[q.Name]; next != nil && slices.Contains(next.lineage, q.declared) {
			q = next
		}
		current = append(current, q)
	}
	queues := slices.DeleteFunc(slices.Clone(current), func(q *Queue) bool { return !q.exists() || q.isDuplicate(&m, nil) })
	onlyStranded := len(current) == 1 && !current[0].exists() && current[0].keeps(&m)
	m.uncertain = len(queues) < len(held.queues) && !onlyStranded
	stored := h.store(m, queues)
	for _, q := range queues {
		q.remember(stored)
	}
	for _, q := range current {
		if !q.exists() {
			h.strand(stored, q)
		}
	}
	if len(held.queues) == 0 {
		h.keepUnroutable(stored)
	}
}

// strand leaves a message for a rescue, or for the undo of its queue's deletion.
func (h *Host) strand(m *Message, deleted *Queue) {
	h.unroutable[m.Seq], h.lastStranded[deleted.Name] = true, m.Seq
	for _, l := range h.losses {
		if l.Kind == Deletion && slices.Contains(l.Queue.lineage, deleted.declared) {
			l.entries = append(l.entries, Entry{Message: m})
			l.uncertain = l.uncertain || m.Schedule != ""
			if !m.uncertain {
				h.stranded[m.Seq] = l
			}
		}
	}
}

// mayRescue reports whether a rescue gives the queue a message that routes there. A stranded one needs a queue that is newer than the deletion.
func (q *Queue) mayRescue(m *Message) bool {
	h := q.host
	deletion := h.stranded[m.Seq]
	if deletion == nil {
		return true
	}
	h.unspecifiedIf(!h.broker.Remembers(deletion.seq), "the history may not have a deleted queue")
	h.unspecifiedIf(q.Tenant != 0 || len(deletion.Queue.lineage) > 1, "the model does not know the heirs of a stranded message")
	return q.declared > deletion.seq
}

// promised returns how many messages open branches will bring to the queue.
func (q *Queue) promised() (n int) {
	for _, b := range q.host.Branches {
		for _, m := range b.held {
			if slices.Contains(m.queues, q) {
				n++
			}
		}
	}
	return n
}
