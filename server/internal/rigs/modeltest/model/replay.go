package model

import (
	"cmp"
	"slices"
)

// HistoryTime is the policy key that keeps a queue's consumed messages. The model has no clock, so its value is longer than any test.
const HistoryTime = "history-time"

// ForgetAll says that all history may be gone, even that which a policy keeps.
func (b *Broker) ForgetAll() { b.forgotten, b.wiped = b.now, b.now }

// noteKeeping notes since when the queues have had a history time.
func (h *Host) noteKeeping() {
	for _, q := range h.Queues {
		if _, keeps := q.number(HistoryTime); !keeps {
			q.keptSince = 0
		} else if q.keptSince == 0 {
			q.keptSince = h.broker.Now()
		}
	}
}

// Remembers reports whether the queue's history is certainly complete from an event on.
func (q *Queue) Remembers(seq Seq) bool {
	b := q.host.broker
	return b.Remembers(seq) || q.keptSince != 0 && seq >= q.keptSince && seq > b.wiped
}

// Replay returns what a replay or an export of a queue sends for the events in (after, upTo]: each message that the queue has received,
// once, however often it came back.
func (h *Host) Replay(q *Queue, after, upTo Seq) (messages []*Message) {
	within := func(a arrival) bool { return after < a.message.Seq && a.message.Seq <= upTo }
	h.unspecifiedIf(!q.Remembers(max(after, q.oldest())), "the history may not reach back to the start of a replay")
	h.unspecifiedIf(after < h.created, "a replay may select messages of a deleted virtual host")
	for _, l := range h.losses {
		namesake := l.Queue.Name == q.Name && !slices.Contains(q.lineage, l.Queue.declared)
		h.unspecifiedIf(namesake && slices.ContainsFunc(l.Queue.had, within), "a replay may select messages of a deleted queue")
	}
	h.unspecifiedIf(h.lastStranded[q.Name] > after, "a replay selects by name, so also the messages for a deleted queue of that name")
	for _, a := range slices.SortedFunc(slices.Values(q.had), func(a, b arrival) int { return cmp.Compare(a.message.Seq, b.message.Seq) }) {
		if m := a.message; within(a) && !slices.ContainsFunc(messages, m.related) {
			h.unspecifiedIf(m.uncertain, "the history may not have a message")
			messages = append(messages, m)
		}
	}
	return messages
}

// Retry returns the ready dead letters of a queue to the queues in which they died, as one loss.
func (h *Host) Retry(q *Queue) {
	h.unspecifiedIf(q.Reorders() || slices.ContainsFunc(q.Ready(), func(e Entry) bool { return q.rank(e.Message) != q.rank(q.Ready()[0].Message) }),
		"a retry may take the order of the log or of delivery")
	q.Move(Destination{Origin: true}, len(q.Entries))
}

// finish removes a message that a consumer has processed.
func (q *Queue) finish(seq Seq) {
	q.noteHandling(q.entry(seq).Message, "acked", true)
	q.removeFinished(seq)
}

func (q *Queue) removeFinished(seq Seq) {
	q.finished = append(q.finished, seq)
	q.remove(seq)
}

// isFinished reports whether a consumer has, or has processed, a copy of a lost message that an operator has moved or retried.
func (l *Loss) isFinished(lost Entry) bool {
	h := l.Queue.host
	queues := Sorted(h.Queues)
	for _, other := range h.losses {
		if other.Kind == Deletion {
			queues = append(queues, other.Queue)
		}
	}
	for _, q := range queues {
		for _, a := range q.had {
			m := a.message
			stems := func(letter *Message) bool { return letter.original == lost.Message && h.stemsFrom(m, letter) }
			if q.Type == Stream || !m.isCopyOf(lost.Message) || !m.movedSince(lost.Message) || !slices.ContainsFunc(l.letters, stems) {
				continue
			}
			e := q.entry(m.Seq)
			queued := e != nil && q.exists()
			if queued && e.held || slices.Contains(q.finished, m.Seq) {
				return true
			}
			h.unspecifiedIf(!queued && (!q.keeps(m) || q.Exclusive), "the log may not say how a transient copy has left")
		}
	}
	return false
}

// movedSince reports whether an operator has made one of the copies that lead from an original to m.
func (m *Message) movedSince(original *Message) bool {
	return m != original && (m.restarted || m.original.movedSince(original))
}
