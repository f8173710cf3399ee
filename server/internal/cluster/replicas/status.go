package replicas

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
)

// firstNews is how long a node that has started waits to hear of the groups that it does not keep, before it is ready without them.
const firstNews = 5 * time.Second

func summary(group int, s *api.ClusterStatus) api.GroupStatus {
	return api.GroupStatus{
		Group: group, Leader: s.Leader, Term: s.Term, Committed: s.Committed, MayFail: s.MayFail, Waiting: s.Waiting, Members: slices.Clone(s.Members),
	}
}

// Status returns this node's view of the cluster. With several groups, MayFail and MayStop cover them all.
//
// Ready covers the groups that have a leader and count on this node, and needs at least one leader. A replica that is moving in or out must
// not take the node out of a load balancer, and neither must a failed group: the other groups still need it.
func (s *Set) Status() api.ClusterStatus {
	status, layout := s.first.Status(), s.first.Layout()
	if layout != nil {
		status.Groups = []api.GroupStatus{summary(0, &status)}
	}
	waiting, anyLeader := s.whyGrowing(), false
	for group := 1; group < layout.Count(); group++ {
		view, mayStop, why := s.groupStatus(group, layout.Groups[group].Seats)
		if why != "" && waiting == "" {
			waiting = fmt.Sprintf("group %d: %s", group, why)
		}
		anyLeader = anyLeader || view.Leader != ""
		status.MayStop, status.MayFail = status.MayStop && mayStop, min(status.MayFail, view.MayFail)
		status.Groups = append(status.Groups, view)
	}
	if status.Ready || status.Leaderless && anyLeader {
		status.Ready, status.Waiting = waiting == "", waiting
	}
	for i := range status.Groups {
		view, seats := &status.Groups[i], layout.Groups[i].Seats
		if view.Preferred = seats[0]; view.Waiting == "" && !slices.Equal(voterNames(view.Members), slices.Sorted(slices.Values(seats))) {
			view.Waiting = "its replicas are moving: " + describeMove(view.Members, seats)
		}
	}
	var relayFaults map[string]string
	if read := s.cfg.Node.RelayFaults; read != nil {
		relayFaults = read()
	}
	judgeService(&status, relayFaults)
	s.judgeCutOff(&status)
	agreeOnNodes(&status)
	return status
}

// describeMove says how far a group has come on the way to its seats.
func describeMove(members []api.MemberStatus, seats []string) string {
	var steps []string
	for _, name := range seats {
		switch i := slices.IndexFunc(members, func(m api.MemberStatus) bool { return m.Name == name }); {
		case i < 0 || members[i].Role == api.RoleJoining:
			steps = append(steps, name+" has not joined yet")
		case members[i].Receiving:
			steps = append(steps, name+" is receiving a copy ("+units.RoundSize(members[i].BytesLeft)+" left)")
		case !members[i].Votes():
			steps = append(steps, name+" is "+units.Count(members[i].Lag, "record")+" behind")
		}
	}
	for _, name := range voterNames(members) {
		if !slices.Contains(seats, name) {
			steps = append(steps, name+" will leave")
		}
	}
	return strings.Join(steps, ", ")
}

// groupStatus describes a group above 0. notReady says why the node must wait for the group, or is empty.
func (s *Set) groupStatus(group int, seats []string) (view api.GroupStatus, mayStop bool, notReady string) {
	s.mu.Lock()
	g := s.mu.groups[group]
	a, announced := s.announcedLocked(group)
	s.mu.Unlock()
	own, name := api.ClusterStatus{MayStop: true, MayFail: -1}, s.cfg.Node.Name
	if g.node != nil {
		own = g.node.Status()
	}
	if view = summary(group, &own); announced && (!own.Ready || own.Leader == "") {
		view = a.GroupStatus
		view.Members = slices.Clone(view.Members)
	}
	switch voters := voterNames(view.Members); {
	case view.Leader == "":
		s.listCopies(&view, seats)
		if !g.known && time.Since(s.started) < firstNews {
			notReady = "there is no leader"
		}
	case slices.Contains(seats, name) && !own.Ready && (len(voters) < len(seats) || slices.Contains(voters, name)):
		notReady = cmp.Or(own.Waiting, "its replica is starting")
	}
	return view, own.MayStop, notReady
}

// listCopies completes the view of a group without a leader from the bulletins. An operator who recovers the group must know where its
// data is, and the seats may have moved to nodes that have none.
func (s *Set) listCopies(view *api.GroupStatus, seats []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var keepers []string
	for _, name := range s.cfg.Node.Peers.Names() {
		b := s.mu.heard[name]
		if name == s.cfg.Node.Name {
			b = s.mu.own
		}
		keeps := b != nil && slices.Contains(b.Keeps, view.Group)
		i := slices.IndexFunc(view.Members, func(m api.MemberStatus) bool { return m.Name == name })
		if i < 0 && !keeps && !slices.Contains(seats, name) {
			continue
		}
		if i < 0 {
			i, view.Members = len(view.Members), append(view.Members, api.MemberStatus{Name: name, Role: api.RoleJoining})
		}
		switch m := &view.Members[i]; {
		case keeps:
			if keepers = append(keepers, name); m.Role == api.RoleJoining {
				m.Role, m.Up = api.RoleFollower, true
			}
		case b != nil:
			m.Role, m.Up = api.RoleJoining, true
		}
	}
	slices.SortStableFunc(view.Members, func(a, b api.MemberStatus) int { return cmp.Compare(a.Name, b.Name) })
	view.Waiting = cmp.Or(view.Waiting, "there is no leader") + "; running nodes with a copy: " + cmp.Or(strings.Join(keepers, ", "), "none")
}

func voterNames(members []api.MemberStatus) (names []string) {
	for _, m := range members {
		if m.Votes() {
			names = append(names, m.Name)
		}
	}
	return names
}
