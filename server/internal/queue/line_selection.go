package queue

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A consumer with a selector has its own place in each lane. The broker tests the ready messages from there on against the log, in batches
// and without the state lock: see [Agenda.TakeChoosing]. The messages stay ready meanwhile, and line.go says who else may take them. A
// message that becomes ready behind the place is tested again.

// selection is the state of a consumer with a selector.
type selection struct {
	places   map[byte]*place // by level
	choosing bool            // a Choice has been asked for
	fresh    bool            // that Choice has just been made, so its messages go out before the next is asked for
	onDisk   bool            // that Choice waits for the disk, and is not counted in line.choices
	costly   bool            // the last Choice was so slow that consumers of the same priority do not wait for the next
}

// minTests is the number of messages that a selector must test in one turn of the broker's stream reader, or it is costly.
const minTests = 16

// place is a consumer's position in a lane. retest and matches have only messages before next, so that none overtakes an untested one.
type place struct {
	next    segment.LSN // the first message that has not been tested
	testing segment.LSN // the oldest message of the open choice, or 0
	retest  lsnHeap     // have become ready behind next
	matches lsnHeap     // may have been taken since. Each has the testKey with which it was tested
	cut     bool        // the last choice had no room for all of retest

	due     deferred    // taken from matches
	dueFrom segment.LSN // none of due is older
	sawAll  bool        // the last choice reached the end of the lane, so no untested message precedes those of due
}

// maxRetests bounds the messages that wait to be tested again. Beyond it, the place moves back instead.
const maxRetests = 16 << 10

func (s *selection) in(level byte) *place {
	p := s.places[level]
	if p == nil {
		p = new(place)
		s.places[level] = p
	}
	return p
}

// offer has all selectors test a message that has become ready.
func (n *line) offer(e entry) {
	for _, c := range n.selecting {
		if p := c.selection.in(e.level); e.lsn < p.next {
			p.retest.push(e.lsn, 0)
			if len(p.retest) > maxRetests {
				*p = place{next: p.oldest(), testing: p.testing}
			}
		}
	}
}

// oldest returns the oldest message that has matched or must be tested again, or EveryRecord.
func (p *place) oldest() segment.LSN {
	first := EveryRecord
	if len(p.retest) > 0 {
		first = p.retest[0].lsn
	}
	if len(p.matches) > 0 {
		first = min(first, p.matches[0].lsn)
	}
	if len(p.due) > 0 {
		first = min(first, p.dueFrom)
	}
	return first
}

// firstOpen returns the oldest message of the lane that has matched or must be tested, or EveryRecord. It need not be ready any more.
func (p *place) firstOpen(l *lane) segment.LSN {
	first := cmp.Or(p.testing, EveryRecord)
	if p.next <= l.Last() {
		first = min(first, p.next)
	}
	return min(first, p.oldest())
}

// leftOutOlder reports whether the last choice had no room for a message that must precede the matches.
func (p *place) leftOutOlder() bool {
	return p.cut && len(p.retest) > 0 && (len(p.matches) == 0 || p.retest[0].lsn < p.matches[0].lsn)
}

// rewind has the matching consumers test all messages again. n may be nil.
func (n *line) rewind(matches func(*Consumer) bool) {
	if n == nil {
		return
	}
	for _, c := range n.selecting {
		if matches(c) {
			for _, p := range c.selection.places {
				*p = place{}
			}
		}
	}
}

// CancelSelecting cancels the consumers that have selectors, and returns them. Call it when a queue gets groups, which exclude selectors.
// An auto-delete queue stays, because its consumers did not choose to leave.
func (q *Queue) CancelSelecting() []*Consumer {
	if q.line == nil {
		return nil
	}
	cancelled, orphaned := slices.Clone(q.line.selecting), q.agenda.orphaned
	cancelled = slices.DeleteFunc(cancelled, func(c *Consumer) bool { return c.Selector == nil })
	for _, c := range cancelled {
		c.Cancel()
	}
	q.agenda.orphaned = orphaned
	return cancelled
}

// nextMatch is nextFor for a consumer with a selection. It asks for a choice if an untested message may come first.
func (n *line) nextMatch(c *Consumer) (*lane, index.Entry) {
	s, untested := c.selection, false
	if s.choosing {
		return nil, index.Entry{}
	}
	for l := range n.q.lanes.each {
		p := s.in(l.Level())
		e, found := n.firstMatch(c, l, p)
		s.fresh = s.fresh && !p.leftOutOlder()
		if untested = untested || len(p.retest) > 0; !found {
			untested = untested || p.next <= l.Last() && l.Ready() > 0
			continue
		}
		if untested && !s.fresh {
			break
		}
		if err := n.q.mayHandOut(l, e.LSN); err == nil {
			return l, e
		} else if err != ErrNotSynced { // a message that is not synced has not arrived, so lower lanes go on
			break
		}
	}
	if untested && n.q.Err() == nil {
		s.choosing = true
		n.choices++
		n.q.agenda.choosing = append(n.q.agenda.choosing, c)
	}
	return nil, index.Entry{}
}

