package broker

import (
	"cmp"
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// x-transaction-id is also a common tracing header. A virtual host therefore ignores it unless it is turned on, and can release what it has
// held because of it.

// ignoresID reports whether a message's x-transaction-id is an ordinary header.
func (vh *VHost) ignoresID(p *message.Message) bool {
	return vh.broker.cfg.IgnoreTransactionHeaders || vh.IgnoresTransactionID() && p.HasOnlyID()
}

// warnOfTracing logs that messages seem to be held because of a tracing header. It runs with the rounds of check-backs.
func (vh *VHost) warnOfTracing() {
	const pause = 10 * 60 * 1000 // ms
	now := vh.broker.Now()
	if now < vh.nextTracingWarning.Load() {
		return
	}
	if messages, next := vh.Branches.HeldByTracing(nil, now); messages > 0 {
		vh.nextTracingWarning.Store(now + pause)
		vh.broker.logger.Warn("messages with the header x-transaction-id are held, and no client commits them; if it is a tracing header, run '"+
			vh.IgnoreCommand(message.HeaderTransactionID)+"'", "vhost", vh.Name, "messages", messages)
	} else if next != 0 {
		vh.checkBackAt(max(next, now+longestRoundGap))
	}
}

// Unchecked returns the open transactional messages up to a record that have no check queue, oldest first.
func (vh *VHost) Unchecked(upTo segment.LSN) []BranchInfo {
	open := slices.DeleteFunc(slices.Collect(vh.Branches.List(OpenMessages)), func(info BranchInfo) bool { return info.CheckQueue != "" || info.Record > upTo })
	slices.SortFunc(open, func(a, b BranchInfo) int { return cmp.Compare(a.Record, b.Record) })
	return open
}

// ReleaseUnchecked commits the transactions that [VHost.Unchecked] has returned, with their ids as headers. It returns how many
// there were, once that is safe. A transaction that cannot be committed does not stop the others. Errors are those of [VHost.Decide].
func (vh *VHost) ReleaseUnchecked(open []BranchInfo, by Decider) (messages int, err error) {
	store := vh.newHeldStore()
	var batch state.Batch
	for _, info := range open {
		batch.Reset()
		batch.Begin(vh.Host.Host)
		by.Record = info.Record
		d := state.Decision{ID: info.ID, Commit: true, KeepsID: true, By: by, Now: vh.broker.Now(), Exact: true}
		if refused := store.stage(&batch, &d); refused != nil || batch.Count() == 0 {
			if now, ok := vh.Branches.Find(info.ID); ok && now.Outcome == Undecided { // otherwise its producer was faster
				err = cmp.Or(err, refused)
			}
			continue
		}
		vh.noteDecision(&batch, &d, info.Messages)
		if _, err := vh.commitDecisions(&batch); errors.Is(err, state.ErrBranchChanged) { // likewise
			continue
		} else if err != nil {
			return messages, err
		}
		vh.UnlockAndDispatchAt(d.Now)
		vh.IndexMemory.Check()
		messages += info.Messages
	}
	vh.nextTracingWarning.Store(0)
	// The caller's answer is a promise. One sync covers all the commits.
	return messages, cmp.Or(vh.broker.AwaitAllSafe(), err)
}
