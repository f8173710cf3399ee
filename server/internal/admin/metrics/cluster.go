package metrics

import (
	dto "github.com/prometheus/client_model/go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// ofPeers is a metric with a series for each node. Only the leader reports it: the others would repeat what it has told them.
func ofPeers(read func(*api.MemberStatus) float64) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		if s.status.Role != api.RoleLeader {
			return nil
		}
		for _, m := range monitor.Peers(s.status) {
			all = append(all, series(read(&m), "member", m.Name))
		}
		return all
	}
}

// unreachablePeers counts the other members that do not answer.
func unreachablePeers(s *scrape) (n float64) {
	if s.status == nil {
		return 0
	}
	for _, m := range monitor.Peers(s.status) {
		n += truth(!m.Up && m.Name != s.status.Node && m.Role != api.RoleJoining)
	}
	return n
}

// clusterMetrics are reported by the nodes of a cluster, and not by a single node.
var clusterMetrics = []metric{
	{heading{"", "millrace_cluster_role", "1 for this node's role, 0 for the others.", gauge}, func(s *scrape) (all []*dto.Metric) {
		for _, role := range []api.Role{api.RoleLeader, api.RoleFollower, api.RoleLearner, api.RoleJoining} {
			all = append(all, series(truth(s.status.Role == role), "role", string(role)))
		}
		return all
	}},
	{heading{"", "millrace_cluster_term", "This node's Raft term.", gauge}, number(func(s *scrape) float64 { return float64(s.status.Term) })},
	{heading{"", "millrace_cluster_has_leader", "1 while this node knows a leader.", gauge}, number(func(s *scrape) float64 { return truth(s.status.Leader != "") })},
	{heading{"", "millrace_cluster_ready", "1 while this node is a member, has caught up, and can relay to a leader that commits. An election of up to five seconds does not count. With several raft groups, one leader is enough.", gauge}, number(func(s *scrape) float64 { return truth(s.status.Ready) })},
	{heading{"", "millrace_cluster_leader_changes_total", "Leader changes seen by this process.", counter}, number(func(s *scrape) float64 { return float64(s.status.LeaderChanges) })},
	{heading{"", "millrace_cluster_raft_steps_total", "Calls into raft.", counter}, number(func(s *scrape) float64 { return float64(s.status.Steps) })},
	{heading{"", "millrace_cluster_entry_writes_total", "Writes of entries to followers.", counter}, number(func(s *scrape) float64 { return float64(s.status.EntryWrites) })},
	{heading{"", "millrace_cluster_may_fail", "Further node failures that the cluster can survive; -1 without a leader.", gauge}, number(func(s *scrape) float64 { return float64(s.status.MayFail) })},
	{heading{"", "millrace_cluster_committed_record", "Last record on this node that is known to be committed.", gauge}, number(func(s *scrape) float64 { return float64(s.status.Committed) })},
	{heading{"", "millrace_cluster_disk_full", "1 while this node's disk is full.", gauge}, number(func(s *scrape) float64 { return truth(monitor.Self(s.status).DiskFull) })},

	{heading{"", "millrace_cluster_member_up", "1 while the node responds to the leader.", gauge}, ofPeers(func(m *api.MemberStatus) float64 { return truth(m.Up) })},
	{heading{"", "millrace_cluster_member_caught_up", "1 while the node is caught up with the leader.", gauge}, ofPeers(func(m *api.MemberStatus) float64 { return truth(m.CaughtUp) })},
	{heading{"", "millrace_cluster_member_lag_records", "Records by which the node is behind the leader.", gauge}, ofPeers(func(m *api.MemberStatus) float64 { return float64(m.Lag) })},
	{heading{"", "millrace_cluster_member_differing_settings", "Settings that differ between the node and the leader.", gauge}, ofPeers(func(m *api.MemberStatus) float64 { return float64(len(m.Differs)) })},
}
