package model

import (
	"math"
	"slices"
)

// rejects reports whether the queue refuses messages when it is full. Such a queue drops nothing, even if requeues make it too long.
func (q *Queue) rejects() bool {
	overflow, _ := q.text("overflow")
	return overflow == "reject-publish" || q.deadLettersRefused()
}

// deadLettersRefused reports whether the queue dead-letters the messages that it refuses (LEN-04). A quorum queue has no such
// overflow, and drops its head if a policy asks for it.
func (q *Queue) deadLettersRefused() bool {
	overflow, _ := q.text("overflow")
	return overflow == "reject-publish-dlx" && q.Type != Quorum
}

// admits reports whether the queue has room to store n more messages (LEN-03). It keeps room for those of open branches.
func (q *Queue) admits(n int) bool { return n == 0 || !q.rejects() || !q.exceeds(n+q.promised()) }

// takes reports whether the queue takes a message now. As in RabbitMQ, a quorum queue takes dead letters beyond its limit.
func (q *Queue) takes(m *Message) bool { return q.Type == Quorum && m.isDeadLetter() || q.fits(m, 0) }

// fits reports whether a message that follows some others in its batch is within the limit, on any way into the queue. Those that
// its consumers can take at once need no room (LEN-05).
func (q *Queue) fits(m *Message, ahead int) bool {
	if q.admits(ahead + 1) {
		return true
	}
	if q.receiver() == nil || q.scheduled(m) {
		return false
	}
	q.host.unspecifiedIf(q.choosy() || q.promised() > 0, "a consumer of a full queue may not take the next message")
	q.host.unspecifiedIf(ahead > 0 && m.Schedule != "" || len(q.WaitingFor(Scheduled)) > 0, "scheduled messages may fill a queue that has a consumer")
	return !q.exceeds(ahead + 1 - q.credit())
}

// choosy reports whether the queue's consumer may leave ready messages although it has room, or makes room at a time of its own.
func (q *Queue) choosy() bool {
	return q.selector() != "" || q.declined() != nil || q.Grouped() || q.OfMQTT()
}

// credit returns how many messages the consumers of a queue that has a receiver can take.
func (q *Queue) credit() int {
	switch c := q.consumer(); {
	case c == nil:
		return math.MaxInt32
	case c.Link != nil:
		return c.Link.Credit
	default:
		return c.Prefetch - len(c.Held)
	}
}

// offer stores a message in those of some queues that take it, and lets the others dead-letter it if they do that. It returns the
// message as stored, and the queues that have it.
func (h *Host) offer(m Message, queues []*Queue) (stored *Message, open []*Queue) {
	open = slices.DeleteFunc(slices.Clone(queues), func(q *Queue) bool { return !q.takes(&m) })
	m.uncertain = m.uncertain || len(open) < len(queues)
	stored = h.store(m, open)
	for _, q := range queues {
		if !slices.Contains(open, q) && q.deadLettersRefused() {
			h.deaths = append(h.deaths, death{queue: q, Entry: Entry{Message: stored}, reason: "maxlen", refused: true})
		}
	}
	return stored, open
}

// acceptsCopy reports whether each of some queues has room for an operator's copy, or passes it on as a dead letter that is not dropped
// and does not return to the source of a move. Otherwise no queue gets it. A replay has no source, and makes no dead letter.
func acceptsCopy(m *Message, queues []*Queue, source *Queue) bool {
	return !slices.ContainsFunc(queues, func(q *Queue) bool {
		if q != source && q.Type != Stream && !q.rejects() && q.exceeds(1+q.promised()) { // a copy makes no queue drop its oldest, now or at a commit
			q.host.unspecifiedIf(q.receiver() != nil || q.scheduled(m), "a consumer may take what a full queue has no room for")
			return true
		}
		if q == source || q.fits(m, 0) {
			return q == source
		}
		last := slices.IndexFunc(m.Deaths, func(d Death) bool { return d.Queue == q.Name })
		if source == nil || !q.deadLettersRefused() || !q.DeadLetters() || last >= 0 && m.Deaths[last].Reason == "maxlen" {
			return true
		}
		letter, routed := q.letterOf(m, "maxlen")
		partlyCyclic := len(routed) > 0 && len(routed) < len(q.host.route(&letter))
		q.host.unspecifiedIf(len(queues) > 1 || partlyCyclic, "the model follows only one chain of dead letters")
		return len(routed) == 0 || !acceptsCopy(&letter, routed, source)
	})
}

// storeCopy stores a copy that acceptsCopy has allowed, with its dead letters.
func (h *Host) storeCopy(m Message, queues []*Queue) *Message {
	earlier := len(h.deaths)
	stored, _ := h.offer(m, queues)
	for i := earlier; i < len(h.deaths); i++ {
		for _, q := range h.deadLetter(h.deaths[i]) {
			h.unspecifiedIf(q.noticesBatches(), "a move may take several batches")
		}
	}
	h.deaths = h.deaths[:earlier]
	return stored
}
