package replicas

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

// A node that knows no leader of a group cannot tell whether the group has failed or the node is cut off. So it says in its bulletin that
// it misses a leader, and the others answer in theirs. It stops being ready only while another node is ready and serves all groups, so
// this rule never empties a load balancer.

// missedAfter is how long a node goes without a group's leader before it asks the others. An election takes less.
const missedAfter = 3 * time.Second

// noteMissedLocked returns the groups whose leaders this node has not known for missedAfter.
func (s *Set) noteMissedLocked() (missed []int) {
	if s.mu.layout == nil {
		return nil
	}
	for group := range s.mu.layout.Groups {
		g := &s.mu.groups[group]
		leader := g.leader
		if group == 0 {
			leader, _ = s.first.Leader()
		}
		if leader != "" {
			g.lostAt = time.Time{}
			continue
		}
		if g.lostAt = cmp.Or(g.lostAt, time.Now()); time.Since(g.lostAt) >= missedAfter {
			missed = append(missed, group)
		}
	}
	return missed
}

// anyBulletin reports whether a bulletin of this cluster matches.
func (s *Set) anyBulletin(match func(*bulletin) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for b := range s.bulletinsLocked {
		if match(b) {
			return true
		}
	}
	return false
}

// standsIn returns bulletin.StandsIn.
func (s *Set) standsIn() bool {
	if s.hosting.Err() != nil || !s.anyBulletin(func(b *bulletin) bool { return len(b.Misses) > 0 }) {
		return false
	}
	status := s.Status()
	return status.Ready && len(status.Groups) > 0 && !slices.ContainsFunc(status.Groups, func(g api.GroupStatus) bool { return g.Leader == "" })
}

// judgeCutOff withdraws Ready if this node misses a leader and another node stands in.
func (s *Set) judgeCutOff(status *api.ClusterStatus) {
	s.mu.Lock()
	own := s.mu.own
	s.mu.Unlock()
	group := slices.IndexFunc(status.Groups, func(g api.GroupStatus) bool { return g.Leader == "" && slices.Contains(own.Misses, g.Group) })
	if status.Ready && group >= 0 && s.anyBulletin(func(b *bulletin) bool { return b != own && b.StandsIn }) {
		status.Ready, status.Waiting = false, fmt.Sprintf("it cannot relay clients to the leader of group %d, which other nodes reach", group)
	}
}
