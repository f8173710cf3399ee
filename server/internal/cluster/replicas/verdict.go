package replicas

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
)

// judgeService withdraws Ready if a client of this node would not be served: no group commits, or the node cannot relay to a leader.
// A stalled group beside one that commits counts like a group without a leader, since no other node could serve it either.
func judgeService(s *api.ClusterStatus, relayFaults map[string]string) {
	groups := s.Groups
	if groups == nil {
		groups = []api.GroupStatus{summary(0, s)}
	}
	var why, stalled string
	commits := false
	for i := range groups {
		g := &groups[i]
		if cause := api.WhyStalled(g.Members); cause != "" {
			g.Waiting, stalled = cause, cmp.Or(stalled, cause)
			continue
		}
		commits = commits || g.Leader != ""
		if cause := relayFaults[g.Leader]; cause != "" {
			why = fmt.Sprintf("it cannot relay clients to %s: %s", g.Leader, cause)
		}
	}
	if !commits {
		why = stalled
	}
	if why != "" {
		s.Ready, s.Waiting = false, why
	}
}

// agreeOnNodes makes all groups show the same nodes as down. Group 0 has every node, so it decides, except that a node which leads
// a group is up. A replica that does not answer on a node that is up shows as behind.
func agreeOnNodes(s *api.ClusterStatus) {
	up, lists := make(map[string]bool), [][]api.MemberStatus{s.Members}
	for _, g := range s.Groups {
		lists = append(lists, g.Members)
		for _, m := range g.Members {
			if m.ID != "" && (g.Group == 0 || m.Up && m.Role == api.RoleLeader) {
				up[m.Name] = up[m.Name] || m.Up
			}
		}
	}
	for _, members := range lists {
		for i := range members {
			m := &members[i]
			replaced := slices.ContainsFunc(members, func(x api.MemberStatus) bool { return x.Name == m.Name && x.ID != m.ID })
			if isUp, known := up[m.Name]; known && (!isUp || !replaced && m.ID != "") {
				m.Up, m.CaughtUp = isUp, m.CaughtUp && isUp
			}
		}
	}
}
