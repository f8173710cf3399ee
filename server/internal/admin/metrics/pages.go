package metrics

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker"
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
	"rabbitmq_queue_consumers", "rabbitmq_queue_messages_ready_bytes", "rabbitmq_queue_messages_unacked_bytes",
	"millrace_messages_scheduled", "millrace_messages_retrying", "millrace_messages_parked", "millrace_blocked_groups", lagName,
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
	s.transactions, s.bridges = v.Monitor.OpenTransactions(v.scope.VHost), v.Monitor.Bridges(v.scope.VHost)
	if !v.whole() {
		for _, c := range v.connections() {
			s.node.Connections++
			s.node.Channels += c.Channels
		}
		return s
	}
	s.uptime, s.node, s.log, s.mqtt = v.Monitor.Uptime(), v.Monitor.Node(), v.Monitor.Log(), v.MQTT()
	s.reach = v.Monitor.Reach(v.scope.VHost)
	s.churn, s.history, s.logins = v.Broker.Churn(), v.Broker.HistoryCounts(), v.Broker.LoginCounts()
	s.counts, s.clients = v.Broker.Counts()
	s.links, s.backup = v.Monitor.LinkTotals(), v.Monitor.Backup()
	s.cold, s.outage = v.Monitor.Cold.Problems(v.scope.VHost), v.Monitor.Cold.Outage(s.node)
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

// totals is /metrics, up to the metrics of the cluster.
func (v view) totals(p *page) {
	if v.Broker == nil {
		v.withoutBroker(p, "aggregated", nil)
		return
	}
	s := v.look("aggregated")
	if v.whole() {
		s.channels = v.Monitor.ChannelTotals()
	}
	all := func(m *heading) (string, bool) { return m.name, true }
	v.sums(p, brokerMetrics, s, all)
	v.sums(p, logMetrics, s, all)
	v.sums(p, backupMetrics, s, all)
	v.sums(p, coldMetrics, s, all)
	v.sums(p, amqp1Metrics, s, all)
	v.sums(p, mqttMetrics, s, all)
	p.metrics(memoryMetrics, s, all)
	p.metrics(transactionMetrics, s, all)
	p.metrics(bridgeMetrics, s, all)
	notable := sync.OnceValue(func() []observed { return v.observe(s.queues.Notable) })
	objects(p, queueColumns, isNotable, notable, queueLabels)
	objects(p, partColumns, isNotable, func() []observed { return withParts(notable()) }, queueLabels)
	objects(p, streamColumns, isNotable, func() []observed { return v.observe(s.queues.Lagging) }, queueLabels)
}

// perObject is /metrics/per-object: the metrics of /metrics, with a series per object where there is one.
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
	v.objects(p, each, v.scope.VHost, func(string) bool { return true })
	v.sums(p, brokerMetrics, s, func(m *heading) (string, bool) { return m.name, !single[m.name] })
	v.sums(p, logMetrics, s, each)
	v.sums(p, backupMetrics, s, each)
	v.sums(p, coldMetrics, s, each)
	v.sums(p, amqp1Metrics, s, each)
	v.sums(p, mqttMetrics, s, each)
	p.metrics(memoryMetrics, s, each)
	p.metrics(transactionMetrics, s, each)
	p.metrics(bridgeMetrics, s, each)
}

// detailed is /metrics/detailed, with the requested families. As in RabbitMQ, an unknown family is empty.
func detailed(query url.Values) (write func(view, *page), err error) {
	wanted := make(map[string]bool)
	for _, group := range query["family"] {
		wanted[group] = true
	}
	name, err := monitor.CompileFilter(query.Get("queue"))
	if err != nil {
		return nil, fmt.Errorf("queue is not a valid regular expression: %w", err)
	}
	selected, vhosts := byGroup(wanted), query["vhost"]
	return func(v view, p *page) {
		if v.Broker == nil {
			v.withoutBroker(p, "detailed", selected)
			return
		}
		inHost := func(vhost string) bool {
			return (len(vhosts) == 0 || slices.Contains(vhosts, vhost)) && v.scope.VHost(vhost)
		}
		s := v.look("detailed")
		p.metrics(identityMetrics, s, func(m *heading) (string, bool) { return m.name, true })
		v.sums(p, brokerMetrics, s, selected)
		v.objects(p, selected, inHost, name.MatchString)
		v.topology(p, selected, inHost)
	}, nil
}

