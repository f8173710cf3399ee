package amqp010

import (
	"slices"
	"sync"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// completion counts the client's commands, and reports them as complete in order. A command is complete when it has been executed, and
// the broker has confirmed all transfers up to it.
type completion struct {
	next    uint32           // the id of the next command
	seq     uint64           // the broker's number for the last transfer that was executed
	begun   bool             // a command has been executed
	listed  bool             // in conn.executed
	wanted  bool             // the client waits for a command that was executed since the last flush
	accepts wire.SequenceSet // transfers since the last flush that ask for explicit acceptance

	mu struct {
		sync.Mutex
		waiting         []mark
		confirmed       uint64 // the broker's number for the last transfer that is safe
		refused         bool   // the broker has refused the next one
		first, complete uint32 // the commands from first up to, but without, complete are complete
		reported        uint32 // complete, as last sent
	}
}

// mark says that the commands before an id are complete once the broker has confirmed the transfer with the number seq.
type mark struct {
	seq     uint64
	before  uint32
	wanted  bool
	accepts wire.SequenceSet
}

const (
	// reportEvery is after how many commands completion is reported although the client has not asked.
	reportEvery = 256
	// longestRange limits the completed range, because ids compare only within 2³¹.
	longestRange = 1 << 30
)

// setPoint sets the id of the next command. It returns false if that would leave a gap, or repeat commands.
func (p *completion) setPoint(id uint32) bool {
	if !p.begun {
		p.mu.Lock()
		p.next, p.mu.first, p.mu.complete, p.mu.reported = id, id, id, id
		p.mu.Unlock()
	}
	return id == p.next
}

// waits reports whether commands wait for a confirm.
func (p *completion) waits() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.mu.waiting) > 0
}

// executed counts a command. wanted says that its completion must be reported without delay.
func (s *session) executed(wanted bool) {
	p := &s.completion
	p.next, p.seq, p.begun = p.next+1, s.Confirms.Numbered(), true
	s.listExecuted(wanted)
}

func (s *session) listExecuted(wanted bool) {
	p := &s.completion
	if p.wanted = p.wanted || wanted; !p.listed {
		p.listed = true
		s.conn.executed = append(s.conn.executed, s)
	}
}

// passOnExecuted has the commands whose work was just flushed completed, now or with their confirm.
func (c *conn) passOnExecuted() {
	sent := false
	for _, s := range c.executed {
		p := &s.completion
		m := mark{seq: p.seq, before: p.next, wanted: p.wanted, accepts: p.accepts}
		p.listed, p.wanted, p.accepts = false, false, nil
		p.mu.Lock()
		if last := len(p.mu.waiting) - 1; last >= 0 && p.mu.waiting[last].seq == m.seq && m.accepts == nil {
			w := &p.mu.waiting[last]
			w.before, w.wanted = m.before, w.wanted || m.wanted
		} else {
			p.mu.waiting = append(p.mu.waiting, m)
		}
		sent = s.completeLocked() || sent
		p.mu.Unlock()
	}
	clear(c.executed)
	if c.executed = c.executed[:0]; sent {
		c.Out.SendNow(false)
	}
}

// Confirm implements [broker.Sink].
func (c *conn) Confirm(channel uint16, seq uint64, _ bool) {
	s := c.sessionOn(channel)
	p := &s.completion
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.mu.refused {
		p.mu.confirmed = seq
		s.completeLocked()
	}
}

// Refuse implements [broker.Sink]. Neither the transfer nor any later command is completed.
func (c *conn) Refuse(channel uint16, _ uint64) {
	s := c.sessionOn(channel)
	p := &s.completion
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.refused = true
	s.endSoon(wire.Errorf(wire.ResourceLimitExceeded, "a message was refused and is not stored"))
}

// completeLocked completes the commands whose transfers are confirmed. If it returns true, the caller must have the outbox sent.
func (s *session) completeLocked() (sent bool) {
	p, n, wanted := &s.completion, 0, false
	// Completing a transfer is a promise. It stands on mu.confirmed, which the broker advances only after the sync of the messages up to it.
	for ; n < len(p.mu.waiting) && p.mu.waiting[n].seq <= p.mu.confirmed; n++ {
		m := &p.mu.waiting[n]
		if p.mu.complete, wanted = m.before, wanted || m.wanted; m.accepts != nil {
			s.sendCommand(&wire.MessageAccept{Transfers: m.accepts})
		}
	}
	p.mu.waiting = slices.Delete(p.mu.waiting, 0, n)
	if !wanted && p.mu.complete-p.mu.reported < reportEvery {
		return false
	}
	p.mu.reported = p.mu.complete
	s.conn.Out.AddConfirm(func(dst []byte) []byte { return s.framer.Append(dst, &wire.SessionCompleted{Commands: p.setLocked()}) })
	return true
}

// setLocked returns the commands that are complete. It always repeats the earlier ones, since a client may overlook an id that it is
// told only once.
func (p *completion) setLocked() wire.SequenceSet {
	if p.mu.complete == p.mu.first {
		return wire.SequenceSet{}
	}
	p.mu.first = p.mu.complete - min(p.mu.complete-p.mu.first, longestRange)
	return wire.SequenceSet{{First: p.mu.first, Last: p.mu.complete - 1}}
}

// reportProgress answers a session.flush. Commands that are not complete yet are reported as soon as they are.
func (s *session) reportProgress(m *wire.SessionFlush) error {
	c, p := s.conn, &s.completion
	s.listExecuted(m.Completed)
	if err := c.flush(); err != nil {
		return err
	}
	if m.Expected {
		c.send(s.Number, &wire.SessionExpected{Commands: wire.SetOf(p.next)})
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if m.Confirmed {
		c.send(s.Number, &wire.SessionConfirmed{Commands: p.setLocked()})
	}
	if m.Completed && len(p.mu.waiting) > 0 { // otherwise the flush has answered
		c.send(s.Number, &wire.SessionCompleted{Commands: p.setLocked()})
	}
	return nil
}
