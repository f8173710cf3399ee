package monitor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/store/timeline"
)

// QueueHistory returns the recorded past of a queue.
func (m *Monitor) QueueHistory(q *Queue, age time.Duration) (*timeline.History, error) {
	return m.broker.Timeline().Queue(q.host, q.live, age.Milliseconds())
}

// TrendHistory returns the recorded past of the virtual hosts of a trend.
func (m *Monitor) TrendHistory(t *Trend, age time.Duration) (*timeline.History, error) {
	return m.broker.Timeline().Hosts(t.hosts, age.Milliseconds())
}

// History returns the recorded past of the virtual hosts that pass.
func (m *Monitor) History(pass func(vhost string) bool, age time.Duration) (*timeline.History, error) {
	return m.broker.Timeline().Hosts(m.Hosts(pass), age.Milliseconds())
}

// PastDepth is the depth of a queue at an earlier time.
type PastDepth struct {
	VHost, Name string
	timeline.Depth
}

// DeepestAt returns up to n queues that had the most messages at time t in ms, the deepest first. It leaves out queues that were empty or
// have been deleted since.
func (m *Monitor) DeepestAt(ctx context.Context, pass func(vhost string) bool, t int64, n int) ([]PastDepth, error) {
	var all []PastDepth
	for _, h := range m.Hosts(pass) {
		for q, length := range h.QueueLengths() {
			if length.Holds != queue.ForConsumers {
				continue
			}
			past, err := m.broker.Timeline().Queue(h, q, m.broker.Now()-t)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return nil, err
			}
			if d, _ := past.At(t); t >= past.Begin && d.Messages() > 0 {
				all = append(all, PastDepth{h.Name, q.Name, d})
			}
		}
	}
	slices.SortFunc(all, func(a, b PastDepth) int {
		return cmp.Or(cmp.Compare(b.Messages(), a.Messages()), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name))
	})
	return all[:min(n, len(all))], nil
}