// objects writes the selected metrics of queues, exchanges, connections and channels. The two functions filter by name.
func (v view) objects(p *page, selected selection, inHost, isQueue func(string) bool) {
	queues := sync.OnceValue(func() []observed {
		var all []monitor.Depth
		for q := range v.Monitor.Depths(inHost) {
			if isQueue(q.Name) {
				all = append(all, *q)
			}
		}
		return v.observe(all)
	})
	objects(p, queueColumns, selected, queues, queueLabels)
	objects(p, queueInfoColumns, selected, queues, queueInfoLabels)
	objects(p, streamColumns, selected, func() []observed { return streamsAmong(queues()) }, queueLabels)
	objects(p, partColumns, selected, func() []observed { return withParts(queues()) }, queueLabels)

	flows := sync.OnceValue(func() []monitor.Flow {
		return slices.DeleteFunc(v.Monitor.Flows(inHost), func(f monitor.Flow) bool { return !isQueue(f.Queue) })
	})
	objects(p, flowColumns, selected, flows, flowLabels)
	objects(p, channelFlowColumns, selected, flows, channelFlowLabels)

	objects(p, exchangeColumns, selected, func() (all []exchange) {
		for _, vhost := range v.vhosts(inHost) {
			for name, x := range v.Monitor.Exchanges(vhost) {
				all = append(all, exchange{vhost, name, x.Now})
			}
		}
		return all
	}, exchangeLabels)

	connections := sync.OnceValue(v.connections)
	channels := sync.OnceValue(func() []monitor.Channel { return monitor.Channels(connections()) })
	objects(p, connectionColumns, selected, connections, connectionLabels)
	objects(p, channelColumns, selected, channels, channelLabels)
	objects(p, channelCounterColumns, selected, func() []monitor.Channel {
		return slices.DeleteFunc(channels(), func(c monitor.Channel) bool { return !inHost(c.Of.VHost) })
	}, channelCounterLabels)
}

func (v view) vhosts(pass func(string) bool) (names []string) {
	for _, h := range v.Monitor.Hosts(pass) {
		names = append(names, h.Name)
	}
	return names
}

// topology writes the selected metrics of virtual hosts and declared exchanges. As in RabbitMQ, predeclared exchanges are left out.
func (v view) topology(p *page, selected selection, inHost func(string) bool) {
	objects(p, vhostColumns, selected, func() []string { return v.vhosts(inHost) }, vhostLabels)
	objects(p, declaredColumns, selected, func() (all []declared) {
		for _, h := range v.Monitor.Hosts(inHost) {
			in, bindings := h.Inventory(), make(map[string]int)
			for b := range in.Bindings() {
				bindings[b.Source]++
			}
			for x := range in.Exchanges() {
				if x.Name != "" && !strings.HasPrefix(x.Name, "amq.") {
					all = append(all, declared{h.Name, x.Name, x.Type, bindings[x.Name]})
				}
			}
		}
		return all
	}, declaredLabels)
}

// observe adds each queue's place in the log.
func (h *Handler) observe(queues []monitor.Depth) []observed {
	all := make([]observed, len(queues))
	for i := range queues {
		all[i] = observed{queues[i], h.Monitor.Lag(&queues[i]), h.Monitor}
	}
	return all
}

// cluster writes the metrics of the cluster, if there is one.
func (v view) cluster(p *page) {
	if v.Cluster != nil {
		s, all := &scrape{status: new(v.Cluster.Status())}, func(m *heading) (string, bool) { return m.name, true }
		v.sums(p, clusterMetrics, s, all)
		v.sums(p, groupMetrics, s, all)
	}
}

// runtime writes what the Go runtime and the kernel say of the process.
func (v view) runtime(p *page) {
	if !v.whole() {
		return
	}
	families, _ := v.process.Gather() // what cannot be read is left out: the rest of the page is worth having
	for _, f := range families {
		// OpenMetrics names a counter's family without _total, and a gauge has that name already.
		if !p.openMetrics || f.GetName() != "go_memstats_alloc_bytes_total" {
			p.write(f)
		}
	}
}
