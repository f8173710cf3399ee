package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A consumer with a selector has its own place in each lane. The owner tests the ready messages from there on against the log, some at a
// time and without the state lock: see [Agenda.TakeChoosing]. The messages stay ready meanwhile, so other consumers are not held up, and may
// take them first. A message that becomes ready behind the place is tested again.

// selection is the state of a consumer with a selector.
type selection struct {
	places   map[byte]*place // by level
	choosing bool            // a Choice has been asked for
	fresh    bool            // that Choice has just been made, so its messages go out before the next is asked for
}

// place is how far a consumer has come in a lane. Again and matches have only messages behind next, or those would overtake untested ones.
type place struct {
	next    segment.LSN // the first message that has not been tested
	again   lsnHeap     // have become ready behind next
	matches lsnHeap     // may have been taken since. Their keys are their failed deliveries when they were tested
	cut     bool        // the last choice had no room for all of again
}

// mostAgain bounds the messages that wait to be tested again. Beyond it, the place moves back instead.
const mostAgain = 16 << 10

func (s *selection) in(level byte) *place {
	p := s.places[level]
	if p == nil {
		p = new(place)
		s.places[level] = p
	}
	return p
}

// offer notes a message that has become ready.
func (s *selection) offer(e entry) {
	p := s.in(e.level)
	if e.lsn >= p.next {
		return
	}
	if p.again.push(e.lsn, 0); len(p.again) > mostAgain {
		*p = place{next: p.oldest()}
	}
}

// oldest returns the oldest message that is in again or matches. again must not be empty.
func (p *place) oldest() segment.LSN {
	if len(p.matches) > 0 {
		return min(p.again[0].lsn, p.matches[0].lsn)
	}
	return p.again[0].lsn
}

// leftOutOlder reports whether the last choice had no room for a message that must precede the matches.
func (p *place) leftOutOlder() bool {
	return p.cut && len(p.again) > 0 && (len(p.matches) == 0 || p.again[0].lsn < p.matches[0].lsn)
}

// rewind has all messages tested again.
func (s *selection) rewind() {
	for _, p := range s.places {
		*p = place{}
	}
}

// CancelSelecting cancels the consumers that have selectors, and returns them. Call it when a queue gets groups, which exclude selectors.
// An auto-delete queue stays, because its consumers did not choose to leave.
func (q *Queue) CancelSelecting() []*Consumer {
	cancelled, orphaned := slices.Clone(q.selecting), q.agenda.orphaned
	for _, c := range cancelled {
		c.Cancel()
	}
	q.agenda.orphaned = orphaned
	return cancelled
}

// serveSelecting hands matching messages to the consumers with selectors. It reports whether one waits for the horizon.
func (q *Queue) serveSelecting(now, expiry int64) (waits bool) {
	var served *Consumer
	for _, c := range q.selecting {
		if q.rules.SingleActive && q.activeNow() != c {
			continue
		}
		last := c.Session.last
		if waits = q.serveMatches(c, now, expiry) || waits; served == nil && c.Session.last != last {
			served = c
		}
	}
	if served != nil { // consumers with the same selector take turns
		q.selecting = append(slices.DeleteFunc(q.selecting, func(c *Consumer) bool { return c == served }), served)
	}
	return waits
}

func (q *Queue) serveMatches(c *Consumer, now, expiry int64) (waits bool) {
	s := c.selection
	for !s.choosing && c.canTake() && c.admitted(now) {
		l, untested := q.nextMatch(s)
		if untested && (l == nil || !s.fresh) && q.Err() == nil {
			s.choosing = true
			q.agenda.choosing = append(q.agenda.choosing, c)
		}
		if l == nil || s.choosing {
			q.stalled = false // new messages must be dispatched
			break
		}
		matches := &s.in(l.Level()).matches
		e, state := l.Lookup((*matches)[0].lsn)
		if l.Err() != nil {
			break
		}
		// A message that has failed since is tested again, because a selector can ask for the count.
		if state != index.StateReady || (*matches)[0].key != Key(failures(e.Returns)) || q.declinedBy(c, e.LSN) {
			matches.pop()
			continue
		}
		if err := q.mayHandOut(l, e.LSN); err != nil {
			return err == ErrBehindHorizon // see handOutAny for why a sync does not count
		}
		if !c.fits(e.LSN, e.Size) {
			break
		}
		matches.pop()
		if l.Take(e.Position); !q.diesAtItsTurn(l, &e, expiry) {
			q.send(c, l, &e, now)
		}
	}
	s.fresh = false
	return false
}

