package intake

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Fate says what becomes of a message that a full queue refuses.
type Fate uint8

const (
	// Sent: its sender has let go of it, so a queue with reject-publish-dlx dead-letters it (LEN-04).
	Sent Fate = iota
	// Moved: it can stay where it comes from, and be tried again. So it is dead-lettered only if that loses nothing, and then counts as
	// taken. Otherwise each attempt would add a dead letter.
	Moved
	// Returned: it is never dead-lettered.
	Returned
)

// Admission says which queues take a message, and which take its dead letters. It is valid until the Intake admits the next message.
type Admission struct {
	// Open is the route without the queues in Full, which have no room for the message (LEN-03).
	Open *state.Route
	Full []*queue.Queue
	// Refused says that the sender must be told of those queues (CONF-05).
	Refused bool

	in      *Intake
	letters []letter
}

// letter is a dead letter on its way.
type letter struct {
	*message.DeadLetter
	from *queue.Queue
	open *state.Route // the queues that take it
	// If the letter is dropped, for all its queues or for one, cause says why. full is then the queue that had no room, or nil.
	cause segment.RemovalCause
	full  *queue.Queue
	kept  bool // no queue takes it, but the log will have it
}

// Admit asks the queues on a route for room, behind the messages that the batch has for them.
func (in *Intake) Admit(b *state.Batch, h *state.Host, p *message.Message, r *state.Route, fate Fate) Admission {
	full := b.Full(h, r, p)
	if full == nil {
		return Admission{Open: r}
	}
	a := Admission{Open: without(h, r, full), Full: full, Refused: true, in: in, letters: in.letters[:0]}
	if fate == Returned || fate == Moved && slices.ContainsFunc(full, func(q *queue.Queue) bool { return hasOverflowed(p, q) }) {
		return a
	}
	drops := a.addLetters(h, p, full)
	b.Expect(a.Open, p.Size(), 1)
	a.follow(b, h, fate == Moved)
	b.Expect(a.Open, p.Size(), -1)
	if fate == Moved {
		if a.Refused = drops != nil || !a.Complete(); a.Refused {
			a.letters = nil
		}
	}
	return a
}

// hasOverflowed reports whether a queue has had no room for a message before. A shovel from the overflow back to that queue must wait for
// room, and not send the message round and round.
func hasOverflowed(p *message.Message, q *queue.Queue) bool {
	reason, _ := message.DeathIn(&p.Header, q.Name)
	return reason == queue.CauseMaxLength.String()
}

// AdmitLetter routes and admits the dead letter of a message that leaves a queue. The letter is the first of the admission's letters, and
// the exported fields are not set. atLeastOnce says that the queue keeps the message unless the admission is complete (DLX-11).
func (in *Intake) AdmitLetter(b *state.Batch, h *state.Host, l *message.DeadLetter, from *queue.Queue, atLeastOnce bool) Admission {
	a := Admission{in: in, letters: append(in.letters[:0], letter{DeadLetter: l, from: from})}
	a.follow(b, h, atLeastOnce)
	return a
}

// Destination returns where a queue with these rules sends its dead letters.
func Destination(r *queue.Rules) message.Destination {
	return message.Destination{Exchange: r.DeadLetterExchange, Key: r.DeadLetterKey, KeySet: r.DeadLetterKeySet}
}

// follow routes and admits the letters, and those that full queues make of them. A chain ends, because a letter never returns to a queue
// that has refused it (DLX-08).
//
// As in RabbitMQ, a full quorum queue takes a dead letter, unless the letter's source would keep it.
func (a *Admission) follow(b *state.Batch, h *state.Host, atLeastOnce bool) {
	for i := 0; i < len(a.letters); i++ {
		l := a.letters[i]
		matched, _ := a.in.Route(h, &l.Message) // a letter whose headers the exchange cannot decode is unroutable
		to := matched.Without(h, func(q *queue.Queue) bool { return l.InCircle(q.Name) || a.wouldMultiply(q) })
		full := slices.DeleteFunc(b.Full(h, to, &l.Message), func(q *queue.Queue) bool { return q.Quorum && !atLeastOnce })
		switch l.open, l.full = without(h, to, full), a.addLetters(h, &l.Message, full); {
		case l.full != nil:
			l.cause = segment.RemovedTargetFull
		case len(matched.Queues) == 0: // DLX-02
			l.cause = segment.RemovedUnroutable
		case len(to.Queues) == 0: // DLX-08
			l.cause = segment.RemovedCycle
		}
		a.letters[i] = l
		if i+1 < len(a.letters) { // a later letter may need the same room
			b.Expect(l.open, l.Message.Size(), 1)
		}
	}
	for i := range len(a.letters) - 1 {
		b.Expect(a.letters[i].open, a.letters[i].Message.Size(), -1)
	}
	a.in.letters = a.letters
}

