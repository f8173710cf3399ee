package past

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A seek leaves dead letters and moved copies in their queues. One that waits in a retry loop returns by itself, so the seek skips its original.

// longestLoop is the most queues and delayed exchanges through which a copy is followed.
const longestLoop = 8

// findCopies skips the messages that are on their way back to q, and counts the other copies. The ledger has read the log up to record last.
func (found *Sought) findCopies(q *queue.Queue, l *ledger, last segment.LSN) error {
	if found.Count == 0 || l.links.Len() == 0 {
		return nil
	}
	h, restored, returning := l.history, l.received(nil), l.received(nil)
	for m := range found.All {
		restored.Add(m.LSN)
	}
	loop, unsettled := retryLoop{host: h.Host, end: q}, true
	visit := func(p *published) error {
		original := copies.Original(p.message.Link)
		if p.LSN > last {
			l.links.Add(p.LSN, original)
		}
		if original == 0 || restored.Records().Contains(uint64(p.LSN)) || !restored.Has(p.LSN) {
			return nil
		}
		holders := h.queuesWith(p)
		if slices.ContainsFunc(holders, func(at *queue.Queue) bool { return loop.returns(p.message, at) }) {
			returning.Add(p.LSN)
		} else {
			found.countCopy(holders)
			unsettled = unsettled || len(holders) < len(p.queues)
		}
		return nil
	}
	// A copy that has left its queue during the search may have a successor behind the records that were read.
	for round, from, to := 0, found.Span().From, last; unsettled && round <= longestLoop && from <= to; round++ {
		unsettled = false
		if err := h.messages(from, to, visit); err != nil {
			return err
		}
		from, to = to+1, h.Log.Barrier()
	}
	before := found.Count
	found.Edit(func(m *segment.Restored) bool { return !returning.HasCopyOf(m.LSN) })
	found.Repeats += before - found.Count
	return nil
}

func (found *Sought) countCopy(in []*queue.Queue) {
	for _, q := range in {
		if found.CopiesIn == nil {
			found.CopiesIn = make(map[string]int)
		}
		found.CopiesIn[q.Name]++
	}
}

// queuesWith returns the queues on a message's route that still have it, except streams. A queue that an undo has brought back
// stands for the deleted one.
func (h History) queuesWith(p *published) (holders []*queue.Queue) {
	h.Host.LockQueues()
	defer h.Host.UnlockQuiet()
	for _, id := range p.queues {
		if q := cmp.Or(h.Host.Queues.ByID[id], h.Host.Successors.Of(id)); q != nil && !q.Stream && q.Has(p.LSN) {
			holders = append(holders, q)
		}
	}
	return holders
}

// retryLoop foretells where TTLs and delays take a message, by today's bindings.
type retryLoop struct {
	host    *state.Host
	end     *queue.Queue
	intake  intake.Intake
	visited []*queue.Queue
}

// returns reports whether a message in a queue reaches the end of the loop without a client's help.
func (l *retryLoop) returns(m message.Message, from *queue.Queue) bool {
	l.visited = l.visited[:0]
	return l.follow(m, from)
}

func (l *retryLoop) follow(m message.Message, at *queue.Queue) bool {
	if at == l.end {
		return true
	}
	if at.Stream || len(l.visited) == longestLoop || slices.Contains(l.visited, at) {
		return false
	}
	rules := l.host.QueueRules(at)
	switch expires := rules.TTL >= 0 || state.QueueMessage(&m, m.Size(), false).Expiration >= 0; {
	case rules.Holds == queue.ForLater && message.NegateDelay(&m.Header) == nil:
		m.Forward(at.Name)
	case rules.DeadLetters && expires:
		letter, err := message.NewDeadLetter(&m, at.Name, queue.CauseExpired.String(), intake.Destination(&rules), time.UnixMilli(m.Time))
		if err != nil {
			return false
		}
		m = letter.Message
	default:
		return false
	}
	l.visited = append(l.visited, at)
	route, _ := l.intake.Route(l.host, &m) // a message whose headers the exchange cannot decode is unroutable
	return slices.ContainsFunc(route.Queues, func(next *queue.Queue) bool {
		return (rules.Holds == queue.ForLater || !m.InCircle(next.Name)) && l.follow(m, next)
	})
}
