package metrics

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/monitor"
)

// view is what one client may see of the broker.
type view struct {
	*Handler
	scope *monitor.Scope
}

var everything = &monitor.Scope{VHost: func(string) bool { return true }, Connection: func(*monitor.Connection) bool { return true }}

func (v view) whole() bool { return v.scope == everything }

// scopedMetrics are the brokerMetrics that can be computed for a scope. The others would reveal what happens in other virtual hosts.
var scopedMetrics = []string{
	"rabbitmq_identity_info", "rabbitmq_build_info", "rabbitmq_queues", "rabbitmq_consumers", "rabbitmq_connections", "rabbitmq_channels",
	"rabbitmq_queue_messages_ready", "rabbitmq_queue_messages_unacked", "rabbitmq_queue_messages", "rabbitmq_queue_messages_bytes",
	"rabbitmq_queue_consumers",
}

// identify returns a scrape that has only the names of the node and its cluster, and the cluster's status.
func (v view) identify(endpoint string) *scrape {
	name := v.clusterName()
	s := &scrape{endpoint: endpoint, version: v.Version, cluster: name, clusterID: name, nodeName: broker.NodeName}
	if v.Cluster != nil {
		s.status = new(v.Cluster.Status())
		s.clusterID, s.nodeName = s.status.Cluster, monitor.NodePrefix+s.status.Node
	}
	return s
}

func (v view) look(endpoint string) *scrape {
	s := v.identify(endpoint)
	s.queues, s.memory = v.Monitor.Survey(v.scope.VHost, notable), v.Monitor.Memory(v.scope.VHost)
	if !v.whole() {
		for _, c := range v.connections() {
			s.node.Connections++
			s.node.Channels += c.Channels
		}
		return s
	}
	s.uptime, s.node, s.log, s.mqtt = v.Monitor.Uptime(), v.Monitor.Node(), v.Monitor.Log(), v.MQTT()
	s.churn, s.history, s.logins = v.Broker.Churn(), v.Broker.HistoryCounts(), v.Broker.LoginCounts()
	s.counts, s.publishers = v.Broker.Counts()
	if v.Cluster != nil {
		s.uptime = monitor.ProcessUptime()
	}
	return s
}

func (v view) connections() []monitor.Connection {
	return slices.Clone(slices.DeleteFunc(v.Monitor.Connections(), func(c monitor.Connection) bool { return !v.scope.Connection(&c) }))
}

// sums writes the selected metrics that are not about single objects, as far as the view has them.
func (v view) sums(p *page, all []metric, s *scrape, selected selection) {
	p.metrics(all, s, func(m *heading) (string, bool) {
		name, ok := selected(m)
		return name, ok && (v.whole() || slices.Contains(scopedMetrics, m.name))
	})
}

// totals is /metrics.
func (v view) totals(p *page) {
	if v.Broker == nil {
		v.withoutBroker(p, "aggregated", nil)
		return
	}
	s := v.look("aggregated")
	all := func(m *heading) (string, bool) { return m.name, true }
	v.sums(p, brokerMetrics, s, all)
	v.sums(p, logMetrics, s, all)
	v.sums(p, mqttMetrics, s, all)
	p.metrics(memoryMetrics, s, all)
	objects(p, queueColumns, isNotable, func() []observed { return v.observe(s.queues.Notable) }, queueLabels)
	v.cluster(p, s)
	v.runtime(p)
}

// perObject is /metrics/per-object: all that /metrics has, but of each object where there are numbers of its own.
func (v view) perObject(p *page) {
	if v.Broker == nil {
		v.withoutBroker(p, "per-object", nil)
		return
	}
	s := v.look("per-object")
	single := make(map[string]bool)
	each := func(m *heading) (string, bool) {
		single[m.name] = true
		return m.name, true
	}
	v.objects(p, each, func(*monitor.Depth) bool { return true })
	v.sums(p, brokerMetrics, s, func(m *heading) (string, bool) { return m.name, !single[m.name] })
	v.sums(p, logMetrics, s, each)
	v.sums(p, mqttMetrics, s, each)
	p.metrics(memoryMetrics, s, each)
	v.cluster(p, s)
	v.runtime(p)
}

// detailed is /metrics/detailed, with the groups of metrics that are asked for. Groups that only RabbitMQ has are empty.
func (v view) detailed(query url.Values) (write func(*page), err error) {
	wanted := make(map[string]bool)
	for _, group := range query["family"] {
		if !slices.Contains(groups(), group) && !slices.Contains(groupsOfRabbitMQ, group) {
			return nil, fmt.Errorf("family %q is unknown; there are %s", group, strings.Join(groups(), ", "))
		}
		wanted[group] = true
	}
	name, err := monitor.CompileFilter(query.Get("queue"))
	if err != nil {
		return nil, fmt.Errorf("queue is not a regular expression: %w", err)
	}
	selected, vhosts := byGroup(wanted), query["vhost"]
	return func(p *page) {
		if v.Broker == nil {
			v.withoutBroker(p, "detailed", selected)
			return
		}
		s := v.look("detailed")
		p.metrics(brokerMetrics[:1], s, func(m *heading) (string, bool) { return m.name, true }) // who it is
		v.sums(p, brokerMetrics, s, selected)
		v.objects(p, selected, func(q *monitor.Depth) bool {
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
func (v view) objects(p *page, selected selection, pass func(*monitor.Depth) bool) {
	objects(p, queueColumns, selected, func() []observed {
		var all []monitor.Depth
		for q := range v.Monitor.Depths(v.scope.VHost) {
			if pass(q) {
				all = append(all, *q)
			}
		}
		return v.observe(all)
	}, queueLabels)
	objects(p, exchangeColumns, selected, func() (all []exchange) {
		for _, host := range v.Broker.Hosts() {
			if !v.scope.VHost(host.Name) {
				continue
			}
			for name, x := range v.Monitor.Exchanges(host.Name) {
				all = append(all, exchange{host.Name, name, x.Now})
			}
		}
		return all
	}, exchangeLabels)
	var connections []monitor.Connection // those of the channels are the same
	open := func() []monitor.Connection {
		if connections == nil {
			connections = v.connections()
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

// cluster writes the metrics of the cluster, if there is one.
func (v view) cluster(p *page, s *scrape) {
	if s.status != nil {
		v.sums(p, clusterMetrics, s, func(m *heading) (string, bool) { return m.name, true })
	}
}

// runtime writes what the Go runtime and the kernel say of the process.
func (v view) runtime(p *page) {
	if !v.whole() {
		return
	}
	families, _ := v.process.Gather() // what cannot be read is left out: the rest of the page is worth having
	for _, f := range families {
		p.write(f)
	}
}
