package amqp010

import (
	"fmt"
	"sync/atomic"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp010/entity"
)

// session is one session of a connection.
type session struct {
	// Immutable.
	*broker.Session
	conn   *conn
	name   string
	framer wire.Framer

	endRequested atomic.Bool // another goroutine has asked for its end

	ended          bool // all that is left is its channel, until the client says that it is detached
	entities       *entity.Session
	subscriptions  map[string]*subscription // by destination
	formerBrowsers []*subscription          // cancelled; the oldest first
	tx             *transaction             // nil without tx.select
	reserved       frontend.Reservation

	completion completion
	sending    sending
}

// session returns the session on a channel, or nil.
func (c *conn) session(channel uint16) *session {
	if c.recent == nil || c.recent.Number != channel {
		c.recent = c.mu.sessions[channel]
	}
	return c.recent
}

// sessionControl handles a control of the session class.
func (c *conn) sessionControl(channel uint16, m wire.Method) error {
	s := c.session(channel)
	switch m := m.(type) {
	case *wire.SessionAttach:
		return c.attach(channel, m.Name)
	case *wire.SessionDetach:
		if s == nil {
			c.send(channel, &wire.SessionDetached{Name: m.Name, DetachCode: wire.DetachNotAttached})
			return nil
		}
		err := s.detach()
		if err == nil {
			c.send(channel, &wire.SessionDetached{Name: s.name})
		}
		return err
	case *wire.SessionDetached:
		if s != nil {
			return s.detach()
		}
	}
	if s == nil || s.ended { // it may have crossed a detach
		return nil
	}
	return s.control(m)
}

func (c *conn) attach(channel uint16, name string) error {
	if c.session(channel) != nil {
		c.send(channel, &wire.SessionDetached{Name: name, DetachCode: wire.DetachTransportBusy})
		return nil
	}
	if _, taken := c.names[name]; taken {
		c.send(channel, &wire.SessionDetached{Name: name, DetachCode: wire.DetachSessionBusy})
		return nil
	}
	if len(c.mu.sessions) >= c.sessionMax {
		return &closeError{code: wire.CloseForced, text: fmt.Sprintf("the connection has reached its limit of %d sessions", c.sessionMax)}
	}
	if err := c.Client.Memory.Reserve(sessionBytes + len(name)); err != nil {
		return err
	}
	opened, err := c.Client.OpenSession(channel)
	if err != nil {
		return err
	}
	s := &session{
		Session: opened, conn: c, name: name, framer: c.framer(channel),
		entities: entity.NewSession(c.Client), subscriptions: make(map[string]*subscription),
	}
	c.names[name] = struct{}{}
	c.mu.Lock()
	c.mu.sessions[channel] = s
	c.mu.Unlock()
	c.send(channel, &wire.SessionAttached{Name: name})
	c.send(channel, &wire.SessionCommandPoint{})
	return nil
}

// control handles a control of an attached session.
func (s *session) control(m wire.Method) error {
	c := s.conn
	switch m := m.(type) {
	case *wire.SessionRequestTimeout:
		c.send(s.Number, &wire.SessionTimeout{}) // sessions are never resumed
	case *wire.SessionCommandPoint:
		if !s.completion.setPoint(m.CommandID) || m.CommandOffset != 0 {
			return s.fail(wire.Errorf(wire.NotImplemented, "commands cannot be skipped, repeated or sent in fragments"))
		}
	case *wire.SessionCompleted:
		s.completedByClient(m.Commands)
		if m.TimelyReply {
			c.send(s.Number, &wire.SessionKnownCompleted{Commands: m.Commands})
		}
	case *wire.SessionFlush:
		return s.reportProgress(m)
	case *wire.SessionKnownCompleted, *wire.SessionConfirmed, *wire.SessionExpected, *wire.SessionTimeout: // nothing is kept for a replay
	default:
		return s.fail(wire.Errorf(wire.NotImplemented, "%v is not implemented", m.Code()))
	}
	return nil
}

// detach ends the session at the client's request, and frees its channel.
func (s *session) detach() error {
	if !s.ended {
		s.ClosedByClient = true
		if err := s.finish(); err != nil {
			return err
		}
	}
	s.conn.dropSession(s)
	return nil
}

// fail ends the session with an exception. It returns err if that is not the session's alone, and must close the connection.
func (s *session) fail(err error) error {
	e := s.exception(err)
	if e == nil {
		return err
	}
	return s.raise(e)
}

// exception returns what to tell a session about an error, or nil if the error ends the connection.
func (s *session) exception(err error) *wire.ExecutionException {
	if s.conn.dropped || err == s.conn.Interrupted() { // these may be refusals too
		return nil
	}
	if code, text, ok := entity.Code(err); ok {
		return &wire.ExecutionException{ErrorCode: code, Description: text}
	}
	return nil
}

// raise ends the session, and sends the exception and a detach.
func (s *session) raise(e *wire.ExecutionException) error {
	const descriptionMax = 2 << 10
	e.CommandID, e.Description = s.completion.next, shorten(e.Description, descriptionMax)
	s.conn.Logger().Warn("ending session", "channel", s.Number, "error", e)
	if err := s.finish(); err != nil {
		return err
	}
	s.sendCommand(e)
	s.conn.send(s.Number, &wire.SessionDetach{Name: s.name})
	return nil
}

// finish completes the commands that have been executed, and then releases the session.
func (s *session) finish() error {
	if err := s.conn.flush(); err != nil {
		return err
	}
	if s.completion.waits() {
		if err := s.conn.Client.Confirms.Await(); err != nil {
			return err
		}
	}
	s.release()
	return nil
}

// release returns the session's acquired messages, rolls its transaction back and gives up its queues. Staged work must have been flushed.
func (s *session) release() {
	if s.ended {
		return
	}
	s.ended = true
	if s.tx != nil {
		s.conn.held -= s.tx.held
	}
	s.Session.Close()
	s.entities.Close()
	s.subscriptions, s.formerBrowsers, s.tx = nil, nil, nil
	s.sending.close(s.conn.Client)
	s.conn.Unreserve(&s.reserved, int(s.reserved))
}

// dropSession frees the channel and the name of a session that has been released.
func (c *conn) dropSession(s *session) {
	c.mu.Lock()
	delete(c.mu.sessions, s.Number)
	c.mu.Unlock()
	delete(c.names, s.name)
	c.recent = nil
	c.Client.Memory.Release(sessionBytes + len(s.name))
}
