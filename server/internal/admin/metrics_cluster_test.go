package admin_test

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/metrics"
)

type fixedStatus api.ClusterStatus

func (s fixedStatus) Status() api.ClusterStatus { return api.ClusterStatus(s) }

// seenBy is a cluster that a leads. Node b lags, and c is down, as is the former self of b.
func seenBy(node string, role api.Role) fixedStatus {
	return fixedStatus{Cluster: "0123", Node: node, Role: role, Leader: "a", Term: 7, LeaderChanges: 2, Members: []api.MemberStatus{
		{Name: "a", Role: api.RoleLeader, Up: true, CaughtUp: true, DiskFree: 1000},
		{Name: "b", Role: api.RoleLearner, Up: true, Lag: 40, DiskFree: 2000, Differs: []string{"consumer-timeout"}},
		{Name: "b", Role: api.RoleFollower, Lag: 900},
		{Name: "c", Role: api.RoleFollower, Lag: 500},
	}}
}

// wantLines expects a page that Prometheus accepts, with some lines.
func (f *metricsFixture) wantLines(path string, lines ...string) {
	f.Helper()
	text := f.text(path)
	for _, line := range lines {
		if !strings.Contains(text, "\n"+line+"\n") {
			f.Errorf("%s lacks the line %s", path, line)
		}
	}
	problems, err := promlint.New(strings.NewReader(text)).Lint()
	if err != nil {
		f.Errorf("%s: %v", path, err)
	}
	for _, p := range problems {
		if p.Metric != "rabbitmq_unreachable_cluster_peers_count" { // RabbitMQ's name
			f.Errorf("%s: %s: %s", path, p.Metric, p.Text)
		}
	}
}

func TestTheLeaderReportsEachMemberOnce(t *testing.T) {
	f := newMetricsFixture(t)
	if strings.Contains(f.text("/metrics"), "millrace_cluster") {
		t.Error("a single node has metrics of a cluster")
	}
	f.metrics.Cluster = seenBy("a", api.RoleLeader)
	for _, path := range []string{"/metrics", "/metrics/per-object"} {
		f.wantLines(path, `millrace_cluster_role{role="leader"} 1`, `millrace_cluster_role{role="follower"} 0`, "millrace_cluster_term 7",
			"millrace_cluster_has_leader 1", "millrace_cluster_leader_changes_total 2", "millrace_cluster_may_fail 0", "rabbitmq_queues 0",
			`millrace_cluster_member_up{member="c"} 0`, `millrace_cluster_member_lag_records{member="b"} 40`,
			`millrace_cluster_member_differing_settings{member="b"} 1`, "rabbitmq_unreachable_cluster_peers_count 1")
		if n := len(f.read(path)["millrace_cluster_member_up"].GetMetric()); n != 3 {
			t.Errorf("%s has %d members", path, n)
		}
	}
}

func TestANodeWithoutABrokerAddsNothingToSums(t *testing.T) {
	f := newMetricsFixture(t)
	f.do("PUT", "/api/cluster-name", `{"name":"shop"}`)
	users := f.broker.Control()
	f.metrics = metrics.NewNode(metrics.NodeConfig{Cluster: seenBy("b", api.RoleLearner), Access: func() *access.Control { return users }})
	for _, path := range []string{"/metrics", "/metrics/per-object"} {
		f.wantLines(path, `millrace_cluster_role{role="learner"} 1`, "millrace_cluster_has_leader 1", "rabbitmq_disk_space_available_bytes 2000")
		all := f.read(path)
		if all["go_goroutines"] == nil {
			t.Errorf("%s says nothing about the process", path)
		}
		for name := range all {
			for _, leaders := range []string{"queue", "connection", "channel", "consumer", "messages", "_log_", "_member_"} {
				if strings.Contains(name, leaders) {
					t.Errorf("%s has %s", path, name)
				}
			}
		}
	}
	users = nil // the name stays while the data folder is closed
	f.wantLines("/metrics/detailed?family=node_coarse_metrics&family=queue_metrics", "rabbitmq_detailed_disk_space_available_bytes 2000",
		`rabbitmq_identity_info{rabbitmq_node="millrace@b",rabbitmq_cluster="shop",rabbitmq_cluster_permanent_id="0123",rabbitmq_endpoint="detailed"} 1`)
}
