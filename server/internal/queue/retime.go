package queue

import "github.com/millrace-mq/millrace/segment"

// A longer TTL also applies to the messages already in the queue, but a shorter one does not (POL-04): see retime_earlier.go. Deadlines are
// recomputed from the arrival times, which only the log has. The TTL updater reads those in batches, between [Retiming.Next] and
// [Retiming.Update].

// Retiming is the part of a queue that updates its deadlines. Guarded by the state lock.
type Retiming struct {
	q        *Queue
	lanes    []retimedLane // remaining, the current one first
	tooEarly bool          // the old deadlines may be too early
}

type retimedLane struct {
	lane *lane
	done segment.LSN // deadlines up to here are updated
	last segment.LSN // later messages arrived under the new TTL
}

// Entered has the fields of Message that determine its deadline.
type Entered struct {
	LSN                   segment.LSN
	Time, Expiration, Due int64
}

// retime starts to recompute the deadlines. tooEarly is set if the old ones may be too early.
func (q *Queue) retime(tooEarly bool) {
	running := q.retiming.Load()
	r := running
	if r == nil {
		r = &Retiming{q: q}
	}
	r.lanes, r.tooEarly = nil, r.tooEarly || tooEarly
	var unchanged segment.LSN
	if earlier := q.EarlierTTLs(); running == nil && !tooEarly && len(earlier) > 0 {
		unchanged = earlier[len(earlier)-1].UpTo // later messages arrived between the policy's record and its rules
	}
	for l := range q.lanes.each {
		if _, ok := l.Head(); ok && l.Last() > unchanged {
			r.lanes = append(r.lanes, retimedLane{lane: l, done: unchanged, last: l.Last()})
		}
	}
	if len(r.lanes) == 0 {
		r.end()
	} else if running == nil {
		q.agenda.untimed = append(q.agenda.untimed, q)
		q.retiming.Store(r)
	}
}

// Retime restarts a TTL update that a crash interrupted.
func (q *Queue) Retime() { q.retime(true) }

// Untimed reports whether a TTL update is unfinished. The append lock suffices.
func (q *Queue) Untimed() bool { return q.retiming.Load() != nil }

func (r *Retiming) end() {
	r.q.retiming.Store(nil)
	r.q.agenda.schedule(r.q) // messages may have expired meanwhile
}

// pausesExpiry reports whether expiry must wait for the update. An expired message may then be delivered, but no live one is dropped.
// r may be nil.
func (r *Retiming) pausesExpiry() bool { return r != nil && r.tooEarly }

// Next appends the next messages whose deadlines must be updated. If there are none, it ends the update. The state lock must have been
// held since [Agenda.TakeUntimed].
func (r *Retiming) Next(dst []segment.LSN) []segment.LSN {
	for ; !r.q.deleted && len(r.lanes) > 0; r.lanes = r.lanes[1:] {
		if l, before := &r.lanes[0], len(dst); l.done < l.last {
			if dst = l.lane.Live(dst, l.done); len(dst) > before {
				l.done = dst[len(dst)-1]
				return dst
			}
		}
	}
	r.end()
	return dst
}

// Update sets the deadlines of the last batch from Next. entered is sorted by LSN, and may omit unreadable messages.
func (r *Retiming) Update(entered []Entered) {
	q := r.q
	if q.deleted || len(r.lanes) == 0 {
		return
	}
	lsns, deadlines := make([]segment.LSN, len(entered)), make([]int64, len(entered))
	for i := range entered {
		e := &entered[i]
		m := Message{LSN: e.LSN, Time: q.restores.Renewal().start(e), Expiration: e.Expiration, Due: e.Due}
		lsns[i], deadlines[i] = e.LSN, q.deadline(&m)
	}
	r.lanes[0].lane.Retime(lsns, deadlines)
	q.agenda.schedule(q)
}

// TakeUntimed returns an unfinished TTL update, or nil. It returns the same one until that is complete.
func (a *Agenda) TakeUntimed() *Retiming {
	for len(a.untimed) > 0 {
		if r := a.untimed[0].retiming.Load(); r != nil {
			return r
		}
		takeFirst(&a.untimed)
	}
	return nil
}

// HasUntimed reports whether TakeUntimed may have an update.
func (a *Agenda) HasUntimed() bool { return len(a.untimed) > 0 }
