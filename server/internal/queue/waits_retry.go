package queue

import (
	"encoding/binary"
	"math"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Two rules make a message wait before it is delivered again. Rules.RetryDelays is for messages that are rejected, and Rules.RetryMin for
// those that are requeued (QQ-07). Without either, no message waits: see back_off.go.

// Delays is a list of durations. It is a string so that Rules can be compared.
type Delays string

// MakeDelays returns a list of up to 255 durations in ms.
func MakeDelays(ms []int64) Delays {
	var encoded []byte
	for _, delay := range ms {
		encoded = binary.LittleEndian.AppendUint64(encoded, uint64(delay))
	}
	return Delays(encoded)
}

func (d Delays) len() int { return len(d) / 8 }

func (d Delays) at(i int) int64 { return int64(binary.LittleEndian.Uint64([]byte(d[8*i : 8*i+8]))) }

// afterReject returns the wait of a rejected message: the next step, or after the last one parking. It is 0 if the message dies.
func (ws *Waits) afterReject(e *index.Entry, l *lane) segment.Wait {
	steps, attempts := ws.q.rules.RetryDelays, e.Wait.Attempts()
	switch {
	case int(attempts) < steps.len():
		return ws.retryAfter(steps.at(int(attempts)), attempts+1, e, l)
	case ws.q.rules.parks():
		return ws.parkingWait(e)
	}
	return 0
}

// afterReturn is the settlement of a requeued message with its new counts, which are 0 if the return is not counted.
func (ws *Waits) afterReturn(u *unsettled, returns uint32, failed bool) Settlement {
	r, l := ws.q.rules, ws.q.lanes.of(u.entry.level)
	atOnce := Settlement{Reason: segment.SettleReturn, Mark: returns}
	if failed && r.parks() && ws.q.exceedsDeliveryLimit(u.entry, returns) {
		if current, ok := l.Entry(u.entry.position); ok {
			return Settlement{Reason: segment.SettleWait, Mark: returns, Wait: ws.parkingWait(&current)}
		}
	}
	delay := ws.retryDelay(u, Returns(returns), failed)
	if delay <= 0 {
		return atOnce
	}
	current, ok := l.Entry(u.entry.position)
	if !ok {
		return atOnce
	}
	return Settlement{Reason: segment.SettleWait, Mark: returns, Wait: ws.retryAfter(delay, current.Wait.Attempts(), &current, l)}
}

// retryDelay returns the delay in ms that the consumer (A1-OUT-17) or the queue's settings ask for, or 0.
func (ws *Waits) retryDelay(u *unsettled, returns Returns, failed bool) int64 {
	if due := ws.q.annotated.dueAgain(u.entry.lsn); due != 0 && due > ws.q.agenda.now() {
		return due - ws.q.agenda.now()
	}
	r := ws.q.rules
	if returns == 0 || !u.mayFail() || failed && !r.RetryFailed || !failed && !r.RetryReturned {
		return 0
	}
	return min(r.RetryMin*max(returns.Failures(), 1), r.RetryMax) // cannot overflow: see Rules
}

func (ws *Waits) retryAfter(delay int64, attempts uint8, e *index.Entry, l *lane) segment.Wait {
	kind := segment.WaitRetry
	if ws.q.rules.Groups && ws.q.keys.of(l.entry(e)) > NoKey {
		kind = segment.WaitRetryInGroup
	}
	return e.Wait.Next(kind, ws.q.agenda.now()+delay+1, attempts) // now was truncated to ms; round up so that it is never early
}

// retryRejected makes a rejected message wait, and reports false if it is to die instead. logged is what a transaction has put in the log.
func (ws *Waits) retryRejected(e entry, by *ConsumerRef, logged *Settlement) bool {
	switch {
	case ws.q.deleted:
		return false
	case logged.Reason == segment.SettleWait:
		ws.start(e, logged.Wait)
		return true
	case logged.Reason != 0 || ws.q.rules.RetryDelays == "":
		return false
	}
	l := ws.q.lanes.of(e.level)
	current, ok := l.Entry(e.position)
	if !ok { // the index cannot be read now, and the message must not be lost
		ws.q.putBack(e, true)
		return true
	}
	wait := ws.afterReject(&current, l)
	if wait != 0 {
		ws.q.log(e, Settlement{Reason: segment.SettleWait, Wait: wait}, by)
		ws.start(e, wait)
	}
	return wait != 0
}

// A queue with retry delays never drops a message that has failed. It parks such a message whenever the message would otherwise die
// without a dead letter: after the last retry, at the delivery limit, and when its TTL ends. A length limit does not count it.
//
// A released message must not die again of the same cause, so it has no TTL, and its delivery limit starts over.

// parks reports whether failed messages have nowhere else to go.
func (r *Rules) parks() bool { return r.RetryDelays != "" && !r.DeadLetters }

// protects reports whether a message must stay in the queue if it dies and no other queue takes it.
func (ws *Waits) protects(e *index.Entry, cause Cause) bool {
	r := ws.q.rules
	return e.Wait.Released() || r.protectsAll(cause) || r.RetryDelays != "" && (e.Wait.Retried() || ws.mayHaveFailed(e))
}

// protectsAll reports whether every message that dies of a cause is protected.
func (r *Rules) protectsAll(cause Cause) bool {
	return cause == CauseDeliveryLimit && (r.DefaultLimit || r.RetryDelays != "")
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
	if ws.q.deleted || !ws.used && ws.q.rules.RetryDelays == "" && !ws.q.rules.protectsAll(cause) {
		return false
	}
	l := ws.q.lanes.of(e.level)
	current, ok := l.Entry(e.position)
	if !ok || !ws.protects(&current, cause) {
		return false
	}
	what := Settlement{Reason: segment.SettleWait, Wait: ws.parkingWait(&current)}
	if isDead(current.Returns) {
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

// revives reports whether a settlement clears an entry's dead mark.
func (s Settlement) revives() bool { return s.Wait.Kind() == segment.WaitParked && s.Mark == revive(0) }
