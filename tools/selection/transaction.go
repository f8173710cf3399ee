package selection

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

// branchNames is implemented by [Names] that come from a log. Archives and brokers have only messages.
type branchNames interface {
	IsBranchRecord(segment.Record, []segment.QueueID) bool
}

func (f *Filter) isBranchRecord(r segment.Record, queues []segment.QueueID) bool {
	return f.branches != nil && f.branches.IsBranchRecord(r, queues)
}

// matchBranch tests a record of a prepared transaction. The tests for messages apply to a held message, and the kind publish never does.
func (f *Filter) matchBranch(r segment.Record, when time.Time, queues []segment.QueueID) bool {
	b, err := history.ReadBranchRecord(r)
	if err != nil || !b.IsHeld() {
		return !f.messages && f.toQueues(queues) && (f.where == nil || f.where.other(f, r, history.TransactionKind, when))
	}
	p, flags, routed := b.Message()
	return (f.toQueues(queues) || f.toQueues(routed)) && f.matchMessage(r.LSN(), &p, flags) &&
		(f.where == nil || f.where.message(f, r, history.TransactionKind, &p, when, routed))
}

func (f *Filter) toQueues(queues []segment.QueueID) bool {
	return f.queues == nil || slices.ContainsFunc(queues, f.isQueue)
}
