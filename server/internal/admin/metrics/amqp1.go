package metrics

import dto "github.com/prometheus/client_model/go"

// amqp1Metrics are Millrace's own.
var amqp1Metrics = []metric{
	{heading{"", "millrace_amqp1_sessions", "Open AMQP 1.0 sessions.", gauge}, number(func(s *scrape) float64 { return float64(s.links.Sessions) })},
	{heading{"", "millrace_amqp1_links", "Attached AMQP 1.0 links. Clients publish on incoming links and consume on outgoing ones.", gauge}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{series(float64(s.links.Incoming), "direction", "incoming"), series(float64(s.links.Outgoing), "direction", "outgoing")}
	}},
}
