package metrics

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/monitor"
)

func (h *Handler) look(endpoint string) *scrape {
	s := &scrape{
		endpoint: endpoint, version: h.Version, cluster: h.Broker.Access().ClusterName(), uptime: h.Monitor.Uptime(), queues: h.Monitor.Survey(notable),
		node: h.Monitor.Node(), churn: h.Broker.Churn(), history: h.Broker.HistoryCounts(), logins: h.Broker.LoginCounts(), log: h.Monitor.Log(), mqtt: h.MQTT(),
	}
	s.counts, s.publishers = h.Broker.Counts()
	return s
}

// totals is /metrics.
func (h *Handler) totals(p *page) {
	s := h.look("aggregated")
	all := func(m *heading) (string, bool) { return m.name, true }
	p.metrics(brokerMetrics, s, all)
	p.metrics(logMetrics, s, all)
	p.metrics(mqttMetrics, s, all)
	objects(p, queueColumns, isNotable, func() []observed { return h.observe(s.queues.Notable) }, queueLabels)
	h.runtime(p)
}

// perObject is /metrics/per-object: all that /metrics has, but of each object where there are numbers of its own.
func (h *Handler) perObject(p *page) {
	s := h.look("per-object")
	single := make(map[string]bool)
	each := func(m *heading) (string, bool) {
		single[m.name] = true
		return m.name, true
	}
	h.objects(p, each, func(*monitor.Depth) bool { return true })
	p.metrics(brokerMetrics, s, func(m *heading) (string, bool) { return m.name, !single[m.name] })
	p.metrics(logMetrics, s, each)
	p.metrics(mqttMetrics, s, each)
	h.runtime(p)
}

// detailed is /metrics/detailed, with the groups of metrics that are asked for. Groups that only RabbitMQ has are empty.
func (h *Handler) detailed(query url.Values) (write func(*page), err error) {
	wanted := make(map[string]bool)
	for _, group := range query["family"] {
		if !slices.Contains(groups(), group) && !slices.Contains(groupsOfRabbitMQ, group) {
			return nil, fmt.Errorf("family %q is unknown; there are %s", group, strings.Join(groups(), ", "))
		}
		wanted[group] = true
	}
	name, err := regexp.Compile(query.Get("queue"))
	if err != nil {
		return nil, fmt.Errorf("queue is not a regular expression: %w", err)
	}
	selected, vhosts := byGroup(wanted), query["vhost"]
	return func(p *page) {
		s := h.look("detailed")
		p.metrics(brokerMetrics[:1], s, func(m *heading) (string, bool) { return m.name, true }) // who it is
		p.metrics(brokerMetrics, s, selected)
		h.objects(p, selected, func(q *monitor.Depth) bool {
			return (len(vhosts) == 0 || slices.Contains(vhosts, q.VHost)) && name.MatchString(q.Name)
		})
	}, nil
}

// groupsOfRabbitMQ are known to it, and have nothing here.
var groupsOfRabbitMQ = []string{
	"auth_attempt_detailed_metrics", "channel_process_metrics", "channel_queue_exchange_metrics", "exchange_bindings", "exchange_names",
	"node_persister_metrics", "ra_metrics", "stream_consumer_metrics", "vhost_status",
}

// groups are those that have something, sorted.
func groups() []string {
	var all []string
	add := func(h *heading) { all = append(all, strings.Fields(h.groups)...) }
	for i := range brokerMetrics {
		add(&brokerMetrics[i].heading)
	}
	for i := range queueColumns {
		add(&queueColumns[i].heading)
	}
	for i := range exchangeColumns {
		add(&exchangeColumns[i].heading)
	}
	for i := range connectionColumns {
		add(&connectionColumns[i].heading)
	}
	for i := range channelColumns {
		add(&channelColumns[i].heading)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// objects writes what is selected of queues that pass, exchanges, connections and channels.
func (h *Handler) objects(p *page, selected selection, pass func(*monitor.Depth) bool) {
	objects(p, queueColumns, selected, func() []observed {
		var all []monitor.Depth
		for q := range h.Monitor.Depths(func(string) bool { return true }) {
			if pass(q) {
				all = append(all, *q)
			}
		}
		return h.observe(all)
	}, queueLabels)
	objects(p, exchangeColumns, selected, func() (all []exchange) {
		for _, host := range h.Broker.Hosts() {
			for name, x := range h.Monitor.Exchanges(host.Name) {
				all = append(all, exchange{host.Name, name, x.Now})
			}
		}
		return all
	}, exchangeLabels)
	var connections []monitor.Connection // those of the channels are the same
	open := func() []monitor.Connection {
		if connections == nil {
			connections = h.Monitor.Connections()
		}
		return connections
	}
	objects(p, connectionColumns, selected, open, connectionLabels)
	objects(p, channelColumns, selected, func() []monitor.Channel { return monitor.Channels(open()) }, channelLabels)
}

// observe adds what the log knows of queues.
func (h *Handler) observe(queues []monitor.Depth) []observed {
	all := make([]observed, len(queues))
	for i := range queues {
		all[i] = observed{queues[i], h.Monitor.LagFrom(queues[i].Oldest)}
	}
	return all
}

// runtime writes what the Go runtime and the kernel say of the process.
func (h *Handler) runtime(p *page) {
	families, _ := h.process.Gather() // what cannot be read is left out: the rest of the page is worth having
	for _, f := range families {
		p.write(f)
	}
}
