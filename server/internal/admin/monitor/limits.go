package monitor

import (
	"fmt"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The kinds of findings about limits.
const (
	LimitNear    = "limit-near"
	LimitEvicted = "limit-evicted"
)

// limitFindings finds limits that are nearly used up, and those that have made the broker forget something.
func (m *Monitor) limitFindings(queues []Queue, pass func(string) bool, machine bool) []Finding {
	var near, evicted []Finding
	check := func(vhost, queue string, all ...broker.Usage) {
		for _, u := range all {
			if u.Limit > 0 && 100*float64(u.Used) >= nearlyFull*float64(u.Limit) {
				text := fmt.Sprintf("%s: %d, and the limit is %d", u.What, u.Used, u.Limit)
				near = append(near, Finding{Kind: LimitNear, VHost: vhost, Queue: queue, Text: text, Advice: u.Advice})
			}
		}
	}
	if machine {
		check("", "", m.broker.Usage()...)
	}
	for _, h := range m.Hosts(pass) {
		check(h.Name, "", broker.HostUsage(h)...)
		for _, n := range h.Evictions.Recent(m.broker.Now()) {
			evicted = append(evicted, Finding{Kind: LimitEvicted, VHost: h.Name, Queue: n.Queue, Text: n.Text, Advice: n.Advice})
		}
	}
	for i := range queues {
		if q := &queues[i]; q.Stream {
			check(q.VHost, q.Name, streamUsage(q.StreamState())...)
		}
	}
	return append(some(evicted), some(near)...)
}

func streamUsage(s *queue.StreamState) []broker.Usage {
	const advice = "remove unused ones with 'millrace offset delete'; at the limit, new consumers are refused"
	return []broker.Usage{
		{What: "stored offsets", Used: int64(len(s.Stored)), Limit: queue.MaxStoredOffsets, Advice: advice},
		{What: "offsets of consumer tags", Used: int64(len(s.Places)), Limit: queue.MaxPlaces, Advice: advice},
		{
			What: "named publishers", Used: int64(s.Sequences.Len()), Limit: queue.MaxPublishers,
			Advice: "spread them over more streams, or run 'millrace offset forget-publishers'; at the limit, new publishers are refused",
		},
	}
}
