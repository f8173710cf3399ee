package replicas

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/cluster/placement"
)

// steward changes the layout while this node leads group 0. It retries a failed change after the next refresh.
func (s *Set) steward() {
	for chans.Await(s.ctx, s.wakeSteward) {
		if s.first.Standing().Leader != s.cfg.Node.Name {
			continue
		}
		layout, status := s.first.Layout(), s.first.Status()
		if next := s.nextLayout(layout, &status); next != nil && !reflect.DeepEqual(next, layout) {
			if s.first.SetLayout(next) == nil && next.Count() > layout.Count() {
				s.cfg.Node.Logger.Info("the cluster has more groups", "groups", next.Count())
			}
		} else if layout != nil && layout.Leaving != "" && mayLeave(layout, s.views(layout, &status)) {
			_ = s.first.Remove(s.ctx, layout.Leaving)
		}
	}
}

// target returns how many groups the reachable nodes ask for, and whether all peers are reachable. A node that has a group's files also
// asks for that group.
func (s *Set) target() (groups int, all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	asks, holds, heard := s.cfg.Groups, s.holds, 1
	names := s.cfg.Node.Peers.Names()
	for _, name := range names {
		if b := s.mu.heard[name]; b != nil && b.Cluster == s.mu.own.Cluster {
			asks, holds, heard = min(asks, b.Asks), max(holds, b.Holds), heard+1
		}
	}
	return min(max(asks, holds), len(s.mu.groups)), heard == len(names)
}

// nextLayout returns what the layout should be, or nil if the cluster should have none.
func (s *Set) nextLayout(layout *cluster.Layout, status *api.ClusterStatus) *cluster.Layout {
	next := clone(layout)
	if !isMember(status.Members, next.Leaving) {
		next.Leaving = ""
	}
	var fit []string
	agreed := true // all nodes can dial each other
	for _, m := range status.Members {
		if m.CaughtUp && m.Name != next.Leaving {
			fit = append(fit, m.Name)
			agreed = agreed && !slices.Contains(m.Differs, "cluster-peers")
		}
	}
	count := layout.Count()
	complete := !slices.ContainsFunc(s.cfg.Node.Peers.Names(), func(name string) bool { return !slices.Contains(fit, name) })
	if target, all := s.target(); all && complete && agreed {
		count = max(count, target)
	}
	if count == 1 {
		return nil
	}
	if agreed {
		next.Nodes = slices.Compact(slices.Sorted(slices.Values(append(next.Nodes, fit...))))
	}
	if count > layout.Count() || !slices.Equal(next.Nodes, layout.Nodes) {
		s.plan(next, count)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for g := 1; g < count; g++ {
		if a, ok := s.announcedLocked(g); ok && a.Formed && slices.Contains(next.Nodes, a.Leader) {
			next.SetCluster(g, a.Cluster)
		}
	}
	return next
}

func clone(layout *cluster.Layout) *cluster.Layout {
	if layout == nil {
		return new(cluster.Layout)
	}
	next := *layout
	next.Nodes, next.Groups = slices.Clone(layout.Nodes), slices.Clone(layout.Groups)
	return &next
}

// plan places the groups on the layout's nodes. A first layout prefers this node, which leads, for group 0.
func (s *Set) plan(layout *cluster.Layout, count int) {
	var current [][]string
	for _, p := range layout.Groups {
		current = append(current, p.Seats)
	}
	if current == nil {
		current = [][]string{{s.cfg.Node.Name}}
	}
	layout.Groups = append(layout.Groups, make([]cluster.Place, count-len(layout.Groups))...)
	for g, seats := range placement.Plan(current, layout.Nodes, count) {
		layout.Groups[g].Seats = seats
	}
}

func isMember(members []api.MemberStatus, name string) bool {
	return slices.ContainsFunc(members, func(m api.MemberStatus) bool { return m.Name == name && m.Role != api.RoleJoining })
}

func isUp(members []api.MemberStatus, name string) bool {
	return slices.ContainsFunc(members, func(m api.MemberStatus) bool { return m.Name == name && m.Up })
}

// needs reports whether the other voters that have caught up fall short of a majority. With gone, the node's own vote no longer counts.
func needs(members []api.MemberStatus, name string, gone bool) bool {
	isVoter := slices.ContainsFunc(members, func(m api.MemberStatus) bool { return m.Name == name && m.Votes() })
	votes := func(m api.MemberStatus) bool { return m.Votes() && (!gone || m.Name != name) }
	otherCaughtUp := func(m api.MemberStatus) bool { return m.CaughtUp && m.Name != name }
	return isVoter && cluster.OverMajority(members, votes, otherCaughtUp) < 0
}

// neededBy returns a group above 0 that may lose its majority without a node, or 0. No group depends on a node that is down.
func (s *Set) neededBy(layout *cluster.Layout, status *api.ClusterStatus, name string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	for g := 1; g < layout.Count() && isUp(status.Members, name); g++ {
		if a, ok := s.announcedLocked(g); !ok || needs(a.Members, name, true) {
			return g
		}
	}
	return 0
}

// mayLeave reports whether all groups can continue without the node that is leaving. views has each group's members as its leader sees
// them, or nil if it has no leader.
//
// A node that is up stays until other nodes have replaced its replicas, so that no group loses redundancy. It does not wait for a group
// with a seat on a node that is down. A node is down only if no leader reaches it: one broken connection must not end its replicas.
func mayLeave(layout *cluster.Layout, views [][]api.MemberStatus) bool {
	down := func(name string) bool {
		return !slices.ContainsFunc(views, func(members []api.MemberStatus) bool { return isUp(members, name) })
	}
	if down(layout.Leaving) {
		return true
	}
	for g, members := range views {
		if members == nil || needs(members, layout.Leaving, false) ||
			slices.Contains(voterNames(members), layout.Leaving) && !slices.ContainsFunc(layout.Groups[g].Seats, down) {
			return false
		}
	}
	return true
}

// views returns the argument of mayLeave. status is that of group 0.
func (s *Set) views(layout *cluster.Layout, status *api.ClusterStatus) [][]api.MemberStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	views := [][]api.MemberStatus{status.Members}
	for g := 1; g < layout.Count(); g++ {
		a, _ := s.announcedLocked(g)
		views = append(views, a.Members)
	}
	return views
}

