package broker

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/deadletter"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// admit takes the queues that are full and refuse more out of a route (LEN-03). The publisher learns of it
// by a nack (CONF-05); the others get the message, and the dead-letter exchanges of queues that want that
// (LEN-04). A transaction is decided upon at its commit.
func (s *Session) admit(p *message.Message, r *state.Route) *state.Route {
	c := s.connection
	if s.tx != nil {
		return r
	}
	open, complete := c.batch.Admitted(c.host, r, p)
	if complete {
		return r
	}
	if s.Confirms.enabled {
		s.Confirms.refuse()
		if i := slices.IndexFunc(r.Queues, func(q *queue.Queue) bool { return !open.Holds(q) }); i >= 0 {
			s.Confirms.singles[len(s.Confirms.singles)-1].full = r.Queues[i].Name
		}
	}
	if p.Flags&segment.FlagMoved != 0 { // it stays at its source, so each attempt would add a dead letter
		return open
	}
	for _, q := range r.Queues {
		if q.Rejects() && !open.Holds(q) {
			if c.forward == nil {
				c.forward = &deadletter.Forwarder{}
			}
			c.forward.Rejected(&c.batch, c.host, p, q)
		}
	}
	return open
}

// refuse has the last publish nacked.
func (sc *SessionConfirms) refuse() {
	sc.declined = sc.numbered
	sc.singles = append(sc.singles, singleConfirm{seq: sc.numbered, awaits: sc.awaits, refused: true, staged: sc.session.connection.batch.Messages()})
}

// RefusedBy returns the name of a queue that refused the last message, which must have been [SessionConfirms.Refused].
func (sc *SessionConfirms) RefusedBy() string { return sc.singles[len(sc.singles)-1].full }

// AcceptPartial has the last message, which was [SessionConfirms.Refused], confirmed after all if anything of it is stored: for other queues,
// as a dead letter or as client state. It reports whether that is so.
func (sc *SessionConfirms) AcceptPartial() bool {
	batch, last := &sc.session.connection.batch, len(sc.singles)-1
	if batch.Messages() == sc.singles[last].staged {
		return false
	}
	sc.singles = sc.singles[:last]
	sc.awaits, batch.Durable = batch.Messages(), true
	return true
}
