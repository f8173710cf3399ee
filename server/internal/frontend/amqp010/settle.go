package amqp010

import (
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Accept, release and reject ignore the transfers in their set that the client has not acquired.

// settlesAtOnce is how many settlements are staged at most. One command can cover millions of transfers.
const settlesAtOnce = 8 << 10

// tags yields the delivery tags of runs.
func tags(runs []run) func(yield func(queue.Tag) bool) {
	return func(yield func(queue.Tag) bool) {
		for _, r := range runs {
			for i := range uint64(r.n) {
				if !yield(queue.Tag(r.ref + i)) {
					return
				}
			}
		}
	}
}

func (s *session) accept(set wire.SequenceSet) error {
	runs := s.take(&s.sending.acquired, set)
	if s.XA.InBranch() {
		for tag := range tags(runs) {
			if err := s.XA.Accept(tag); err != nil {
				return err
			}
		}
		return nil
	}
	if s.tx == nil {
		s.settle(runs, queue.Acked)
		return nil
	}
	for tag := range tags(runs) {
		s.tx.Settle(tag, queue.Acked)
	}
	s.tx.accepted.insert(runs)
	return s.recountTx()
}

func (s *session) releaseMessages(m *wire.MessageRelease) {
	outcome := queue.Released
	switch {
	case s.tx == nil && m.SetRedelivered:
		outcome = queue.Returned
	case s.tx == nil:
	case !m.SetRedelivered:
		s.tx.released = append(s.tx.released, s.take(&s.tx.accepted, m.Transfers)...)
	default:
		// This is part of a rollback, and may include prefetch. A client that accepts only when it commits does not say how far it got.
		s.tx.returned = append(s.tx.returned, s.take(&s.tx.accepted, m.Transfers)...)
		if outcome = queue.Abandoned; len(s.tx.returned) > 0 {
			outcome = queue.Untouched
		}
	}
	s.settle(s.take(&s.sending.acquired, m.Transfers), outcome)
}

func (s *session) reject(set wire.SequenceSet) {
	s.settle(s.take(&s.sending.acquired, set), queue.Rejected)
}

// settle stages the outcome of acquired messages.
func (s *session) settle(runs []run, o queue.Outcome) {
	for tag := range tags(runs) {
		s.SettleIfPending(tag, o)
		if s.conn.settles++; s.conn.settles >= settlesAtOnce {
			s.conn.flushSettles()
		}
	}
}

func (c *conn) flushSettles() {
	c.settles = 0
	_ = c.Client.FlushSettles() // SettleIfPending causes no errors
}

// acquire takes the browsed messages in the set that are still ready. It stops early if the result could not name any more.
func (s *session) acquire(set wire.SequenceSet) (wire.Struct, error) {
	const atOnce = 512
	g := &s.sending
	g.Lock()
	runs := g.browsed.find(nil, g.spansLocked(nil, set))
	g.Unlock()
	got := wire.SequenceSet{}
	var held ledger
	var records []segment.LSN
	for _, rest := range runs {
		for rest.n > 0 && len(got)+atOnce <= wire.MaxRanges {
			r := rest.cut(uint64(min(rest.n, atOnce)))
			records = records[:0]
			for i := range uint64(r.n) {
				records = append(records, segment.LSN(r.ref+i))
			}
			taken, err := s.Acquire(r.of.consumer, records, !r.of.explicit)
			if err != nil {
				return nil, err
			}
			for i, tag := range taken {
				if tag == 0 {
					continue
				}
				id := r.id + uint64(i)
				if got = got.Add(uint32(id)); r.of.explicit {
					held.add(run{id: id, ref: uint64(tag), n: 1})
				}
			}
		}
	}
	s.hold(held)
	return &wire.Acquired{Transfers: got}, nil
}
