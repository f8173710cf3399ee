// Package metrics exports the broker's metrics to Prometheus. Package monitor supplies the values; this package adds
// names and labels. It serves three pages:
//
//   - /metrics has totals and the log's metrics, under RabbitMQ's names where the official Grafana dashboards use them.
//     It lists only notable queues (monitor.Survey), so it stays small however many there are.
//   - /metrics/per-object has series for every queue, exchange, channel and connection.
//   - /metrics/detailed has the series that the request selects.
//
// [Handler.ServeScope] serves the same pages to a tenant: they have only its objects and their sums.
//
// In a cluster, only the leader has a broker. [NewNode] serves the pages of the other nodes. With several raft groups, a page joins
// the brokers of all groups that its node leads (groups.go).
//
// The tables in broker.go, cluster.go, log.go and objects.go define the metrics. A page is written one metric at a time, so memory
// use grows with the number of objects but not with the metrics per object. Counters are updated where events happen and
// all other values are read during a scrape. The package has no goroutine and does no work between scrapes.
//
//	h := metrics.New(metrics.Config{Broker: b, Monitor: monitor.New(b), Version: "1.2.3"})
//	http.Serve(listener, h) // no authentication
package metrics
