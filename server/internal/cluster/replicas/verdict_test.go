package replicas

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

// ledByAAndB is the status of two healthy groups on the nodes a, b and c.
func ledByAAndB() *api.ClusterStatus {
	s := &api.ClusterStatus{Ready: true}
	for group, leader := range []string{"a", "b"} {
		g := api.GroupStatus{Group: group, Leader: leader}
		for _, name := range []string{"a", "b", "c"} {
			g.Members = append(g.Members, api.MemberStatus{Name: name, ID: name, Role: api.RoleFollower, Up: true})
		}
		g.Members[group].Role = api.RoleLeader
		s.Groups = append(s.Groups, g)
	}
	return s
}

func TestReadyNeedsCommitsAndAPathToTheLeaders(t *testing.T) {
	for _, c := range []struct {
		stalled         int
		noPath, waiting string
	}{
		{0, "c", ""}, {1, "", ""}, {2, "", "leader a cannot commit: why"}, {0, "b", "it cannot relay clients to b: refused"},
	} {
		s := ledByAAndB()
		for group := range c.stalled {
			s.Groups[group].Members[group].Stalled = "why"
		}
		judgeService(s, map[string]string{c.noPath: "refused"})
		if s.Waiting != c.waiting || s.Ready != (c.waiting == "") {
			t.Errorf("%+v: ready %v, %q", c, s.Ready, s.Waiting)
		}
	}
}

func TestAllGroupsShowTheSameNodesAsDown(t *testing.T) {
	s := ledByAAndB()
	s.Groups[1].Members[0].Up, s.Groups[0].Members[1].Up, s.Groups[0].Members[2].Up = false, false, false
	agreeOnNodes(s)
	for _, g := range s.Groups {
		for _, m := range g.Members {
			if m.Up != (m.Name != "c") {
				t.Errorf("group %d: %+v", g.Group, m)
			}
		}
	}
}
