package monitor

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// StreamState returns what the log says about a stream. The caller must not change it.
func (q *Queue) StreamState() *queue.StreamState { return q.live.AsStream().State() }

// NamedConsumers returns the logged positions of a stream's consumers, by name. Other queues have none.
func (q *Queue) NamedConsumers() (all []api.NamedConsumer) {
	if !q.Stream {
		return nil
	}
	add := func(name string, next uint64) {
		c := api.NamedConsumer{Name: name, Next: next}
		if lag, ok := q.host.StreamLag(q.live, next); ok {
			c.Lag = &lag
		}
		all = append(all, c)
	}
	logged := q.StreamState()
	for tag, next := range logged.Places {
		add(tag, next)
	}
	for name, last := range logged.Stored {
		add(name, last+1)
	}
	slices.SortStableFunc(all, func(a, b api.NamedConsumer) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