// firstMatch drops the outdated matches at the front of a place, and returns the next one.
func (n *line) firstMatch(c *Consumer, l *lane, p *place) (e index.Entry, found bool) {
	for ; len(p.matches) > 0; p.matches.pop() {
		if e, found = n.stillMatches(c, l, p.matches[0]); l.Err() != nil || found && (!wasScheduled(&e) || p.due.full()) {
			break
		}
		if found {
			if len(p.due) == 0 || e.LSN < p.dueFrom {
				p.dueFrom = e.LSN
			}
			p.due.add(&e, p.matches[0].key)
			found = false
		}
	}
	for ; len(p.due) > 0 && (found && p.due.precedes(&e) || !found && (p.sawAll || p.next > l.Last())); p.due.pop() {
		if due, ok := n.stillMatches(c, l, keyedRecord{p.due[0].key, p.due[0].lsn}); ok || l.Err() != nil {
			return due, ok
		}
	}
	return e, found
}

// stillMatches reports whether a consumer can be given a message that has matched. One that has failed since is tested again, because a
// selector can ask for the count.
func (n *line) stillMatches(c *Consumer, l *lane, match keyedRecord) (index.Entry, bool) {
	e, state := l.Lookup(match.lsn)
	return e, state == index.StateReady && match.key == n.testKey(c, &e) && !n.q.declines.excludes(c, e.LSN)
}

// take removes the match that firstMatch has returned.
func (p *place) take(lsn segment.LSN) {
	if len(p.due) > 0 && p.due[0].lsn == lsn {
		p.due.pop()
	} else {
		p.matches.pop()
	}
}

// fillChoice gives a choice the next messages that its consumer's selector must test.
func (n *line) fillChoice(choice *Choice) {
	add := func(l *lane, e *index.Entry) {
		p := choice.Consumer.selection.in(l.Level())
		p.testing = cmp.Or(p.testing, e.LSN)
		choice.Messages = append(choice.Messages, Message{LSN: e.LSN, Size: e.Size})
		choice.offsets = append(choice.offsets, uint64(l.Level())|uint64(n.testKey(choice.Consumer, e))<<8)
	}
	for l := range n.q.lanes.each {
		p := choice.Consumer.selection.in(l.Level())
		for len(p.retest) > 0 && len(choice.Messages) < scanBatch {
			if e, state := l.Lookup(p.retest.pop().lsn); state == index.StateReady {
				add(l, &e)
			}
		}
		if p.cut, p.sawAll = len(p.retest) > 0, false; len(p.matches) > 0 {
			continue
		}
		for len(choice.Messages) < scanBatch {
			e, state := l.Seek(p.next, index.StateReady)
			if state == 0 {
				p.next, p.sawAll = l.Last()+1, true // after a failed read, Reread rewinds
				break
			}
			add(l, &e)
			p.next = e.LSN + 1
		}
	}
}

// Failures returns how many deliveries of Messages[i] have failed. Streams do not support it.
func (c *Choice) Failures(i int) int64 { return int64(c.offsets[i] >> 9) }

// MayBounce reports whether Messages[i] must not match if it has crossed a federation link. Streams do not support it.
func (c *Choice) MayBounce(i int) bool { return c.offsets[i]>>8&1 != 0 }

// testKey returns the inputs of a message's test that can change: the failed deliveries, and mayBounce in the lowest bit.
func (n *line) testKey(c *Consumer, e *index.Entry) Key {
	key := Key(failures(e.Returns)) << 1
	if n.q.declines.mayBounce(c, e.LSN) {
		key++
	}
	return key
}

// Keep shortens a choice to its first n messages. The others come again in a later choice.
func (c *Choice) Keep(n int) {
	if s := c.Consumer.selection; s != nil {
		s.costly = n < min(len(c.Messages), minTests)
		for i := n; i < len(c.Messages); i++ {
			if p, lsn := s.in(byte(c.offsets[i])), c.Messages[i].LSN; lsn < p.next { // the place may have moved back meanwhile
				p.retest.push(lsn, 0)
				p.cut = true
			}
		}
	} else if r := c.Consumer.Reading; n < len(c.Messages) { // on a stream
		r.place, r.offset = c.placeOf(n), c.Offset(n)
	}
	c.Messages = c.Messages[:n]
}

// AwaitDisk says that the choice must wait for the disk. The queue's other consumers do not wait for it, unless their priority is lower.
func (c *Choice) AwaitDisk() {
	if s, q := c.Consumer.selection, c.Consumer.queue; s != nil && q != nil {
		s.onDisk, s.costly = true, true
		if q.line.choices--; q.line.choices == 0 {
			q.agenda.schedule(q)
		}
	}
}

// Retest has a queue test all its messages again later, because one of this choice could not be read. Streams do not support it.
func (c *Choice) Retest() {
	if q := c.Consumer.queue; q != nil {
		q.postponed.rescanLater(q)
	}
}

// chooseMatches is Choose for a consumer with a selection.
func (c *Choice) chooseMatches(wants func(i int) bool) {
	s := c.Consumer.selection
	for i, m := range c.Messages {
		if p := s.in(byte(c.offsets[i])); wants(i) && m.LSN < p.next { // the place may have moved back meanwhile
			p.matches.push(m.LSN, Key(c.offsets[i]>>8))
		}
	}
	for _, p := range s.places {
		p.testing = 0
	}
	s.choosing, s.fresh = false, true
	if q := c.Consumer.queue; q != nil {
		if !take(&s.onDisk) {
			q.line.choices--
		}
		if q.line.choices == 0 {
			q.agenda.schedule(q)
		}
	}
}