// wouldMultiply reports whether a message has many letters already, one of them from a queue. Full queues that dead-letter to each other
// would otherwise make a letter for each order in which they can be visited.
func (a *Admission) wouldMultiply(q *queue.Queue) bool {
	const manyLetters = 64
	return len(a.letters) >= manyLetters && slices.ContainsFunc(a.letters, func(l letter) bool { return l.from == q })
}

// addLetters adds the dead letters that full queues make of a message. It returns one of the queues that make none, or nil.
func (a *Admission) addLetters(h *state.Host, p *message.Message, full []*queue.Queue) (drops *queue.Queue) {
	for _, q := range full {
		rules := h.QueueRules(q)
		if !rules.LettersRejected || !rules.DeadLetters {
			drops = q
			continue
		}
		if l, err := message.NewDeadLetter(p, q.Name, queue.CauseMaxLength.String(), Destination(&rules), time.UnixMilli(p.Time)); err != nil {
			drops = q
		} else {
			a.letters = append(a.letters, letter{DeadLetter: l, from: q})
		}
	}
	return drops
}

func without(h *state.Host, r *state.Route, full []*queue.Queue) *state.Route {
	if len(full) == 0 {
		return r
	}
	return r.Without(h, func(q *queue.Queue) bool { return slices.Contains(full, q) })
}

// Complete reports whether no dead letter is dropped: each of its queues takes it, or dead-letters it in turn.
func (a *Admission) Complete() bool {
	return !slices.ContainsFunc(a.letters, func(l letter) bool { return l.cause != 0 || len(l.open.Queues) > 0 && !l.open.Reached() })
}

// StoresLetter reports whether a queue takes one of the dead letters.
func (a *Admission) StoresLetter() bool {
	return slices.ContainsFunc(a.letters, func(l letter) bool { return len(l.open.Queues) > 0 })
}

// LetterReaches reports whether one of the dead letters goes to a queue.
func (a *Admission) LetterReaches(q *queue.Queue) bool {
	return slices.ContainsFunc(a.letters, func(l letter) bool { return l.open.Holds(q) })
}

// Dropped describes the first dead letter that is dropped. The admission must have one.
func (a *Admission) Dropped() state.DroppedLetters {
	l := &a.letters[slices.IndexFunc(a.letters, func(l letter) bool { return l.cause != 0 })]
	return l.dropped()
}

func (l *letter) dropped() state.DroppedLetters {
	d := state.DroppedLetters{Queue: l.from.Name, Exchange: string(l.Message.Keys.Exchange()), Cause: l.cause, Remedy: state.RescueLetters}
	if l.full != nil {
		d.Full = l.full.Name
	}
	return d
}

// Keep decides which dead letters the log keeps for a rescue although no queue takes them, and reports whether there are any.
func (a *Admission) Keep(h *state.Host) (some bool) {
	for i := range a.letters {
		l := &a.letters[i]
		l.kept = l.kept || l.cause != 0 && len(l.open.Queues) == 0 && a.in.Keeps != nil && a.in.Keeps(h, &l.Message)
		some = some || l.kept
	}
	return some
}

// StageLetters adds the dead letters to the batch. A letter that is dropped is reported, and marked for a rescue. The result is the place
// of the first letter that a queue takes, counted from 1, or 0.
func (a *Admission) StageLetters(b *state.Batch, h *state.Host) (first int) {
	a.Keep(h)
	for i := range a.letters {
		l := &a.letters[i]
		if l.cause != 0 {
			l.Message.Flags |= segment.FlagUnroutable
			h.Dropped.Add(l.dropped())
		}
		stored := len(l.open.Queues) > 0
		if stored || l.kept {
			b.Publish(h, &l.Message, l.open)
		}
		if stored && first == 0 {
			first = b.Messages()
		}
	}
	return first
}
