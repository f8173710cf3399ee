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
func (ws *Waits) protects(e *index.Entry, cause Cause) bool {
	return e.Wait.Released() || ws.q.rules.RetryDelays != "" && (e.Wait.Retried() || cause == CauseDeliveryLimit || ws.mayHaveFailed(e))
}

// mayHaveFailed reports whether a message may have been retried or parked before a restore, which keeps only its redelivered flag.
func (ws *Waits) mayHaveFailed(e *index.Entry) bool {
	return e.Redelivered && e.LSN < ws.q.restores.Last()
}

// ParksRestored reports whether a restored message is parked when its TTL ends.
func (r *Rules) ParksRestored(m *segment.Restored) bool { return r.parks() && m.Redelivered }

func (ws *Waits) parkingWait(e *index.Entry) segment.Wait {
	return e.Wait.Next(segment.WaitParked, ws.q.agenda.now(), e.Wait.Attempts())
}

// exceedsDeliveryLimit reports whether a failed delivery that leaves these counts was the last one allowed. A release keeps the counts, so
// a released message reaches the limit at each multiple of its allowance.
func (q *Queue) exceedsDeliveryLimit(e entry, returns uint32) bool {
	n, limit := failures(returns), q.rules.DeliveryLimit
	if limit < 0 || n <= limit {
		return false
	}
	current, _ := q.lanes.of(e.level).Entry(e.position)
	return !current.Wait.Released() || n%(limit+1) == 0 || n == math.MaxUint16
}

// park parks a dying entry if the queue protects it, and reports whether it did.
func (ws *Waits) park(e entry, cause Cause, by *ConsumerRef) bool {
	if ws.q.deleted || !ws.used && ws.q.rules.RetryDelays == "" {
		return false
	}
	l := ws.q.lanes.of(e.level)
	current, ok := l.Entry(e.position)
	if !ok || !ws.protects(&current, cause) {
		return false
	}
	what := Settlement{Reason: segment.SettleWait, Wait: ws.parkingWait(&current)}
	if _, dead := Returns(current.Returns).death(); dead {
		what.Mark = l.CountReturn(e.position, revive)
	}
	ws.q.letters.forget(e.lsn)
	ws.q.log(e, what, by)
	ws.q.annotated.forgetDue(e.lsn)
	ws.start(e, what.Wait)
	return true
}

// revive returns the counts of an entry that is parked after it was marked as dead. The mark has overwritten them, so they start over.
func revive(uint32) uint32 { return countOther(0) }

// revives reports whether a settlement takes back the mark of a death.
func (s Settlement) revives() bool { return s.Wait.Kind() == segment.WaitParked && s.Mark == revive(0) }

// mayExpire reports whether the time of x-expires is running. It stands still while the queue has messages that no consumer could have
// taken yet.
func (q *Queue) mayExpire() bool {
	if q.rules.Expires <= 0 || !q.Unused() {
		return false
	}
	waiting, _ := q.waits.count(index.StatesWaiting)
	return waiting == 0
}
