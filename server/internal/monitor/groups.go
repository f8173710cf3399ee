package monitor

import (
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
)

// OfGroup returns the status of one of several groups in the form of a cluster's. The node's role is joining if it has no replica.
func OfGroup(s *api.ClusterStatus, group int) api.ClusterStatus {
	of := api.ClusterStatus{Cluster: s.Cluster, Node: s.Node, Role: api.RoleJoining, MayFail: -1}
	if group < len(s.Groups) {
		g := &s.Groups[group]
		of.Leader, of.Term, of.Committed, of.MayFail, of.Members = g.Leader, g.Term, g.Committed, g.MayFail, g.Members
	}
	if self := Self(&of); self.Name != "" {
		of.Role = self.Role
	}
	return of
}

// MissingGroupFinding reports a group that has not answered.
func MissingGroupFinding(group int) Finding {
	return Finding{
		Kind: GroupMissing, Urgent: true,
		Text:   fmt.Sprintf("group %d has no leader that answers; its virtual hosts are unavailable, and missing from lists and totals", group),
		Advice: "start the nodes that have its replicas; 'millrace cluster status' lists them",
	}
}

// GroupFindings completes the findings of a group's leader, for a list of all groups. It adds those about the group's replicas, and says
// which node or group the others are about. A node that is down has the same finding in all its groups.
func GroupFindings(s *api.ClusterStatus, group int, found []Finding) []Finding {
	for i := range found {
		switch f := &found[i]; {
		case f.Kind == LowMemory || f.Kind == DiskFills || f.Kind == CertificateEnds:
			f.Node, f.Text = s.Node, fmt.Sprintf("node %s: %s", s.Node, f.Text)
		case f.VHost == "":
			f.Text = fmt.Sprintf("group %d: %s", group, f.Text)
		}
	}
	of := OfGroup(s, group)
	replicas := ClusterFindings(&of)
	for i := range replicas {
		switch f := &replicas[i]; f.Kind {
		case NoRedundancy:
			f.Text = fmt.Sprintf("no redundancy: one more node failure may stop group %d", group)
		case NodeLagging:
			f.Text = fmt.Sprintf("group %d: %s", group, f.Text)
		}
	}
	if group == 0 { // the peers that have not joined are in no group
		for _, f := range ClusterFindings(s) {
			if f.Kind == NodeDown && !slices.Contains(replicas, f) {
				replicas = append(replicas, f)
			}
		}
	}
	return append(replicas, found...)
}
