//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

// placement says where the replicas of a healthy group are.
type placement struct {
	leader              *node
	followers, learners []*node
	committed           uint64 // the last record that all replicas have committed
}

func (p placement) voters() []*node { return append([]*node{p.leader}, p.followers...) }

func (p placement) replicas() []*node { return append(p.voters(), p.learners...) }

// String lists the voters, the leader first.
func (p placement) String() (names string) {
	for _, n := range p.voters() {
		names += n.Name
	}
	return names
}

// leader returns a group's leader as of the last awaitHealthy.
func (r *run) leader(group int) *node { return r.placed[group].leader }

// mark is what a group's leader had committed when it was first asked in its term.
type mark struct{ term, committed uint64 }

// awaitHealthy waits until all members are ready and agree on the leaders, all replicas have caught up, and the voters are spread evenly.
// No replica moves after that, so a fault can rely on the placement.
func (r *run) awaitHealthy() {
	began := time.Now()
	marks := make([]mark, r.groups)
	r.await("all replicas to catch up", func(ctx context.Context) error {
		views := map[*node]api.ClusterStatus{}
		for _, n := range r.members {
			s, err := n.view(ctx)
			switch {
			case err != nil:
				return fmt.Errorf("node %s: %w", n, err)
			case !s.Ready || len(s.Groups) != r.groups:
				return fmt.Errorf("node %s is not ready, or does not know all groups: %q, %+v", n, s.Waiting, s.Groups)
			case r.id == "":
				r.id = s.Cluster
			case s.Cluster != r.id:
				r.fail(fmt.Errorf("node %s is in cluster %s, want %s", n, s.Cluster, r.id))
			}
			views[n] = s
		}
		placed := make([]placement, r.groups)
		for group := range placed {
			var err error
			if placed[group], err = locate(r.members, views, group, &marks[group]); err != nil {
				return fmt.Errorf("group %d: %w", group, err)
			}
		}
		if err := checkEven(r.members, placed, placement.voters); err != nil {
			return fmt.Errorf("voters: %w", err)
		}
		r.placed = placed
		r.totals.current.recovery = max(r.totals.current.recovery, time.Since(began))
		return nil
	})
}

// locate returns a group's placement, or the reason why the group is not healthy.
func locate(members []*node, views map[*node]api.ClusterStatus, group int, first *mark) (p placement, err error) {
	named := func(name string) int { return slices.IndexFunc(members, func(n *node) bool { return n.Name == name }) }
	leader := named(views[members[0]].Groups[group].Leader)
	if leader < 0 {
		return p, fmt.Errorf("node %s knows no leader among the members", members[0])
	}
	p.leader = members[leader]
	lead := views[p.leader].Groups[group]
	if lead.Waiting != "" {
		return p, fmt.Errorf("%s: %+v", lead.Waiting, lead.Members)
	}
	if lead.Term != first.term {
		*first = mark{lead.Term, lead.Committed}
	}
	for _, n := range members {
		if s := views[n].Groups[group]; s.Leader != p.leader.Name {
			return p, fmt.Errorf("node %s takes %q for the leader, and node %s takes %q", members[0], p.leader, n, s.Leader)
		}
	}
	for _, m := range lead.Members {
		switch i := named(m.Name); {
		case i < 0 && m.Role == api.RoleJoining: // a removed node is still in the list of peers
		case i < 0 || !m.Up || !m.CaughtUp || m.Role == api.RoleJoining || m.Role == api.RoleLearner && group > 0:
			return p, fmt.Errorf("the leader reports %+v", m)
		case m.Role == api.RoleFollower:
			p.followers = append(p.followers, members[i])
		case m.Role == api.RoleLearner:
			p.learners = append(p.learners, members[i])
		}
	}
	if len(p.voters()) != voters || group == 0 && len(p.replicas()) != len(members) {
		return p, fmt.Errorf("the voters are %v, and the learners %v", p.voters(), p.learners)
	}
	p.committed = lead.Committed
	for _, n := range p.replicas() {
		s := views[n].Groups[group]
		if s.Term != first.term || s.Committed < first.committed {
			return p, fmt.Errorf("node %s is at record %d of term %d, want %d of %d", n, s.Committed, s.Term, first.committed, first.term)
		}
		p.committed = min(p.committed, s.Committed)
	}
	return p, nil
}

// checkEven fails if one member has a role in two more groups than another. holders returns the nodes with that role.
func checkEven(members []*node, placed []placement, holders func(placement) []*node) error {
	counts := make([]int, len(members))
	for _, p := range placed {
		for _, n := range holders(p) {
			counts[slices.Index(members, n)]++
		}
	}
	if slices.Max(counts)-slices.Min(counts) > 1 {
		return fmt.Errorf("uneven: nodes %v have %v, in %v", members, counts, placed)
	}
	return nil
}

// awaitEven waits until the cluster is healthy, the leaders are spread evenly, and no node keeps the log of a replica that has moved away.
func (r *run) awaitEven() {
	r.await("even leaders and no leftover logs", func(context.Context) error {
		r.awaitHealthy()
		if !r.ok() {
			return nil
		}
		err := checkEven(r.members, r.placed, func(p placement) []*node { return []*node{p.leader} })
		for _, n := range r.members {
			err = errors.Join(err, r.checkNoLeftovers(n))
		}
		return err
	})
	if r.ok() && r.groups > 1 {
		r.print("voters and leaders are even: %v", r.placed)
	}
}
