package broker

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/triage"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// FailureOrigins finds where the failed messages in a queue came from. One goroutine owns the result.
func FailureOrigins(h *state.Host, q *queue.Queue) triage.Origins {
	var routes intake.Intake
	return triage.Origins{In: q.Name, Route: func(m *message.Message, exchange, key string) (names []string) {
		p := m.Clone() // a disk fault must not happen under the router's lock
		p.Keys = amqp.MakeKeys(exchange, key)
		match, err := routes.Match(h, p, nil)
		if err != nil || match.Route.Delayed() { // the queues of a delayed message are not known yet
			return nil
		}
		for _, to := range match.Route.Clients() {
			if to != q {
				names = append(names, to.Name)
			}
		}
		return names
	}}
}

// RecentOrigins returns the origins of a few ready messages near the end of a queue. It skips those that cannot be read.
func (b *Broker) RecentOrigins(h *state.Host, q *queue.Queue) (found []triage.Origin) {
	const mostMessages, mostBytes = 32, 1 << 20
	var ready []queue.Previewed
	last := b.log.Barrier()
	for back, from := segment.LSN(256), last; len(ready) < mostMessages && from > 0; back *= 8 {
		from = last - min(back, last)
		h.LockQueues()
		ready, _ = q.PreviewReady(from)
		h.UnlockQuiet()
	}
	origins, view := FailureOrigins(h, q), b.NewView()
	defer view.Release()
	for i, size := len(ready)-1, 0; i >= 0 && len(found) < mostMessages && size < mostBytes; i-- {
		size += int(ready[i].Size)
		_ = view.Read(ready[i].LSN, func(record segment.Record) error {
			m, err := message.Stored(record)
			if err == nil {
				found = append(found, origins.Of(&m))
			}
			return err
		})
	}
	return found
}
