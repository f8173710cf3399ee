package queue

import (
	"errors"
	"fmt"
	"iter"
	"maps"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// CheckInvariants lets the model tests call checkInvariants after each step.
var CheckInvariants = (*Queue).checkInvariants

// checkInvariants reports the parts of the queue that still remember a message which has left.
func (q *Queue) checkInvariants() error {
	var faults []error
	check := func(part string, lsns iter.Seq[segment.LSN]) {
		for lsn := range lsns {
			if q.deleted || !q.Has(lsn) {
				faults = append(faults, fmt.Errorf("message %d has left the queue, but not its %s", lsn, part))
			}
		}
	}
	if q.declines != nil {
		check("declines", func(yield func(segment.LSN) bool) {
			for block, marks := range q.declines.blocks {
				for _, m := range marks {
					for lsn := block * blockSize; lsn < (block+1)*blockSize; lsn++ {
						if m.records&bitOf(lsn) != 0 && !yield(lsn) {
							return
						}
					}
				}
			}
		})
	}
	check("late acks", maps.Keys(q.ackedLate.lsns))
	check("erased messages", maps.Keys(q.erased.lsns))
	check("annotations", maps.Keys(q.annotated.of))
	check("requested delays", maps.Keys(q.annotated.due))
	if q.keys != nil {
		check("last values", maps.Values(q.keys.newest))
	}
	if q.deleted && (q.keys != nil || q.letters != nil || q.postponed != nil) {
		faults = append(faults, errors.New("a deleted queue keeps keys, dead letters or postponed messages"))
	}
	if !q.deleted && q.Unsettled() < 0 {
		faults = append(faults, errors.New("more messages wait than are in flight"))
	}
	for l := range q.lanes.each {
		if q.waits.inUse() && !q.deleted {
			faults = append(faults, l.checkWaited())
		}
	}
	return errors.Join(faults...)
}

// checkWaited compares what a length limit knows about a lane with its entries.
func (l *lane) checkWaited() error {
	var first index.Entry
	retried := 0
	for e, state := l.Seek(0, readyStates); state != 0; e, state = l.Seek(e.LSN+1, readyStates) {
		if e.Wait.Retried() {
			retried++
		} else if first.LSN == 0 || precedes(&e, &first) {
			first = e
		}
	}
	if n, _ := l.ReadyRetried(); n != retried {
		return fmt.Errorf("%d retried messages are ready, but %d are counted", retried, n)
	}
	if e, _ := l.firstInTurn(true); e.LSN != first.LSN && (e.LSN == 0 || e.Wait.Until() != first.Wait.Until()) {
		return fmt.Errorf("message %d has the first turn, not %d", first.LSN, e.LSN)
	}
	return nil
}

// IDBytes returns the memory of all id indexes.
func IDBytes(a *Agenda) int64 { return a.idBytes }

// Queue returns the queue whose deadlines are being updated.
func (r *Retiming) Queue() *Queue { return r.q }
