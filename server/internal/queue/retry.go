package queue

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Two rules make a message wait before it is delivered again. Rules.RetryDelays is for messages that are rejected, and Rules.RetryMin for
// those that are requeued (QQ-07).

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
	var asked int64 // the delay that the consumer wants (A1-OUT-17)
	if due := ws.q.annotated.dueAgain(u.entry.lsn); due != 0 {
		asked = due - ws.q.agenda.now()
	}
	if asked <= 0 && (returns == 0 || r.RetryMin == 0 || !u.mayFail() || failed && !r.RetryFailed || !failed && !r.RetryReturned) {
		return atOnce
	}
	current, ok := l.Entry(u.entry.position)
	if !ok {
		return atOnce
	}
	delay := r.RetryMin * Returns(returns).Acquisitions() // far from an overflow: see Rules
	if r.RetryMax > 0 {
		delay = min(delay, r.RetryMax)
	}
	if asked > 0 {
		delay = asked
	}
	return Settlement{Reason: segment.SettleWait, Mark: returns, Wait: ws.retryAfter(delay, current.Wait.Attempts(), &current, l)}
}

func (ws *Waits) retryAfter(delay int64, attempts uint8, e *index.Entry, l *lane) segment.Wait {
	kind := segment.WaitRetry
	if ws.q.rules.Groups && ws.q.keys.of(l.entry(e)) > NoKey {
		kind = segment.WaitRetryInGroup
	}
	return e.Wait.Next(kind, ws.q.agenda.now()+delay+1, attempts) // the time was cut to milliseconds: never early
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
