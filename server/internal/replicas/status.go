package replicas

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/server/internal/cluster"
)

// firstNews is how long a node that has started waits to hear of the groups that it does not keep, before it is ready without them.
const firstNews = 5 * time.Second

func summary(group int, s *cluster.Status) cluster.GroupStatus {
	return cluster.GroupStatus{
		Group: group, Leader: s.Leader, Term: s.Term, Committed: s.Committed, MayFail: s.MayFail, Waiting: s.Waiting, Members: slices.Clone(s.Members),
	}
}

// Status returns this node's view of the cluster. With several groups, MayFail and MayStop cover them all. Ready covers those that count
// on this node: a replica that is moving in or out, or a failure of other nodes' group, must not take it out of a load balancer.
func (s *Set) Status() cluster.Status {
	status, layout := s.first.Status(), s.first.Layout()
	wait := func(why string) {
		if status.Ready && why != "" {
			status.Ready, status.Waiting = false, why
		}
	}
	if layout != nil {
		status.Groups = []cluster.GroupStatus{summary(0, &status)}
	}
	wait(s.whyGrowing())
	for group := 1; group < layout.Count(); group++ {
		s.mu.Lock()
		g := s.mu.groups[group]
		a, announced := s.announcedLocked(group)
		s.mu.Unlock()
		view, own := a.GroupStatus, cluster.Status{MayStop: true}
		if g.node != nil {
			own = g.node.Status()
		}
		seats := layout.Groups[group].Seats
		switch {
		case own.Ready && own.Leader != "" || !announced && g.node != nil:
			view = summary(group, &own)
		case !announced:
			view = cluster.GroupStatus{Group: group, MayFail: -1, Waiting: "there is no leader"}
			for _, name := range slices.Sorted(slices.Values(seats)) {
				view.Members = append(view.Members, cluster.MemberStatus{Name: name, Role: cluster.RoleJoining, Up: isUp(status.Members, name)})
			}
		}
		view.Members = slices.Clone(view.Members)
		voters := voterNames(view.Members)
		if slices.Contains(seats, status.Node) && !own.Ready && (len(voters) < len(seats) || slices.Contains(voters, status.Node)) {
			wait(fmt.Sprintf("group %d: %s", group, cmp.Or(own.Waiting, "its replica is starting")))
		} else if !g.known && time.Since(s.started) < firstNews {
			wait(fmt.Sprintf("group %d: there is no leader", group))
		}
		status.MayStop, status.MayFail = status.MayStop && own.MayStop, min(status.MayFail, view.MayFail)
		status.Groups = append(status.Groups, view)
	}
	for i := range status.Groups {
		view, seats := &status.Groups[i], layout.Groups[i].Seats
		if view.Preferred = seats[0]; view.Waiting == "" && !slices.Equal(voterNames(view.Members), slices.Sorted(slices.Values(seats))) {
			view.Waiting = "its replicas are moving"
		}
	}
	return status
}

func voterNames(members []cluster.MemberStatus) (names []string) {
	for _, m := range members {
		if votes(m) {
			names = append(names, m.Name)
		}
	}
	return names
}