// Remove takes a node out of the cluster. It must be called on the leader of group 0. The node's seats go to others, and it stays a
// member until they have their copies. If ctx ends meanwhile, the removal goes on, and the error is [cluster.ErrLeaving].
func (s *Set) Remove(ctx context.Context, name string) error {
	layout, status := s.first.Layout(), s.first.Status()
	known := layout != nil && (isMember(status.Members, name) || slices.Contains(layout.Nodes, name))
	if !known || status.Role != api.RoleLeader || name == s.cfg.Node.Name {
		return s.first.Remove(ctx, name)
	}
	for layout.Leaving != name {
		if layout.Leaving != "" {
			return refuse("%s is still being removed", layout.Leaving)
		}
		if g := s.neededBy(layout, &status, name); g != 0 || needs(status.Members, name, true) {
			return refuse("without %s, the nodes of group %d that are up would be no majority", name, g)
		}
		next := clone(layout)
		next.Leaving, next.Nodes = name, slices.DeleteFunc(next.Nodes, func(n string) bool { return n == name })
		if len(next.Nodes) == 0 {
			return refuse("%s is the only node with seats", name)
		}
		s.plan(next, next.Count())
		err := s.first.SetLayout(next)
		if err == nil {
			break
		}
		if layout = s.first.Layout(); layout.Index == next.Index {
			return err
		}
	}
	if s.until(ctx, func() bool { return s.first.Layout().Leaving != name }) != nil {
		return cluster.ErrLeaving
	}
	return nil
}

// until checks a condition after each refresh.
func (s *Set) until(ctx context.Context, holds func() bool) error {
	for {
		s.mu.Lock()
		refreshed := s.mu.refreshed
		s.mu.Unlock()
		if holds() {
			return nil
		}
		select {
		case <-refreshed:
		case <-ctx.Done():
			return ctx.Err()
		case <-s.hosting.Done():
			return s.hosting.Err()
		}
	}
}

// AwaitSeveral waits until the cluster has several groups. It returns false if ctx ends or the set stops first.
func (s *Set) AwaitSeveral(ctx context.Context) bool {
	return s.until(ctx, func() bool { return s.Count() > 1 }) == nil
}

// AwaitGrowth waits for the groups that are being formed or are about to be, or until ctx ends.
func (s *Set) AwaitGrowth(ctx context.Context) {
	_ = s.until(ctx, func() bool { return s.whyGrowing() == "" }) // the caller has ctx
}

// formTime is how long new groups may take to form. After that, one that has not formed counts as a group without a leader.
const formTime = time.Minute

// whyGrowing says which growth is under way or about to begin, or returns "".
func (s *Set) whyGrowing() string {
	layout := s.first.Layout()
	s.mu.Lock()
	recent := layout.Count() > s.mu.layout.Count() || time.Since(s.mu.grown) < formTime
	s.mu.Unlock()
	for g := 1; g < layout.Count() && recent; g++ {
		if layout.Groups[g].Cluster == "" {
			return "the groups are being formed"
		}
	}
	target, all := s.target()
	if target <= layout.Count() || !all && (layout != nil || !s.first.Standing().Joined) {
		return ""
	}
	return "the groups are formed once all nodes of --cluster-peers have joined"
}
