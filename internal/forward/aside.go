package forward

import (
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// This file decides which messages go to [Options.SetAside].

// Unacceptable marks a broker's refusal of a message for what the message contains, so that waiting cannot help.
func Unacceptable(err error) error { return unacceptable{err} }

// Unsendable is [Unacceptable] for [Destination.Send]. The message was not sent and got no number, and the connection still works.
func Unsendable(err error) error { return unsendable{Unacceptable(err)} }

type (
	unacceptable struct{ error }
	unsendable   struct{ error }
)

func (u unacceptable) Unwrap() error { return u.error }
func (u unsendable) Unwrap() error   { return u.error }

// IsUnsendable reports whether an error is from [Unsendable].
func IsUnsendable(err error) bool {
	_, is := errors.AsType[unsendable](err)
	return is
}

// IsUnacceptable reports whether the error of a publish is from [Unacceptable], or is a close with that meaning. A close does not say
// which of the unconfirmed messages has caused it.
func IsUnacceptable(err error) bool {
	if _, is := errors.AsType[unacceptable](err); is {
		return true
	}
	closed, ok := errors.AsType[*client.Closed](err)
	if !ok {
		return false
	}
	switch closed.Code {
	case amqp.PreconditionFailed: // Millrace uses it too when a virtual host has reached a limit
		return !refusal.NamesLimit(closed.Text)
	case amqp.ContentTooLarge, amqp.FrameError, amqp.SyntaxError:
		return true
	case amqp.AccessRefused: // only the text tells a topic from a whole exchange
		return refusal.NamesTopic(closed.Text)
	}
	return false
}

// routeTimeout is how long a message without a route holds up those with other addresses. Its binding may be about to be made.
const routeTimeout = 3 * time.Second

// detour finds out whether a missing route concerns some messages or the whole destination. After routeTimeout, one round tries the oldest
// held message of each address. If one is taken, the earlier messages that still have no route are set aside. Otherwise all wait.
// Messages with the same address never overtake each other.
type detour struct {
	since     time.Time       // when messages began to wait for a route; zero if none does
	closed    map[string]bool // the keys and exchanges that this round has tried
	succeeded bool            // the last round has set a message aside
}

func exchangeOf(keys amqp.Keys) amqp.Keys { return keys[:min(len(keys), 1+len(keys.Exchange()))] }

// missingRoute returns the part of the keys that a refusal is about, or nil for other refusals.
func missingRoute(keys amqp.Keys, why error) amqp.Keys {
	switch {
	case errors.Is(why, ErrUnroutable):
		return keys
	case refusesExchange(why):
		return exchangeOf(keys)
	}
	return nil
}

// refusesExchange reports whether the broker has closed the channel for an exchange that is missing or forbidden.
func refusesExchange(err error) bool {
	return client.ClosedWith(err, amqp.NotFound) || client.ClosedWith(err, amqp.AccessRefused)
}

func (d *detour) skips(s *slot) bool {
	return len(d.closed) > 0 && (d.closed[string(s.Keys)] || d.closed[string(exchangeOf(s.Keys))])
}

// giveUp ends a round in which no message was taken. A round that has tried only one address was an ordinary retry.
func (d *detour) giveUp() {
	if len(d.closed) > 1 {
		d.since = time.Now()
	}
	d.closed, d.succeeded = nil, false
}

// judgeLocked takes the refusal of one known message, and reports whether the link can go on without a long pause.
func (p *pump) judgeLocked(s *slot, why error) (goesOn bool) {
	if p.options.SetAside == nil {
		return false
	}
	d := &p.mu.detour
	switch address := missingRoute(s.Keys, why); {
	case IsUnacceptable(why):
		s.Refusal = why
	case address == nil:
	case d.since.IsZero():
		d.since, s.unrouted = time.Now(), true
	case time.Since(d.since) < routeTimeout:
	case s.overtaken:
		s.Refusal, d.succeeded = why, true
	default:
		if d.closed == nil {
			d.closed = make(map[string]bool)
		}
		d.closed[string(address)], s.unrouted = true, true
		return len(d.closed) > 1 || d.succeeded
	}
	return s.Refusal != nil
}

// noteTakenLocked learns from a message that the destination has taken.
func (c *connection) noteTakenLocked(s *slot) {
	mu := &c.pump.mu
	mu.newestTaken, mu.largestTaken = max(mu.newestTaken, s.number), max(mu.largestTaken, s.length())
	if s.unrouted {
		mu.detour.since = time.Time{}
	}
	if len(mu.detour.closed) > 0 {
		mu.detour.closed, c.rewind = nil, true
	}
}

func (m *Message) length() int { return len(m.Body) + len(m.Native) }

// isRiskyLocked reports whether a message must wait for all earlier outcomes, since the broker may close the connection for it. The close
// would not name the message, and would cost the earlier ones their confirms.
func (p *pump) isRiskyLocked(s *slot) bool {
	return p.options.SetAside != nil && (s.number < p.mu.suspects || s.length() > p.mu.largestTaken)
}

// judgeCloseLocked takes the error that has ended the connection.
func (c *connection) judgeCloseLocked(err error) {
	p := c.pump
	switch s := c.onlyUnsettledLocked(); {
	case s != nil && p.judgeLocked(s, err):
		c.explained, p.mu.suspects, p.mu.blocked = true, 0, nil
	case c.unsettled > 1 && (IsUnacceptable(err) || refusesExchange(err)):
		p.mu.suspects = c.cursor
	}
}

// withdraw undoes the launch of a message that could not be sent.
func (c *connection) withdraw(s *slot, why error) {
	c.pump.mu.Lock()
	defer c.pump.mu.Unlock()
	c.flight[c.sent%uint64(len(c.flight))] = nil
	c.sent--
	c.unsettled--
	c.cursor, s.Refusal = s.number, why
}

// setAside passes a refused message to the hook. After a failure it is tried again, like a message for a full queue. Without a hook, the
// refusal ends the connection.
func (c *connection) setAside(s *slot) error {
	p := c.pump
	if p.options.SetAside == nil {
		err := p.blame(s, s.Refusal)
		if IsUnsendable(err) { // the next connection may have other limits
			s.Refusal = nil
		}
		return err
	}
	err := p.options.SetAside(p.ctx, &s.Message, s.Refusal)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		c.refusedLocked(p.blame(s, fmt.Errorf("%w; it cannot be set aside: %w", s.Refusal, err)))
		return nil
	}
	s.Dropped, s.taken, p.mu.trouble = true, true, nil
	p.reportLocked()
	return nil
}
