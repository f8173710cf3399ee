package metrics

import (
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"

	dto "github.com/prometheus/client_model/go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// groupLabel tells apart the series of the groups that a node leads. Their sums would fall when one moves, which is wrong for a counter.
const groupLabel = "raft_group"

// sharedMetrics are the same in all groups of a node, like the processMetrics. A page has the highest value once.
var sharedMetrics = []string{
	"rabbitmq_process_max_tcp_sockets", "rabbitmq_alarms_memory_used_watermark", "rabbitmq_alarms_free_disk_space_watermark",
}

// leadsGroups reports whether the handler belongs to one of several groups.
func (h *Handler) leadsGroups() bool { return h.Broker != nil && h.Groups != nil && h.Groups() > 1 }

// Size counts the objects that a scope has in all groups that this node leads.
func (h *Handler) Size(w http.ResponseWriter, r *http.Request, scope *monitor.Scope) (objects int64) {
	count := func(others []*Handler) {
		for _, one := range append(others, h) {
			for _, host := range one.Broker.Hosts() {
				if scope.VHost(host.Name) {
					objects += int64(host.QueueCount.Load()) + int64(host.ExchangeCount.Load())
				}
			}
			for _, c := range (view{one, scope}).connections() {
				objects += 1 + int64(c.Channels)
			}
		}
	}
	if h.leadsGroups() {
		h.WithOthers(w, r, count)
	} else if h.Broker != nil {
		count(nil)
	}
	return objects
}

// joined writes the metrics of several brokers on one page. All series of a metric must be together, so the brokers take turns: each
// goes through the same metrics in the same order, even those without series.
func joined(p *page, views []view, write func(view, *page)) {
	pages := make([]func() (*dto.MetricFamily, bool), len(views))
	for i, v := range views {
		var stop func()
		pages[i], stop = iter.Pull(func(yield func(*dto.MetricFamily) bool) { write(v, &page{yield: yield}) })
		defer stop()
	}
	for p.err == nil {
		var all dto.MetricFamily
		for i, next := range pages {
			f, ok := next()
			if !ok {
				return
			}
			all.Name, all.Help, all.Type, all.Metric = f.Name, f.Help, f.Type, views[i].addSeries(all.Metric, f)
		}
		p.write(&all)
	}
}

// addSeries adds the series of one group. Those of a virtual host need no label, since it is in one group for good, unless it is sharded.
func (v view) addSeries(all []*dto.Metric, f *dto.MetricFamily) []*dto.Metric {
	if name := strings.Replace(f.GetName(), "_detailed_", "_", 1); slices.Contains(processMetrics, name) || slices.Contains(sharedMetrics, name) {
		if len(all) == 0 || len(f.Metric) > 0 && f.Metric[0].GetGauge().GetValue() > all[0].GetGauge().GetValue() {
			return f.Metric
		}
		return all
	}
	label := labels(groupLabel, strconv.Itoa(v.Group))
	namesGroup := func(l *dto.LabelPair) bool {
		if l.GetName() != "vhost" && l.GetName() != "queue_vhost" {
			return false
		}
		host, _ := v.Broker.Access().VHost(l.GetValue())
		return host.Shards == nil
	}
	for _, m := range f.Metric {
		if !slices.ContainsFunc(m.Label, namesGroup) {
			m = &dto.Metric{Label: slices.Concat(m.Label, label), Gauge: m.Gauge, Counter: m.Counter, Histogram: m.Histogram}
		}
		all = append(all, m)
	}
	return all
}

// ofGroups is a metric with a series for each group. If replicas is set, it leaves out the groups of which this node has no replica.
func ofGroups(replicas bool, read func(*api.ClusterStatus) float64) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		for group := range s.status.Groups {
			if of := monitor.OfGroup(s.status, group); !replicas || of.Role != api.RoleJoining {
				all = append(all, series(read(&of), groupLabel, strconv.Itoa(group)))
			}
		}
		return all
	}
}

// ofReplicas is a metric with a series for each replica of the groups that this node leads.
func ofReplicas(read func(*api.MemberStatus) float64) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		for group := range s.status.Groups {
			if of := monitor.OfGroup(s.status, group); of.Leader == of.Node {
				for _, m := range monitor.Peers(&of) {
					all = append(all, series(read(&m), groupLabel, strconv.Itoa(group), "member", m.Name))
				}
			}
		}
		return all
	}
}

// groupMetrics have series only in a cluster with several groups.
var groupMetrics = []metric{
	{
		heading{"", "millrace_group_has_leader", "1 while this node knows a leader of the raft group.", gauge},
		ofGroups(false, func(g *api.ClusterStatus) float64 { return truth(g.Leader != "") }),
	},
	{
		heading{"", "millrace_group_may_fail", "Further failures of its voters that the raft group can survive; -1 without a leader.", gauge},
		ofGroups(false, func(g *api.ClusterStatus) float64 { return float64(g.MayFail) }),
	},
	{
		heading{"", "millrace_group_is_leader", "1 if this node leads the raft group, 0 if it has another replica.", gauge},
		ofGroups(true, func(g *api.ClusterStatus) float64 { return truth(g.Leader == g.Node) }),
	},
	{
		heading{"", "millrace_group_term", "Raft term of this node's replica.", gauge},
		ofGroups(true, func(g *api.ClusterStatus) float64 { return float64(g.Term) }),
	},
	{
		heading{"", "millrace_group_committed_record", "Last record of this node's replica that is known to be committed.", gauge},
		ofGroups(true, func(g *api.ClusterStatus) float64 { return float64(g.Committed) }),
	},
	{
		heading{"", "millrace_group_member_up", "1 while the node of the replica is up.", gauge},
		ofReplicas(func(m *api.MemberStatus) float64 { return truth(m.Up) }),
	},
	{
		heading{"", "millrace_group_member_caught_up", "1 while the replica is caught up with the leader of its raft group.", gauge},
		ofReplicas(func(m *api.MemberStatus) float64 { return truth(m.CaughtUp) }),
	},
	{
		heading{"", "millrace_group_member_lag_records", "Records by which the replica is behind the leader of its raft group.", gauge},
		ofReplicas(func(m *api.MemberStatus) float64 { return float64(m.Lag) }),
	},
}
