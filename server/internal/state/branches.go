package state

import (
	"iter"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A prepared branch holds messages and acknowledgements until its outcome is known. Its records are publishes to one hidden queue, so they
// are synced, checkpointed, compacted, backed up and replicated like messages. A held message is wrapped in such a record, where nothing that
// searches the log for an exchange's messages can find it. A commit publishes copies.
//
// Only a leader has the table of branches. It builds the table from the hidden queue when it starts, and takes the accepted entries from their
// queues again. A branch ends with its outcome record. Its other records then leave the hidden queue, and the log learns of that later; the
// outcome record never leaves before them. If a crash intervenes, the next start finds both, and ends the branch again.

// branchesKey names the hidden queue.
var branchesKey = HoldingKey{Exchange: "", Purpose: queue.ForBranches}

// BranchID names a branch.
type BranchID = schema.BranchID

// BranchLimits bound the branches of each virtual host.
type BranchLimits struct {
	Open     int   // branches without an outcome, and XA branches whose outcome an operator has decided
	Messages int   // messages and acknowledgements of one branch
	Bytes    int64 // of one branch's messages, with their headers
	// OutcomeTime is how long the outcome of a transactional message is remembered, in ms: see also maxOutcomes.
	OutcomeTime int64
	// KeepsNoDecision lets the record of the latest decision go with its outcome. A start then does not know that producers decide.
	KeepsNoDecision bool
}

// Outcome is how a branch has ended.
type Outcome uint8

// The outcomes.
const (
	Undecided Outcome = iota
	BranchCommitted
	BranchRolledBack
)

// String returns the outcome as it fits into a sentence.
func (o Outcome) String() string { return [...]string{"prepared", "committed", "rolled back"}[o] }

// outcomeOf returns the outcome that a record decides, if any.
func outcomeOf(kind schema.BranchKind) Outcome {
	switch kind {
	case schema.BranchCommitted:
		return BranchCommitted
	case schema.BranchRolledBack:
		return BranchRolledBack
	}
	return Undecided
}

// BranchInfo describes a branch. Times are in ms.
type BranchInfo struct {
	ID   BranchID
	User access.Identity
	// Record is the branch's first record, and Time the time of that.
	Record segment.LSN
	Time   int64

	Messages, Acks int
	Bytes          int64 // of the messages, with their headers
	// Queues are the sorted names of the queues that an undecided branch publishes to or acknowledges in. Listings leave them out.
	Queues []string

	// CheckQueue and CheckedAt, the time of the last check-back, are zero once there is an outcome.
	CheckQueue string
	Checks     int
	CheckedAt  int64

	Outcome   Outcome
	DecidedAt int64
	Operator  string // who decided; empty if the owner did
}

// branch is an entry of the table.
type branch struct {
	id     BranchID
	record segment.LSN
	began  int64

	held  []heldMessage
	first [1]heldMessage // room for held: most branches have one message
	xa    *xaBranch      // nil for a transactional message

	bytes                  int64
	messages, acks, checks int32
	outcome                Outcome
	// A recovery may find that records are missing: the prepare, or some of the expected messages.
	unprepared bool
	expected   int32
	// last is the record of the outcome or of the last check-back, at its time.
	last segment.LSN
	at   int64

	checkQueue, operator string
	charged              int64 // to Memory.Objects
}

type xaBranch struct {
	user     access.Identity
	accepted []queue.Accepted
}

type heldMessage struct {
	lsn   segment.LSN
	route *Route
	size  uint32 // of its body
}

// Branches is a host's table.
type Branches struct {
	host *Host // immutable

	route atomic.Pointer[Route] // to the hidden queue; nil until that is declared

	// sawDecision: a producer has decided a transactional message. A start learns that from lastDecision.
	sawDecision atomic.Bool

	// changes counts the batches that changed the table. It is written under the append lock and the state lock, and read under either.
	changes uint64

	// Guarded by the state lock.
	xa, open   branchMap
	decided    outcomeList
	uncharged  int64  // what Memory.Objects has not been told yet
	checkQueue string // the last one, which most branches share
	// lastDecision is the record of a producer's latest decision. It stays in the hidden queue even when its outcome is forgotten.
	lastDecision          segment.LSN
	lastDecisionForgotten bool
}

// branchMap is a part of the table. The zero value is empty.
type branchMap struct {
	byID map[BranchID]*branch
	peak int
}

func (m *branchMap) put(br *branch) {
	if m.byID == nil {
		m.byID = make(map[BranchID]*branch)
	}
	m.byID[br.id] = br
	m.peak = max(m.peak, len(m.byID))
}

// remove removes a branch. A map never shrinks, so remove lets go of a large one once it is empty.
func (m *branchMap) remove(id BranchID) {
	const small = 8 << 10
	delete(m.byID, id)
	if len(m.byID) == 0 && m.peak > small {
		*m = branchMap{}
	}
}

// mapOf returns the map for an ID. It does not have the outcomes of transactional messages.
func (t *Branches) mapOf(id BranchID) *branchMap {
	if id.IsXA() {
		return &t.xa
	}
	return &t.open
}

func (t *Branches) find(id BranchID) *branch {
	if br := t.mapOf(id).byID[id]; br != nil || id.IsXA() {
		return br
	}
	return t.decided.find(id)
}

// close frees the table of a deleted host.
func (t *Branches) close() { t.xa, t.open, t.decided = branchMap{}, branchMap{}, outcomeList{} }

// dropped reports whether the branch has left the table.
func (br *branch) dropped() bool { return br.charged == 0 }

func (br *branch) set() BranchSet {
	switch {
	case br.xa != nil:
		return XABranches
	case br.outcome == Undecided:
		return OpenMessages
	}
	return DecidedMessages
}

// incomplete reports whether damage has taken records of an open branch.
func (br *branch) incomplete() bool { return br.unprepared || br.messages < br.expected }

func (br *branch) info() BranchInfo {
	info := BranchInfo{
		ID: br.id, Record: br.record, Time: br.began, Messages: int(br.messages), Acks: int(br.acks), Bytes: br.bytes,
		CheckQueue: br.checkQueue, Checks: int(br.checks), Outcome: br.outcome, Operator: br.operator,
	}
	if br.xa != nil {
		info.User = br.xa.user
	} else {
		user, _ := br.id.Message()
		info.User = access.Identity(user)
	}
	if br.outcome == Undecided {
		info.CheckedAt = br.at
	} else {
		info.DecidedAt = br.at
	}
	return info
}

// queueNames returns [BranchInfo.Queues].
func (br *branch) queueNames(h *Host) (names []string) {
	seen := make(map[*queue.Queue]bool)
	add := func(q *queue.Queue) {
		if !seen[q] && !q.Deleted() {
			seen[q], names = true, append(names, q.Name)
		}
	}
	for i, m := range br.held {
		if i == 0 || m.route != br.held[i-1].route {
			for _, q := range m.route.Clients() {
				add(h.Successors.ofLocked(q))
			}
		}
	}
	if br.xa != nil {
		for i := range br.xa.accepted {
			add(br.xa.accepted[i].Queue)
		}
	}
	slices.Sort(names)
	return names
}

// Find describes a branch that is open, or whose outcome is remembered.
func (t *Branches) Find(id BranchID) (BranchInfo, bool) {
	t.host.LockQueues()
	defer t.host.UnlockQuiet()
	br := t.find(id)
	if br == nil {
		return BranchInfo{}, false
	}
	info := br.info()
	info.Queues = br.queueNames(t.host)
	return info, true
}

// Held is a message that a branch holds, with the clients' queues that a commit gives it to.
type Held struct {
	LSN    segment.LSN
	Queues []*queue.Queue
}

// Held returns the messages of an undecided branch.
func (t *Branches) Held(id BranchID) (all []Held) {
	t.host.LockQueues()
	defer t.host.UnlockQuiet()
	br := t.find(id)
	if br == nil {
		return nil
	}
	var queues []*queue.Queue
	for i, m := range br.held {
		if i == 0 || m.route != br.held[i-1].route {
			queues = nil
			for _, q := range m.route.Clients() {
				if q = t.host.Successors.ofLocked(q); !q.Deleted() {
					queues = append(queues, q)
				}
			}
		}
		all = append(all, Held{m.lsn, queues})
	}
	return all
}

// Accepting returns an undecided branch that has acknowledged a message of a queue, which may have been deleted.
func (t *Branches) Accepting(id segment.QueueID) (BranchID, bool) {
	t.host.LockQueues()
	defer t.host.UnlockQuiet()
	for _, br := range t.xa.byID {
		if slices.ContainsFunc(br.xa.accepted, func(a queue.Accepted) bool { return a.Queue.ID == id }) {
			return br.id, true
		}
	}
	return BranchID{}, false
}

// BranchSet selects branches.
type BranchSet uint8

// The sets of branches, which can be combined.
const (
	XABranches      BranchSet = 1 << iota // prepared, or decided by an operator and not yet forgotten
	OpenMessages                          // transactional messages without an outcome
	DecidedMessages                       // those whose outcome is remembered
)

// List yields branches in no particular order. It holds no lock while the caller runs, so a branch that begins or ends meanwhile may
// be left out.
func (t *Branches) List(sets BranchSet) iter.Seq[BranchInfo] {
	const atOnce = 256
	return func(yield func(BranchInfo) bool) {
		var infos []BranchInfo
		for some := range slices.Chunk(t.collect(sets), atOnce) {
			infos = infos[:0]
			t.host.LockQueues()
			for _, br := range some {
				if !br.dropped() && br.set()&sets != 0 {
					infos = append(infos, br.info())
				}
			}
			t.host.UnlockQuiet()
			for _, info := range infos {
				if !yield(info) {
					return
				}
			}
		}
	}
}

func (t *Branches) collect(sets BranchSet) (all []*branch) {
	t.host.LockQueues()
	defer t.host.UnlockQuiet()
	if sets&DecidedMessages != 0 {
		all = slices.Clone(t.decided.all)
	}
	if sets&XABranches != 0 {
		all = slices.AppendSeq(all, maps.Values(t.xa.byID))
	}
	if sets&OpenMessages != 0 {
		all = slices.AppendSeq(slices.Grow(all, len(t.open.byID)), maps.Values(t.open.byID))
	}
	return all
}

// InUse reports whether the queue of branch records has been declared.
func (t *Branches) InUse() bool { return t.route.Load() != nil }

// Hold declares that queue, unless it exists or the host has been deleted. From then on older versions refuse the data folder.
func (t *Branches) Hold(log Log) error {
	return t.host.holdOnce(log, &t.route, queue.ForBranches)
}

func (t *Branches) setQueue(q *queue.Queue) { t.route.Store(t.host.RouteTo(q)) }
func (t *Branches) noteChangeLocked()       { t.changes++ }

// SuspectsTracing reports whether no client seems to decide transactional messages that have no check queue.
func (t *Branches) SuspectsTracing() bool {
	return !t.sawDecision.Load() || t.host.IgnoresTransactionID()
}

// HeldByTracing counts the messages that seem to be held only because of a tracing header. q, unless nil, selects those for one queue.
// next is when more will count, or 0.
func (t *Branches) HeldByTracing(q *queue.Queue, now int64) (messages int, next int64) {
	const atOnce = 256
	if !t.SuspectsTracing() {
		return 0, 0
	}
	isQueue := func(to *queue.Queue) bool { return t.host.Successors.ofLocked(to) == q }
	for some := range slices.Chunk(t.collect(OpenMessages), atOnce) {
		t.host.LockQueues()
		for _, br := range some {
			if br.checkQueue != "" {
				continue
			}
			for _, m := range br.held {
				if at := br.began + TracingAfter; at <= now && (q == nil || slices.ContainsFunc(m.route.Queues, isQueue)) {
					messages++
				} else if at > now && (next == 0 || at < next) {
					next = at
				}
			}
		}
		t.host.UnlockQuiet()
	}
	return messages, next
}
