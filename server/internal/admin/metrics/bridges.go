package metrics

import (
	"maps"
	"slices"

	dto "github.com/prometheus/client_model/go"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/bridge"
)

// bridgeMetrics are RabbitMQ's counts of links by status, and ours with a series for each link.
var bridgeMetrics = []metric{
	{heading{"", "rabbitmq_shovel_dynamic", "Shovels, by status.", gauge}, linksByStatus(true)},
	{heading{"", "rabbitmq_federation_links", "Federation links, by status.", gauge}, linksByStatus(false)},
	{
		heading{"", "millrace_bridge_up", "1 if the link is running, 0 if it is starting, stalled, down or paused.", gauge},
		perLink(func(b *monitor.Bridge) int64 {
			if b.State == bridge.Running {
				return 1
			}
			return 0
		}),
	},
	{
		heading{"", "millrace_bridge_messages_forwarded_total", "Messages that the link has forwarded.", counter},
		perLink(func(b *monitor.Bridge) int64 { return b.Forwarded }),
	},
	{
		heading{"", "millrace_bridge_failures_total", "Lost connections and failed attempts to connect.", counter},
		perLink(func(b *monitor.Bridge) int64 { return b.Failures }),
	},
	{
		heading{"", "millrace_bridge_messages_pending", "Messages that the link has received and not yet acked.", gauge},
		perLink(func(b *monitor.Bridge) int64 { return b.Pending }),
	},
	{
		heading{"", "millrace_bridge_messages_backlog", "Messages that wait at the link's source, if known.", gauge},
		perLink(func(b *monitor.Bridge) int64 { return b.Backlog }),
	},
}

func linksByStatus(shovels bool) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		counts := make(map[string]int)
		for i := range s.bridges {
			if b := &s.bridges[i]; shovels == (b.Kind == bridge.Shovel) {
				counts[b.RabbitMQState()]++
			}
		}
		for _, status := range slices.Sorted(maps.Keys(counts)) {
			all = append(all, series(float64(counts[status]), "status", status))
		}
		return all
	}
}

// perLink leaves out the links for which read returns [bridge.Unknown].
func perLink(read func(*monitor.Bridge) int64) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		for i := range s.bridges {
			b := &s.bridges[i]
			if n := read(b); n != bridge.Unknown {
				all = append(all, series(float64(n), "vhost", valid(b.VHost), "kind", string(b.Kind), "name", valid(b.Name),
					"local", valid(b.Local), "remote", valid(b.Remote)))
			}
		}
		return all
	}
}
