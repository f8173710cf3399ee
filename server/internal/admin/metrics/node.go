package metrics

import (
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// NodeConfig describes a node of a cluster for the time in which it has no broker.
type NodeConfig struct {
	Cluster monitor.Cluster
	// Access returns the node's own copy of the users and parameters, which has the cluster's name. It may return nil.
	Access func() *access.Control
	// Process measures the process. With nil, its limits are unknown.
	Process func() monitor.Process
	Version string
}

// NewNode returns the handler of a node without a broker. Its pages describe only the process and the cluster, so that a sum over all
// nodes counts each queue and connection once.
func NewNode(cfg NodeConfig) *Handler {
	h := New(Config{Cluster: cfg.Cluster, Version: cfg.Version})
	if h.measure = cfg.Process; h.measure == nil {
		h.measure = func() monitor.Process { return monitor.MeasureProcess(0, 0) }
	}
	var last atomic.Pointer[string] // keeps the labels steady while the data folder is closed
	last.Store(new(access.DefaultClusterName))
	h.clusterName = func() string {
		if control := cfg.Access(); control != nil {
			last.Store(new(control.State().ClusterName()))
		}
		return *last.Load()
	}
	return h
}

// processMetrics are the brokerMetrics that a node has without a broker.
var processMetrics = []string{
	"rabbitmq_identity_info", "rabbitmq_build_info", "rabbitmq_erlang_uptime_seconds", "rabbitmq_disk_space_available_bytes",
	"rabbitmq_process_open_fds", "rabbitmq_process_max_fds", "rabbitmq_alarms_file_descriptor_limit", "rabbitmq_unreachable_cluster_peers_count",
	"rabbitmq_process_resident_memory_bytes", "rabbitmq_resident_memory_limit_bytes", "rabbitmq_disk_space_available_limit_bytes",
	"millrace_process_mappings", "millrace_process_max_mappings",
}

// withoutBroker is the page of a node that has no broker. selected is nil except for /metrics/detailed.
func (v view) withoutBroker(p *page, endpoint string, selected selection) {
	s := v.identify(endpoint)
	self, process := monitor.Self(s.status), v.measure()
	s.uptime, s.node.DiskFree = process.Uptime, self.DiskFree
	s.node.Files, s.node.FileLimit = process.Files, process.FileLimit
	s.node.Memory, s.node.MemoryLimit, s.node.DiskFreeLimit = process.Memory, process.MemoryLimit, process.DiskFreeLimit
	v.sums(p, brokerMetrics, s, func(m *heading) (string, bool) {
		switch {
		case !slices.Contains(processMetrics, m.name):
			return "", false
		case m.name == "rabbitmq_disk_space_available_bytes" && self.DiskFree == 0 && !self.DiskFull: // not measured yet
			return "", false
		case selected == nil || m.name == "rabbitmq_identity_info" || m.name == "rabbitmq_build_info":
			return m.name, true
		}
		return selected(m)
	})
}
