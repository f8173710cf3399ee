package broker

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// SessionConfirms numbers a session's publishes, and records what the confirm of each waits for.
type SessionConfirms struct {
	session *Session
	shown   atomic.Bool // enabled, for operators

	// Owned by the connection's reader.
	numbered uint64          // sequence number of the last publish (CONF-02)
	declined uint64          // sequence number of the last publish that the client must send again: see [amqp.Stamp]
	awaits   int             // how many records of the staged batch must be safe before the confirm
	singles  []singleConfirm // staged publishes that get an answer of their own
	enabled  bool
	staged   bool // the session is in the reader's stagedConfirms
	dropped  bool // a numbered publish was dropped, so no later one may be confirmed

	// Guarded by Confirms.mu.
	waiting bool // the session is in Confirms.waiting
	closed  bool
	open    []pendingConfirm              // oldest first
	last    uint64                        // highest sequence number answered
	refused uint64                        // how many of the answers were refusals
	samples *queue.Samples[SessionCounts] // nil until an operator asks
}

// pendingConfirm confirms the publishes up to seq once the log is safe up to lsn.
type pendingConfirm struct {
	seq    uint64
	lsn    segment.LSN
	single *singleConfirm // nil if one confirm may cover this and other publishes
}

// singleConfirm is a publish that needs an answer of its own, because it was refused (CONF-05) or is returned as unroutable.
type singleConfirm struct {
	seq      uint64
	awaits   int    // SessionConfirms.awaits at the time of the publish
	returned []byte // frames to send before the confirm (PUB-05), or nil
	refused  bool
	full     string // the first queue that refused it
	staged   int    // of a refused message: how many messages the batch had before it
}

func (sc *SessionConfirms) isEnabled() bool { return sc.enabled }

// setEnabled sets whether the following publishes are confirmed.
func (sc *SessionConfirms) setEnabled(enabled bool) {
	if sc.enabled != enabled {
		sc.session.connection.publishing.Load().flush() // earlier publishes count under the old mode
		sc.enabled = enabled
		sc.shown.Store(enabled)
	}
}

// number gives a publish the next sequence number, if it will be confirmed (CONF-02).
func (sc *SessionConfirms) number() {
	if !sc.enabled {
		return
	}
	sc.numbered++
	if !sc.staged {
		all := &sc.session.connection.confirming
		sc.staged, all.sessions = true, append(all.sessions, sc.session)
	}
}

// numberMany numbers n publishes of a session in confirm mode.
func (sc *SessionConfirms) numberMany(n int) {
	sc.number()
	sc.numbered += uint64(n - 1)
}

// Numbered returns the sequence number that [Sink.Confirm] will use for the last publish, state change or safe settlement.
func (sc *SessionConfirms) Numbered() uint64 { return sc.numbered }

// awaitSync makes the next confirm wait until the first n records of the connection's batch are safe.
func (sc *SessionConfirms) awaitSync(n int) { sc.awaits, sc.session.connection.batch.Durable = n, true }

// refuse nacks the last publish. full names the queue that had no room for it, if known.
func (sc *SessionConfirms) refuse(full string) {
	staged := sc.session.connection.batch.Messages()
	sc.singles = append(sc.singles, singleConfirm{seq: sc.numbered, awaits: sc.awaits, refused: true, full: full, staged: staged})
}

// expectResend records that the client must send the last publish again, so a stamped message that follows it is refused.
func (sc *SessionConfirms) expectResend() { sc.declined = sc.numbered }

func (sc *SessionConfirms) expectsResend() bool { return sc.numbered > 0 && sc.declined == sc.numbered }

// decline nacks the last publish, and expects the client to send it again.
func (sc *SessionConfirms) decline(full string) {
	sc.expectResend()
	sc.refuse(full)
}

// declineAt is decline for a message whose dead letters are staged already, behind the given number of messages.
func (sc *SessionConfirms) declineAt(full string, staged int) {
	sc.decline(full)
	sc.singles[len(sc.singles)-1].staged = staged
}

