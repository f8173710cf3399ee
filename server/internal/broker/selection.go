package broker

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
)

// turn counts the steps that the reader has spent on one consumer's selector since it last served the others.
type turn struct {
	work int
	now  int64 // when it began, in ms
}

// turnWork is about a millisecond.
const turnWork = 1 << 20

func (t *turn) over() bool { return t.work >= turnWork }

// matches evaluates s, which may be nil, and charges the turn for that and for reading the record.
func (t *turn) matches(s *selector.Selector, record segment.Record, failures int64) bool {
	if s == nil {
		return true
	}
	matches, work := message.Evaluate(s, record, t.now, failures)
	t.work += work + len(record.Payload())/4
	return matches
}

// untravelled matches the messages that have crossed no federation link.
var untravelled, _ = selector.Parse(`"x-received-from" IS NULL`)

// testSelector makes the choice for a consumer that takes messages from its queue by a selector. It stops early if the messages are
// costly to test, so that other consumers get their turns.
func (r *streamReader) testSelector(vh *VHost) {
	s, _ := r.choice.Consumer.Selector.(*selector.Selector)
	r.wanted = r.wanted[:0]
	t := turn{now: r.broker.Now()}
	retest := false
	for len(r.wanted) < len(r.choice.Messages) && !t.over() {
		lsn, matches := r.choice.Messages[len(r.wanted)].LSN, true // the delivery of a permanently damaged message reports the fault
		if !mayRead(r.view, len(r.wanted), lsn) {
			break
		}
		err := r.view.Read(lsn, func(record segment.Record) error {
			matches = t.matches(s, record, r.choice.Failures(len(r.wanted))) &&
				(!r.choice.MayBounce(len(r.wanted)) || t.matches(untravelled, record, 0))
			return nil
		})
		if r.broker.mayBeReadLater(lsn, err) {
			matches, retest = false, true
		}
		r.wanted = append(r.wanted, matches)
	}
	r.view.Release()
	vh.LockQueues()
	if retest {
		r.choice.Retest()
	}
	r.choice.Keep(len(r.wanted))
	r.choice.Choose(func(i int) bool { return r.wanted[i] })
	vh.UnlockAndDispatch()
}
