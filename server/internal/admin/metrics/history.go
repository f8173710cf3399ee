package metrics

import (
	dto "github.com/prometheus/client_model/go"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

func ofHistories(r *monitor.Reach, read func(monitor.Kept) float64) []*dto.Metric {
	return []*dto.Metric{series(read(r.Messages), "kind", "messages"), series(read(r.Undo), "kind", "undo"), series(read(r.Audit), "kind", "audit")}
}

func historySeconds(s *scrape) []*dto.Metric {
	return ofHistories(&s.reach, func(k monitor.Kept) float64 { return s.reach.Age(k).Seconds() })
}

func historyShort(s *scrape) []*dto.Metric {
	all := ofHistories(&s.reach, func(k monitor.Kept) float64 { return truth(k.Short) })
	return append(all, series(truth(len(s.reach.ShortQueues) > 0), "kind", "queue"))
}
