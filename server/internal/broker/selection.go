package broker

import (
	"github.com/millrace-mq/millrace/internal/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/message"
)

// testSelector makes the choice for a consumer that takes messages from its queue by a selector. It stops early if the messages are
// costly to test, so that other consumers get their turns.
func (r *streamReader) testSelector(vh *VHost) {
	s := r.choice.Consumer.Selector.(*selector.Selector)
	r.wanted = r.wanted[:0]
	for work := 0; len(r.wanted) < len(r.choice.Messages) && work < selector.MaxWork; {
		matches := true // the delivery of a message that cannot be read reports the fault
		_ = r.view.Read(r.choice.Messages[len(r.wanted)].LSN, func(record segment.Record) error {
			var steps int
			matches, steps = message.Evaluate(s, record)
			work += steps
			return nil
		})
		r.wanted = append(r.wanted, matches)
	}
	r.view.Release()
	vh.Queues.Lock()
	r.choice.Keep(len(r.wanted))
	r.choice.Choose(func(i int) bool { return r.wanted[i] })
	vh.unlockState()
}
