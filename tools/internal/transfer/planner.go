package transfer

import (
	"slices"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/republish"
)

// planner chooses the messages that a replay or an import sends from a log, so that each destination gets each message once. The commands,
// their dry runs and the API all use it. It does no I/O.
type planner struct {
	config   *republish.Config
	toOrigin bool // each dead letter goes to the queue in which it last died; only the API has this route

	links  copies.Links
	sent   map[string]*sentSet // by queue, or under "" if all messages take one route
	last   segment.LSN
	newest time.Time // the latest arrival so far
}

func newPlanner(config *republish.Config) *planner {
	return &planner{config: config, sent: make(map[string]*sentSet)}
}

// forgetCopies is called before the messages of another log, whose record numbers mean other messages.
func (p *planner) forgetCopies() {
	p.links = copies.Links{}
	clear(p.sent)
}

// add takes the next selected message in log order, and returns false if it repeats an earlier one. Otherwise it prepares the message for
// sending. A message that then has a Ready time must pass through a [dueOrder].
func (p *planner) add(m *archive.Message) bool {
	p.place(m)
	p.links.Add(m.LSN, m.Original)
	flags := m.Flags
	if !p.config.DeadLetters {
		m.Flags &^= segment.FlagForwarded // the exchange makes this copy again only if its original is sent
	}
	switch {
	case p.config.LeavesOut(m): // the sender counts it
		return true
	case p.toOrigin:
		header, _ := amqp.ParseHeader(m.Header) // a malformed one names no queue
		return p.isNew(string(message.LastDeath(&header, "queue").Data), m, flags)
	case p.config.Route.Queues && len(m.Queues) > 0:
		m.Queues = slices.DeleteFunc(m.Queues, func(queue string) bool { return !p.isNew(queue, m, flags) })
		m.Released = slices.DeleteFunc(m.Released, func(queue string) bool { return !slices.Contains(m.Queues, queue) })
		return len(m.Queues) > 0
	}
	return p.isNew("", m, flags)
}

// isNew reports whether a destination does not get a message yet, and notes that it does now. Only a copy can be a repeat, so all
// messages of a bundle are new.
func (p *planner) isNew(destination string, m *archive.Message, flags segment.Flags) bool {
	sent := p.sent[destination]
	if sent == nil {
		sent = &sentSet{Set: copies.NewSet(&p.links)}
		p.sent[destination] = sent
	}
	mayRepeat := m.Original != 0 && (!p.config.DeadLetters || m.Replays != 0)
	if mayRepeat && sent.HasMessage(m.LSN, m.Original, flags) {
		return false
	}
	sent.Add(m.LSN) // also for a repeated replay, whose own copies are then repeats too
	if m.Part != 0 {
		sent.addOriginal(m.LSN, m.Part)
	}
	return m.Replays == 0 || sent.addOriginal(m.Replays, m.ReplaysPart)
}

// sentSet has the messages that a destination gets.
type sentSet struct {
	*copies.Set
	// originals has what Set cannot tell: the messages of bundles, and those for which an earlier replay's copy stands in.
	originals roaring64.Bitmap
}

// partBits is enough to tell apart the messages of one bundle, whose offsets are consecutive.
const partBits = 22

// addOriginal reports whether a message is new to originals.
func (s *sentSet) addOriginal(lsn segment.LSN, part uint64) bool {
	return s.originals.CheckedAdd(uint64(lsn)<<partBits | part%(1<<partBits))
}

// place leaves a Ready time only on a message that later ones may have overtaken. Those times never precede an earlier message, even if the
// clock was set back, so a progress file can rely on their order.
func (p *planner) place(m *archive.Message) {
	arrival := m.Time.Add(-m.Lag)
	if arrival.After(p.newest) || m.LSN < p.last {
		p.newest = arrival
	}
	p.last = m.LSN
	if p.config.Route.Queue != "" && len(m.Queues) == 0 && !m.Time.IsZero() { // it bypasses the delayed exchange that may have held it
		header, _ := amqp.ParseHeader(m.Header) // the sender reports a malformed one
		if delay := message.DelayOf(&header); delay > 0 {
			m.Ready = time.UnixMilli(arrival.UnixMilli() + delay)
		}
	}
	if m.Ready.Before(p.newest) {
		m.Ready = time.Time{}
	}
}

// skippedCopies counts the repeats that a planner has found.
type skippedCopies struct {
	letters, moved uint64
	replayed       uint64 // of the moved ones
}

func (s *skippedCopies) add(m *archive.Message) {
	switch {
	case m.Replays != 0:
		s.moved, s.replayed = s.moved+1, s.replayed+1
	case m.Flags&segment.FlagDeadLettered != 0:
		s.letters++
	default:
		s.moved++
	}
}
