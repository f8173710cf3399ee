package metrics

import (
	"math"

	dto "github.com/prometheus/client_model/go"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// memoryMetrics have a series for each account of each virtual host.
var memoryMetrics = []metric{
	{
		heading{"", "millrace_vhost_memory_bytes", "Memory used by a virtual host's objects or clients.", gauge},
		accounts(func(a monitor.Account) float64 { return float64(a.Used) }),
	},
	{
		heading{"", "millrace_vhost_memory_limit_bytes", "Memory limit for a virtual host's objects or clients.", gauge},
		accounts(func(a monitor.Account) float64 {
			if a.Limit == monitor.NoLimit {
				return math.Inf(1)
			}
			return float64(a.Limit)
		}),
	},
}

func accounts(read func(monitor.Account) float64) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		for _, h := range s.memory {
			vhost := valid(h.VHost)
			all = append(all, series(read(h.Objects), "vhost", vhost, "account", "objects"), series(read(h.Clients), "vhost", vhost, "account", "clients"))
		}
		return all
	}
}
