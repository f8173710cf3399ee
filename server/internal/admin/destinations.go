package admin

import (
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/monitor"
)

// showDestinations tells how many messages a second go from an exchange to each queue. They are counted while somebody asks, so the first
// answer has none.
func showDestinations(r *request) (any, error) {
	h, x, err := r.exchange()
	if err != nil {
		return nil, err
	}
	vh := h.Leader().(*broker.VHost)
	now, before, span := vh.Destinations(x.Name)
	queues := object{}
	for q, n := range now.To {
		if rate := monitor.Rate(n, before.To[q], span); rate > 0 {
			queues[q.Name] = rate
		}
	}
	return object{"queues": queues, "unroutable": monitor.Rate(now.Nowhere, before.Nowhere, span)}, nil
}
