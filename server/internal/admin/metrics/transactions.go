package metrics

import (
	dto "github.com/prometheus/client_model/go"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// transactionMetrics have a series for each kind of transaction in each virtual host.
var transactionMetrics = []metric{
	{
		heading{"", "millrace_transactions_prepared", "Prepared transactions without a decision.", gauge},
		openTransactions(func(t monitor.OpenTransactions) float64 { return float64(t.Count) }),
	},
	{
		heading{"", "millrace_transactions_overdue", "Prepared transactions whose check-backs are used up, or XA branches in doubt.", gauge},
		openTransactions(func(t monitor.OpenTransactions) float64 { return float64(t.Overdue) }),
	},
	{
		heading{"", "millrace_transactions_bytes", "Size of the messages that prepared transactions hold.", gauge},
		openTransactions(func(t monitor.OpenTransactions) float64 { return float64(t.Bytes) }),
	},
	{
		heading{"", "millrace_transactions_oldest_age_seconds", "Age of the oldest prepared transaction.", gauge},
		openTransactions(func(t monitor.OpenTransactions) float64 { return t.Oldest.Seconds() }),
	},
}

func openTransactions(read func(monitor.OpenTransactions) float64) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		for _, h := range s.transactions {
			vhost := valid(h.VHost)
			all = append(all, series(read(h.Messages), "vhost", vhost, "kind", "message"), series(read(h.XA), "vhost", vhost, "kind", "xa"))
		}
		return all
	}
}