// nextMatch returns the first lane with a match, or nil. untested reports whether a message that has not been tested may precede it.
// It clears s.fresh if that message was already waiting when the last choice was made.
func (q *Queue) nextMatch(s *selection) (first *lane, untested bool) {
	for l := range q.lanes.each {
		p := s.in(l.Level())
		s.fresh = s.fresh && !p.leftOutOlder()
		if untested = untested || len(p.again) > 0; len(p.matches) > 0 {
			return l, untested
		}
		untested = untested || p.next <= l.Last() && l.Ready() > 0
	}
	return nil, untested
}

// fillChoice gives a choice the next messages that its consumer's selector must test.
func (q *Queue) fillChoice(choice *Choice) {
	add := func(l *lane, e *index.Entry) {
		choice.Messages = append(choice.Messages, Message{LSN: e.LSN, Size: e.Size})
		choice.offsets = append(choice.offsets, uint64(l.Level())|uint64(failures(e.Returns))<<8)
	}
	for l := range q.lanes.each {
		p := choice.Consumer.selection.in(l.Level())
		for len(p.again) > 0 && len(choice.Messages) < chosenAtOnce {
			if e, state := l.Lookup(p.again.pop().lsn); state == index.StateReady {
				add(l, &e)
			}
		}
		if p.cut = len(p.again) > 0; len(p.matches) > 0 {
			return
		}
		for len(choice.Messages) < chosenAtOnce {
			e, state := l.Seek(p.next, index.StateReady)
			if state == 0 {
				p.next = l.Last() + 1 // after a failed read, Reread rewinds
				break
			}
			add(l, &e)
			p.next = e.LSN + 1
		}
	}
}

// Failures returns how many deliveries of Messages[i] have failed. Streams do not support it.
func (c *Choice) Failures(i int) int64 { return int64(c.offsets[i] >> 8) }

// Keep shortens a choice to its first n messages. The others come again in a later choice.
func (c *Choice) Keep(n int) {
	if s := c.Consumer.selection; s != nil {
		for i := n; i < len(c.Messages); i++ {
			if p, lsn := s.in(byte(c.offsets[i])), c.Messages[i].LSN; lsn < p.next { // the place may have moved back meanwhile
				p.again.push(lsn, 0)
				p.cut = true
			}
		}
	} else if r := c.Consumer.Reading; n < len(c.Messages) { // on a stream
		r.place, r.offset = index.ReadFrom(c.Messages[n].LSN), c.offsets[n]
	}
	c.Messages = c.Messages[:n]
}

// Retest has a queue test all its messages again later, because one of this choice could not be read. Streams do not support it.
func (c *Choice) Retest() {
	if q := c.Consumer.queue; q != nil {
		q.rescanLater()
	}
}

// chooseMatches is Choose for a consumer with a selection.
func (c *Choice) chooseMatches(wants func(i int) bool) {
	s := c.Consumer.selection
	for i, m := range c.Messages {
		if p := s.in(byte(c.offsets[i])); wants(i) && m.LSN < p.next { // the place may have moved back meanwhile
			p.matches.push(m.LSN, Key(c.Failures(i)))
		}
	}
	if s.choosing, s.fresh = false, true; c.Consumer.queue != nil {
		c.Consumer.queue.agenda.schedule(c.Consumer.queue)
	}
}
