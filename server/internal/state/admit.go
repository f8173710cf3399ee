package state

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Admitted is the route of a message without the queues that have no room for it and refuse it (LEN-03), what is in the
// batch counting; complete says that there are none.
func (b *Batch) Admitted(h *Host, r *Route, p *message.Message) (open *Route, complete bool) {
	mayReject := false
	for _, q := range r.Queues {
		mayReject = mayReject || q.Rejects()
	}
	if !mayReject {
		return r, true
	}
	size := p.Size()
	h.LockQueues()
	duplicate := b.spareDuplicatesLocked(h, p)
	open = r.Without(h, func(q *queue.Queue) bool {
		waiting := b.waiting(q)
		return !duplicate[q] && !q.Admits(waiting.messages+1, waiting.bytes+int64(size))
	})
	h.UnlockQuiet()
	b.refused = b.refused || open != r
	return open, open == r
}

// load is messages on their way to a queue.
type load struct {
	messages int
	bytes    int64
}

type loads map[*queue.Queue]load

func (l loads) add(q *queue.Queue, size uint32) {
	have := l[q]
	l[q] = load{have.messages + 1, have.bytes + int64(size)}
}

// waiting counts what the batch has for a queue. Each message is counted once, on demand: few batches have
// a queue that refuses.
func (b *Batch) waiting(q *queue.Queue) load {
	if b.loads == nil {
		b.loads = make(loads)
	}
	for ; b.counted < len(b.publishes); b.counted++ {
		p := &b.publishes[b.counted]
		for _, to := range p.queues {
			b.loads.add(to, p.message.Size)
		}
	}
	return b.loads[q]
}

// Refused reports whether a queue has no room for one of the messages and refuses it.
func (b *Batch) Refused(h *Host) bool {
	h.LockQueues()
	defer h.UnlockQuiet()
	b.spareDuplicatesLocked(h, nil)
	before := make(loads)
	for i := range b.publishes {
		p := &b.publishes[i]
		for _, q := range p.queues {
			if !q.Rejects() {
				continue
			}
			before.add(q, p.message.Size)
			if come := before[q]; !q.Admits(come.messages, come.bytes) {
				return true
			}
		}
	}
	return false
}
