package amqp1

import (
	"slices"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The backlog of a session holds copies of the messages for which the client's window has no room. The session is stalled in the broker
// meanwhile, so the backlog gets no more than was already on its way to the writer.

// waiting is a message in the backlog, or a frame that must follow the messages before it.
type waiting struct {
	link    *link
	tag     queue.Tag // 0 if the message has left its queue
	message []byte    // what is left of it
	id      uint32
	begun   bool // some of it has been sent, with id
	then    func(*output)
	// unqueued is the entry's share of conn.unqueued.
	unqueued int
}

// waitingBytes estimates the memory of an entry besides its message.
const waitingBytes = 96

// hold adds to the backlog.
func (s *session) hold(w waiting) {
	g := &s.sending
	if g.closed {
		return
	}
	g.backlog = append(g.backlog, w)
	s.conn.unqueued.Add(int64(w.unqueued))
	g.bytes += waitingBytes + len(w.message)
	s.recountBacklog()
	if g.stalled.Swap(true) {
		return
	}
	s.SetStalled(true)
	if g.room() > 0 {
		s.conn.Out.AddCall(s.sendBacklog)
	}
}

func (s *session) recountBacklog() {
	if bytes := s.sending.bytes &^ (countStep - 1); bytes != s.sending.counted {
		s.conn.Client.Memory.Recount(&s.sending.counted, bytes)
	}
}

// behindBacklog calls send once the link has no more messages in the backlog. It replaces an earlier function that waits at that place.
func (s *session) behindBacklog(out *output, l *link, send func(*output)) {
	for i, w := range slices.Backward(s.sending.backlog) {
		switch {
		case w.link != l:
			continue
		case w.then != nil:
			s.sending.backlog[i].then = send
		default:
			s.hold(waiting{link: l, then: send})
		}
		return
	}
	send(out)
}

// sendBacklog sends as much of the backlog as the window takes.
func (s *session) sendBacklog(out *output) {
	g := &s.sending
	for len(g.backlog) > 0 && s.sendWaiting(out, &g.backlog[0]) {
		s.uncount(&g.backlog[0])
		g.backlog[0] = waiting{}
		g.backlog = g.backlog[1:]
	}
	s.recountBacklog()
	if len(g.backlog) == 0 && g.stalled.Swap(false) {
		g.backlog = nil
		s.SetStalled(false)
		s.conn.Client.Outlet.Resume()
	}
}

// sendWaiting sends as much of w as the window takes, and reports whether that was all.
func (s *session) sendWaiting(out *output, w *waiting) (done bool) {
	g := &s.sending
	if w.then != nil {
		w.then(out)
		return true
	}
	room := g.room()
	if room == 0 {
		return false
	}
	if !w.begun {
		w.id, w.begun = g.ids.next(), true
		s.began(w.link, w.tag)
	}
	m := parts{1: w.message}
	frames := s.appendTransfers(out, w.link, w.id, &m, nil, room)
	g.transfers.Add(frames)
	s.extendWindow(-int64(frames))
	g.bytes -= len(w.message) - len(m[1])
	if w.message = m[1]; len(w.message) == 0 {
		s.finished(w.link, w.tag)
	}
	return len(w.message) == 0
}

// dropBacklog forgets the backlog of a link that has stopped. Its unsettled messages are back in their queue.
func (s *session) dropBacklog(out *output, l *link) {
	n := s.dropWaiting(out, func(w *waiting) bool { return w.link == l })
	if k := l.consumer.Consumer; n > 0 && k != nil && k.NoAck {
		s.conn.Logger().Warn("settled messages dropped: their link ended while its session's window was closed", "queue", k.QueueName(), "count", n)
	}
}

// dropWaiting removes entries from the backlog, and returns how many were messages.
func (s *session) dropWaiting(out *output, drop func(*waiting) bool) (messages int) {
	kept := s.sending.backlog[:0]
	for i := range s.sending.backlog {
		w := &s.sending.backlog[i]
		if !drop(w) {
			kept = append(kept, *w)
			continue
		}
		s.uncount(w)
		if w.then == nil {
			messages++
		}
	}
	clear(s.sending.backlog[len(kept):])
	s.sending.backlog = kept
	s.sendBacklog(out)
	return messages
}

// uncount takes an entry that leaves the backlog out of the accounts.
func (s *session) uncount(w *waiting) {
	s.sending.bytes -= waitingBytes + len(w.message)
	s.conn.unqueued.Add(-int64(w.unqueued))
}

// close makes the session send nothing more. The backlogs of its links have been dropped.
func (g *sending) close(*output) { g.closed = true }
