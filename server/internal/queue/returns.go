package queue

import (
	"math"

	"github.com/millrace-mq/millrace/segment"
)

// Returns is how often a message came back to a queue that counts (QQ-02). The low half counts failures and the high half other
// returns; neither overflows.
//
// The index stores it with the entry. The log has it too: each record of a return states the new counts, and a replay takes the
// maximum, so applying a record twice is harmless.
//
// A few values near the maximum are reserved. They mark an entry as dead, with its cause: see [Queue.markDead].
type Returns uint32

// firstDead is the mark of an entry that died of the first Cause.
const firstDead Returns = math.MaxUint32 - 15

// Failures is how many deliveries failed.
func (r Returns) Failures() int64 { return int64(uint16(r)) }

// Acquisitions is how often the message was handed out before.
func (r Returns) Acquisitions() int64 { return int64(uint16(r)) + int64(r>>16) }

func failures(returns uint32) int64 { return Returns(returns).Failures() }

// death returns the cause that r marks an entry as dead of.
func (r Returns) death() (cause Cause, dead bool) {
	return Cause(r - firstDead), isDead(uint32(r))
}

func isDead(r uint32) bool {
	return Returns(r) >= firstDead && Returns(r) < firstDead+Returns(CauseDue)
}

// counted returns r, or the next count if r is reserved.
func counted(r uint32) uint32 {
	if isDead(r) {
		return uint32(firstDead) + uint32(CauseDue)
	}
	return r
}

// countReturn returns the function that counts a return.
func countReturn(failed bool) func(uint32) uint32 {
	if failed {
		return countFailure
	}
	return countOther
}

func countFailure(returns uint32) uint32 {
	if uint16(returns) == math.MaxUint16 {
		return returns
	}
	return counted(returns + 1)
}

func countOther(returns uint32) uint32 {
	if returns>>16 == math.MaxUint16 {
		return returns
	}
	return counted(returns + 1<<16)
}

// Merge returns the later of two values of an entry. Counts only grow, and death comes last.
func (r Returns) Merge(old uint32) uint32 {
	if isDead(old) {
		return old
	}
	if _, dead := r.death(); dead {
		return uint32(r)
	}
	return counted(max(old>>16, uint32(r>>16))<<16 | uint32(max(uint16(old), uint16(r))))
}

// Settlement is the content of a settle record, without its ranges and consumer.
type Settlement struct {
	Reason segment.SettleReason
	Mark   uint32       // as in [segment.Settle]
	Wait   segment.Wait // likewise
}

// unlogged stands for the settlement of an outcome that no transaction has logged. It never changes.
var unlogged Settlement

func deadOf(cause Cause) Settlement {
	return Settlement{Reason: segment.SettleDead, Mark: uint32(cause) + 1}
}

// returns is what the index stores for entries with this settlement; 0 if nothing.
func (f Settlement) returns() Returns {
	switch {
	case f.Reason == segment.SettleReturn || f.Reason == segment.SettleWait:
		return Returns(counted(f.Mark))
	case f.Reason == segment.SettleDead && f.Mark > 0 && f.Mark <= uint32(CauseDue):
		return firstDead + Returns(f.Mark-1)
	}
	return 0
}

// Marked applies a settle record that removes nothing to the entries within [from, to].
func (q *Queue) Marked(from, to segment.LSN, f Settlement) {
	for l := range q.lanes.each {
		if f.revives() {
			l.MergeReturns(from, to, revive)
		} else if r := f.returns(); r != 0 {
			l.MergeReturns(from, to, r.Merge)
		}
		if f.Wait != 0 {
			l.MergeWait(from, to, f.Wait)
		}
	}
}

// NeedsMark reports whether a settle record that removes nothing still holds the current state of an entry within [from, to]. If the index
// cannot be read, it reports true.
func (q *Queue) NeedsMark(from, to segment.LSN, f Settlement) bool {
	for l := range q.lanes.each {
		for e := range l.Returned(from, to) {
			if Returns(e.Returns) == f.returns() || f.revives() { // an older file may still have the death
				return true
			}
		}
		if f.Wait != 0 && l.HasWait(from, to, f.Wait) {
			return true
		}
	}
	return q.Err() != nil
}
