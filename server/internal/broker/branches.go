package broker

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// A prepared branch belongs to its virtual host: see package state, whose Host has Branch and Branches. This file decides branches for
// callers that wait. xa_work.go prepares XA branches, and transactional.go serves transactional messages.

// Front ends and the API name branches by these types.
type (
	// BranchID names a branch.
	BranchID = state.BranchID
	// BranchInfo describes a branch.
	BranchInfo = state.BranchInfo
	// Decider is who decides a branch. The zero value is its owner.
	Decider = state.Decider
)

// The outcomes of a branch.
const (
	Undecided  = state.Undecided
	Committed  = state.BranchCommitted
	RolledBack = state.BranchRolledBack
)

// The sets of branches.
const (
	XABranches      = state.XABranches
	OpenMessages    = state.OpenMessages
	DecidedMessages = state.DecidedMessages
)

// XID returns the ID of an XA branch.
func XID(format uint32, global, branch string) BranchID { return schema.XID(format, global, branch) }

// MessageID returns the ID of a user's transactional message.
func MessageID(user access.Identity, id string) BranchID {
	return schema.MessageID(schema.BranchUser(user), id)
}

// errVHostGone refuses new branches in a virtual host that has been deleted.
var errVHostGone = &refusal.Error{Cause: refusal.NotFound, Text: "the virtual host has been deleted"}

// holdBranches prepares the virtual host to store branches. In a cluster, every node must be able to read their records.
func (vh *VHost) holdBranches() error {
	if vh.Branches.InUse() {
		return nil
	}
	b := vh.broker
	if err := vh.Branches.Hold(b.term); err != nil || vh.Branches.InUse() {
		return err
	}
	return errVHostGone
}

// heldStore implements [state.Store].
type heldStore struct {
	*wal.View
	vhost *VHost
}

func (vh *VHost) newHeldStore() *heldStore { return &heldStore{vh.broker.NewView(), vh} }

// KeepsUnroutable implements [state.Store].
func (s *heldStore) KeepsUnroutable(p *message.Message) bool {
	return keepsUnroutable(s.vhost.Host.Host, p)
}

// stage adds a decision to a batch. A held message that cannot be read leaves its branch open.
func (s *heldStore) stage(batch *state.Batch, d *state.Decision) error {
	vh := s.vhost
	if !vh.Branches.InUse() && (d.Commit || d.ID.IsXA() || d.By.Operator != "") {
		return vh.Branches.Unknown(d.ID)
	}
	if err := vh.holdBranches(); err != nil {
		return err
	}
	defer s.Release()
	err := batch.Decide(vh.Host.Host, d, s)
	if err == nil {
		return nil
	}
	unread, ok := errors.AsType[*state.UnreadableError](err)
	switch {
	case !ok:
		return err
	case vh.broker.AwaitsRepair(unread.LSN):
		return ErrNotLeader
	}
	vh.broker.logger.Error("a transaction cannot be committed; see 'millrace log verify'", "vhost", vh.Name, "transaction", d.ID, "error", err)
	return refusal.Errorf(refusal.Broken, "transaction %s cannot be committed, and stays open: the held message in record %d cannot be read", d.ID, unread.LSN)
}

// Decide commits a prepared branch or rolls it back, and returns the branch once that is safe. Repeating a decision is not an error. Errors
// are *refusal.Error, and those of the log: NotFound for an unknown branch, and Precondition, together with the branch, if it has the other
// outcome. [wal.ErrFull] means that the branch is still open, because the disk and the log's reserve are too full for its messages.
func (vh *VHost) Decide(id BranchID, commit bool, by Decider) (info BranchInfo, err error) {
	store := vh.newHeldStore()
	for {
		var batch state.Batch
		batch.Begin(vh.Host.Host)
		d := state.Decision{ID: id, Commit: commit, By: by, Now: vh.broker.Now(), Exact: true}
		before, known := vh.Branches.Find(id)
		if err = store.stage(&batch, &d); batch.Count() == 0 {
			if info, _ = vh.Branches.Find(id); known && info.Record == 0 && err == nil { // the outcome has just been forgotten
				info = before
			}
			// The answer may rest on another caller's decision, whose batch may not be safe yet.
			if unsafe := vh.broker.AwaitAllSafe(); unsafe != nil {
				return BranchInfo{}, unsafe
			}
			return info, err
		}
		vh.noteDecision(&batch, &d, before.Messages)
		if err = vh.storeDecision(&batch, d.Now); errors.Is(err, state.ErrBranchChanged) {
			continue
		} else if err != nil {
			return BranchInfo{}, err
		}
		return vh.decided(&before, &d), nil
	}
}

// decided describes a branch after a decision. The table keeps no entry for an XA branch that its owner has decided.
func (vh *VHost) decided(before *BranchInfo, d *state.Decision) BranchInfo {
	info, ok := vh.Branches.Find(d.ID)
	if !ok || info.Outcome == Undecided {
		info = *before
		info.CheckQueue, info.CheckedAt, info.Outcome, info.DecidedAt, info.Operator = "", 0, RolledBack, d.Now, d.By.Operator
		if d.Commit {
			info.Outcome = Committed
		}
	}
	info.Queues = before.Queues
	return info
}

// Forget drops an operator's outcome of an XA branch, and returns once that is safe. Errors are those of Decide: Precondition means that
// the branch has no outcome.
func (vh *VHost) Forget(id BranchID) error {
	for {
		var batch state.Batch
		now := vh.broker.Now()
		batch.Begin(vh.Host.Host)
		if err := batch.ForgetBranch(vh.Host.Host, id, now); err != nil {
			return err
		}
		if err := vh.storeDecision(&batch, now); !errors.Is(err, state.ErrBranchChanged) {
			return err
		}
	}
}

// storeDecision appends a batch that ends a branch, and waits until it is safe.
func (vh *VHost) storeDecision(batch *state.Batch, now int64) error {
	batch.Durable = true
	stored, err := vh.commitDecisions(batch)
	if err != nil {
		return err
	}
	return vh.finishBatch(stored.Last, now)
}

// commitDecisions is [state.Batch.Commit] for a batch that has only decisions. On a full disk it may use a share of the
// log's reserve.
func (vh *VHost) commitDecisions(batch *state.Batch) (state.Committed, error) {
	b := vh.broker
	stored, err := batch.Commit(b.publishLog, vh.Host.Host)
	if err == nil {
		b.branchReserve.reset()
	} else if errors.Is(err, wal.ErrFull) && b.branchReserve.take(batch.Len(), false, b.cfg.SegmentSize) {
		batch.Vital = true
		stored, err = batch.Commit(b.publishLog, vh.Host.Host)
		batch.Vital = false
	}
	return stored, err
}

// finishBatch releases the state lock after a batch that ends with record last, and waits until the batch is safe.
func (vh *VHost) finishBatch(last segment.LSN, now int64) error {
	vh.UnlockAndDispatchAt(now) // at the batch's time, none of its messages has expired (TTL-04)
	vh.IndexMemory.Check()
	// The caller's answer is a promise. It relies on the sync of the batch.
	return vh.broker.term.AwaitSafe(last)
}
