package amqp010test

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// DetachError says that a session was detached without an exception.
type DetachError struct {
	Code amqp010.DetachCode
}

func (e *DetachError) Error() string { return fmt.Sprintf("session detached with code %d", e.Code) }

// Session is an attached session.
type Session struct {
	Conn    *Conn
	Channel uint16
	Name    string
	// Accepted has the client's transfers that the broker has accepted.
	Accepted amqp010.SequenceSet

	attached, detached bool
	err                error  // why the session ended
	nextOut, nextIn    uint32 // ids of the client's and the broker's next command
	completed          amqp010.SequenceSet
	results            map[uint32]amqp010.Struct
	deliveries         []*Delivery
}

// Attach opens a session on the lowest free channel, which is 0 at first.
func (c *Conn) Attach(name string) (*Session, error) {
	var channel uint16
	for c.sessions[channel] != nil {
		channel++
	}
	return c.AttachAt(channel, name, 0)
}

// AttachAt opens a session on a channel, with the given id for its first command.
func (c *Conn) AttachAt(channel uint16, name string, firstID uint32) (*Session, error) {
	s := &Session{Conn: c, Channel: channel, Name: name, nextOut: firstID, results: map[uint32]amqp010.Struct{}}
	c.sessions[channel] = s
	err := c.Send(channel, &amqp010.SessionAttach{Name: name})
	if err == nil {
		err = s.wait(func() bool { return s.attached })
	}
	if err == nil {
		err = c.Send(channel, &amqp010.SessionCommandPoint{CommandID: firstID})
	}
	return s, err
}

func (s *Session) handle(e Event) error {
	id := s.nextIn
	if !e.Method.Code().IsControl() {
		s.nextIn++
	}
	switch m := e.Method.(type) {
	case *amqp010.SessionAttached:
		s.attached = true
	case *amqp010.SessionCommandPoint:
		s.nextIn = m.CommandID
	case *amqp010.SessionCompleted:
		for _, r := range m.Commands {
			s.complete(r)
		}
	case *amqp010.SessionDetach:
		s.end(amqp010.DetachNormal)
		_ = s.Conn.Send(s.Channel, &amqp010.SessionDetached{Name: m.Name}) // the next read reports a broken socket
	case *amqp010.SessionDetached:
		s.end(m.DetachCode)
	case *amqp010.ExecutionException:
		s.err = m
	case *amqp010.ExecutionResult:
		s.results[m.CommandID] = m.Value
	case *amqp010.MessageAccept:
		s.Accepted = append(s.Accepted, m.Transfers...)
	case *amqp010.MessageTransfer:
		d := &Delivery{ID: id, Transfer: *m, Size: len(e.Header) + len(e.Body), Body: e.Body}
		s.deliveries = append(s.deliveries, d)
		return d.Header.Decode(e.Header)
	}
	return nil
}

// complete records a range of completed commands. A range that the broker repeats or extends takes no more room.
func (s *Session) complete(r amqp010.Range) {
	s.completed = slices.DeleteFunc(s.completed, func(old amqp010.Range) bool { return r.Contains(old.First) && r.Contains(old.Last) })
	s.completed = append(s.completed, r)
}

func (s *Session) end(code amqp010.DetachCode) {
	if s.err == nil {
		s.err = &DetachError{code}
	}
	s.detached = true
	delete(s.Conn.sessions, s.Channel)
}

// wait handles events until done returns true. After an exception it goes on until the broker's detach, which frees the channel.
func (s *Session) wait(done func() bool) error {
	for deadline := time.Now().Add(s.Conn.timeout); s.err != nil && !s.detached || !done(); {
		if s.detached {
			return s.err
		}
		if _, err := s.Conn.next(deadline); err != nil {
			if s.err != nil {
				return s.err
			}
			return err
		}
	}
	return nil
}

// write sends the frames of one command and returns its id.
func (s *Session) write(frames []byte) (uint32, error) {
	if s.detached {
		return 0, s.err
	}
	s.nextOut++
	return s.nextOut - 1, s.Conn.Write(frames)
}

// Send sends a command without the sync bit, and returns its id.
func (s *Session) Send(command amqp010.Method) (uint32, error) {
	return s.write(s.Conn.Framer(s.Channel).Append(nil, command))
}

// Start sends a command with the sync bit, and returns its id for [Session.Wait].
func (s *Session) Start(command amqp010.Method) (uint32, error) {
	return s.write(s.Conn.Framer(s.Channel).AppendSync(nil, command))
}

// Completed reports whether the events handled so far have completed the command.
func (s *Session) Completed(id uint32) bool { return s.completed.Contains(id) }

// Wait waits until the command is complete, and returns its result if it has one.
func (s *Session) Wait(id uint32) (amqp010.Struct, error) {
	err := s.wait(func() bool { return s.Completed(id) })
	result := s.results[id]
	delete(s.results, id)
	return result, err
}

// Do sends a command, waits until it is complete, and returns its result if it has one.
func (s *Session) Do(command amqp010.Method) (amqp010.Struct, error) {
	id, err := s.Start(command)
	if err != nil {
		return nil, err
	}
	return s.Wait(id)
}

// Call is [Session.Do] for a command whose result has type R.
func Call[R amqp010.Struct](s *Session, command amqp010.Method) (R, error) {
	result, err := s.Do(command)
	r, ok := result.(R)
	if err == nil && !ok {
		err = fmt.Errorf("the result of %v is %T, want %T", command.Code(), result, r)
	}
	return r, err
}

// XA runs a command whose result is a status.
func (s *Session) XA(command amqp010.Method) (amqp010.XAStatus, error) {
	r, err := Call[*amqp010.XAResult](s, command)
	if err != nil {
		return 0, err
	}
	return r.Status, nil
}

// Run does the commands one after the other, until one fails.
func (s *Session) Run(commands ...amqp010.Method) error {
	for _, command := range commands {
		if _, err := s.Do(command); err != nil {
			return err
		}
	}
	return nil
}

// Sync waits until all commands are complete.
func (s *Session) Sync() error { return s.Run(&amqp010.ExecutionSync{}) }

// AwaitEnd waits until the broker ends the session or the connection, and returns the reason.
func (s *Session) AwaitEnd() error { return s.wait(func() bool { return false }) }

// Detach ends the session.
func (s *Session) Detach() error {
	if s.detached {
		return s.err
	}
	if err := s.Conn.Send(s.Channel, &amqp010.SessionDetach{Name: s.Name}); err != nil {
		return err
	}
	return s.wait(func() bool { return s.detached })
}
