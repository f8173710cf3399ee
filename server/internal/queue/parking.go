package queue

import (
	"math"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A queue with retry delays never drops a message that has failed. It parks such a message whenever the message would otherwise die
// without a dead letter: after the last retry, at the delivery limit, and when its TTL ends. A length limit does not count it.
//
// A released message must not die again of the same cause, so it has no TTL, and its delivery limit starts over.

// parks reports whether failed messages have nowhere else to go.
func (r *Rules) parks() bool { return r.RetryDelays != "" && !r.DeadLetters }

// protects reports whether a message must stay in the queue if it dies and no other queue takes it.
func (q *Queue) protects(e *index.Entry, cause Cause) bool {
	return e.Wait.Released() || q.rules.RetryDelays != "" && (e.Wait.Retried() || cause == CauseDeliveryLimit)
}

func (q *Queue) parkingWait(e *index.Entry) segment.Wait {
	return e.Wait.Next(segment.WaitParked, q.agenda.now(), e.Wait.Attempts())
}

// parksAfterFailure reports whether a failed delivery that leaves these counts parks its message. The log only raises counts, so a
// released message is parked at each multiple of its allowance.
func (q *Queue) parksAfterFailure(e *index.Entry, returns uint32) bool {
	n, limit := failures(returns), q.rules.DeliveryLimit
	return limit >= 0 && n > limit && (!e.Wait.Released() || n%(limit+1) == 0 || n == math.MaxUint16)
}

// park parks a dying entry if the queue protects it, and reports whether it did. The log cannot revive an entry that it has marked as
// dead, so such an entry is reported as protected but is not parked.
func (q *Queue) park(e entry, cause Cause, by *ConsumerRef) (parked, protected bool) {
	if q.deleted || !q.waits && q.rules.RetryDelays == "" {
		return false, false
	}
	current, ok := q.lanes.of(e.level).Entry(e.position)
	if !ok || !q.protects(&current, cause) {
		return false, false
	}
	if _, dead := Returns(current.Returns).death(); dead {
		return false, true
	}
	wait := q.parkingWait(&current)
	q.log(e, Settlement{Reason: segment.SettleWait, Wait: wait}, by)
	q.forgetDue(e.lsn)
	q.startWait(e, wait)
	return true, true
}

// mayExpire reports whether the time of x-expires is running. It stands still while the queue has messages that no consumer could have
// taken yet.
func (q *Queue) mayExpire() bool {
	if q.rules.Expires <= 0 || !q.Unused() {
		return false
	}
	waiting, _ := q.count(index.StatesWaiting)
	return waiting == 0
}