// refuseLate nacks a staged publish that failed during the flush. The nack waits for the session's other publishes.
func (sc *SessionConfirms) refuseLate(seq uint64) {
	i, found := slices.BinarySearchFunc(sc.singles, seq, func(one singleConfirm, seq uint64) int { return cmp.Compare(one.seq, seq) })
	if !found {
		sc.singles = slices.Insert(sc.singles, i, singleConfirm{seq: seq, awaits: sc.awaits})
	}
	sc.singles[i].refused = true
}

// Refused reports whether a full queue refused the last message published.
func (sc *SessionConfirms) Refused() bool {
	last := len(sc.singles) - 1
	return last >= 0 && sc.singles[last].seq == sc.numbered && sc.singles[last].refused
}

// RefusedBy returns the name of a queue that refused the last message, which must have been [SessionConfirms.Refused].
func (sc *SessionConfirms) RefusedBy() string { return sc.singles[len(sc.singles)-1].full }

// AcceptPartial turns the refusal of the last message into a confirm if it was stored anywhere: in other queues, as a dead letter or as
// client state. It reports whether it did. The message must have been [SessionConfirms.Refused].
func (sc *SessionConfirms) AcceptPartial() bool {
	batch, last := &sc.session.connection.batch, len(sc.singles)-1
	if batch.Messages() == sc.singles[last].staged {
		return false
	}
	sc.singles = sc.singles[:last]
	sc.awaitSync(batch.Messages())
	return true
}

// Return returns the last publish as unroutable. frames are sent right before its confirm and after all earlier confirms (PUB-05), because
// clients take the next confirm for that of the returned message.
func (sc *SessionConfirms) Return(frames []byte) {
	sc.singles = append(sc.singles, singleConfirm{seq: sc.numbered, awaits: sc.awaits, returned: frames})
}

// answerUpTo answers the publishes that wait for no record after lsn, and reports whether there were any. Confirms.mu is held.
func (sc *SessionConfirms) answerUpTo(lsn segment.LSN) bool {
	n, from := 0, 0
	for ; n < len(sc.open) && sc.open[n].lsn <= lsn; n++ {
		if one := sc.open[n].single; one != nil {
			sc.confirm(sc.open[from:n])
			sc.confirmAlone(one)
			from = n + 1
		}
	}
	sc.confirm(sc.open[from:n])
	sc.open = slices.Delete(sc.open, 0, n)
	sc.waiting = len(sc.open) > 0
	return n > 0
}

// confirm sends one confirm for all the publishes in safe.
func (sc *SessionConfirms) confirm(safe []pendingConfirm) {
	s := sc.session
	if len(safe) == 0 || sc.closed || safe[len(safe)-1].seq == sc.last {
		return
	}
	seq := safe[len(safe)-1].seq
	// This is the promise. It relies on the term's Safe: every record of a persistent message among these has been covered by an fdatasync
	// that returned (--sync disk), or has been taken by the kernel (--sync os). Transient messages wait for nothing.
	s.connection.publishing.Load().countConfirmed(seq - sc.last) // first: a client that has the confirm may ask for the count
	s.connection.sink.Confirm(s.Number, seq, seq > sc.last+1)
	sc.last = seq
}

// confirmAlone sends the answer to a refused or returned message.
func (sc *SessionConfirms) confirmAlone(one *singleConfirm) {
	s := sc.session
	if sc.closed {
		return
	}
	if one.returned != nil {
		s.connection.sink.(Replier).Return(one.returned)
	}
	if one.refused {
		s.connection.sink.Refuse(s.Number, one.seq)
		sc.refused++
	} else {
		s.connection.publishing.Load().countConfirmed(1)
		s.connection.sink.Confirm(s.Number, one.seq, false)
	}
	sc.last = one.seq
}

// close discards the outstanding confirms of a session that ends.
func (sc *SessionConfirms) close() {
	cf := &sc.session.connection.Confirms
	cf.mu.Lock()
	defer cf.mu.Unlock()
	sc.closed, sc.open = true, nil
}
