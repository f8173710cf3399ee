package replicas_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/cluster/replicas"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

// simulate starts a machine for each letter of peers.
func simulate(t *testing.T, peers string, groups int, test func(*simtest.Sim)) {
	simtest.RunOn(t, peers, func(s *simtest.Sim) {
		s.Groups = groups
		start(s, names(s)...)
		test(s)
	})
}

func names(s *simtest.Sim) (all []string) {
	for _, m := range s.Machines {
		all = append(all, m.Name)
	}
	return all
}

func start(s *simtest.Sim, names ...string) {
	for _, name := range names {
		s.Machine(name).Start()
	}
}

// stop stops those of the named machines that run.
func stop(s *simtest.Sim, names ...string) {
	for _, name := range names {
		if m := s.Machine(name); m.Set() != nil {
			m.Stop()
		}
	}
}

// settle waits until all running nodes see all groups in their places, and have no other folders.
func settle(s *simtest.Sim, groups int) {
	s.Helper()
	s.Await(fmt.Sprint(groups, " groups in their places"), func() bool {
		return !slices.ContainsFunc(s.Machines, func(m *simtest.Machine) bool { return m.Set() != nil && !isSettled(m, groups) })
	})
}

func isSettled(m *simtest.Machine, groups int) bool {
	status := m.Set().Status()
	for i, g := range status.Groups {
		leader, _ := m.Set().Leader(i)
		_, absent := os.Stat(m.Folder(i))
		if g.Waiting != "" || g.MayFail != 1 || leader != g.Preferred || (absent == nil) != replicas.IsMember(g.Members, m.Name) {
			return false
		}
	}
	return status.Ready && max(len(status.Groups), 1) == groups
}

func TestGroupsFormAndMoveAsNodesLeaveAndJoin(t *testing.T) {
	simulate(t, "abcde", 4, func(s *simtest.Sim) {
		settle(s, 4)
		ended, cancel := context.WithCancel(s.Context())
		cancel()
		if err := s.Machine("a").Set().Remove(ended, "e"); err != cluster.ErrLeaving {
			s.Fatalf("Remove with a cancelled context returned %v, want ErrLeaving", err)
		}
		if err := s.Machine("e").Failure(); !cluster.HasLeft(err) {
			s.Fatalf("e has ended with %v", err)
		}
		for group := range 4 {
			// A follower's view may be half a second old, so it is enough that one node has seen the change.
			if !slices.ContainsFunc(names(s)[:4], func(name string) bool {
				voters := replicas.VoterNames(s.Machine(name).Set().Status().Groups[group].Members)
				return len(voters) == 3 && !slices.Contains(voters, "e")
			}) {
				s.Errorf("e has left before it was replaced in group %d: %+v", group, s.Machine("a").Set().Status().Groups[group])
			}
		}
		settle(s, 4)
		stop(s, "d")
		simtest.Pass(3 * time.Second)
		if err := s.Machine("a").Set().Remove(s.Context(), "c"); !errors.Is(err, cluster.ErrRefused) {
			s.Fatalf("the removal of a node that a group needs: %v", err)
		}
		s.Must(s.Machine("a").Set().Remove(s.Context(), "d"))
		settle(s, 4)
		s.Must(errors.Join(os.RemoveAll(s.Machine("d").Folder(0)), os.RemoveAll(s.Machine("e").Folder(0))))
		start(s, "d", "e")
		s.Await("a layout with five nodes", func() bool { return len(s.Machine("a").Node().Layout().Nodes) == 5 })
		settle(s, 4)

		layout := s.Machine("a").Node().Layout()
		group := slices.IndexFunc(layout.Groups, func(p cluster.Place) bool { return slices.Contains(p.Seats, "d") && slices.Contains(p.Seats, "e") })
		stop(s, names(s)...)
		start(s, "d", "e") // group 0 has no majority
		s.Await("a node that is ready without group 0", func() bool {
			set := s.Machine("d").Set()
			leader, _ := set.Leader(group)
			return leader != "" && set.Status().Leader == "" && set.Status().Ready
		})
		stop(s, "e")
		simtest.Pass(10 * time.Second)
		if status := s.Machine("d").Set().Status(); status.Ready {
			s.Errorf("a node is ready without any leader: %+v", status)
		}
	})
}

func TestEveryNodeNamesTheLastCopyOfAGroup(t *testing.T) {
	simulate(t, "abcde", 4, func(s *simtest.Sim) {
		settle(s, 4)
		layout := s.Machine("a").Node().Layout()
		group := slices.IndexFunc(layout.Groups, func(p cluster.Place) bool { return slices.Contains(p.Seats, "d") && slices.Contains(p.Seats, "e") })
		survivor := slices.Min(layout.Groups[group].Seats)
		stop(s, "d", "e")
		simtest.Pass(5 * time.Second)
		s.Must(errors.Join(s.Machine("a").Set().Remove(s.Context(), "d"), s.Machine("a").Set().Remove(s.Context(), "e")))
		simtest.Pass(20 * time.Second)
		for _, name := range names(s)[:3] {
			status := s.Machine(name).Set().Status()
			if g := status.Groups[group]; !status.Ready || g.Leader != "" || !strings.HasSuffix(g.Waiting, "with a copy: "+survivor) {
				s.Errorf("node %s, with the last copy of group %d on %s: %+v", name, group, survivor, status)
			}
		}
		other := names(s)[(slices.Index(names(s), survivor)+1)%3]
		stop(s, other, survivor)
		if lacking, _, _ := replicas.Lacking(s.Machine(other).Folder(0)); !slices.Contains(lacking, group) || replicas.Recover(s.Machine(other).Folder(0), group, false) == nil {
			s.Errorf("node %s lacks %v, or has recovered group %d without a copy", other, lacking, group)
		}
	})
}

func TestGrowthWaitsForAllNodesAndLostGroupIsNotFoundedAgain(t *testing.T) {
	simulate(t, "abc", 1, func(s *simtest.Sim) {
		s.Groups = 2
		for _, name := range names(s) {
			simtest.Pass(2 * time.Second)
			settle(s, 1)
			stop(s, name)
			start(s, name)
		}
		settle(s, 2)
		stop(s, names(s)...)
		for _, name := range names(s) {
			s.Must(os.RemoveAll(s.Machine(name).Folder(1)))
		}
		start(s, names(s)...)
		simtest.Pass(10 * time.Second)
		if g := s.Machine("a").Set().Status().Groups[1]; g.Leader != "" || !strings.Contains(g.Waiting, "recover") {
			s.Fatalf("the lost group has the status %+v", g)
		}
		stop(s, "c")
		s.Must(replicas.Recover(s.Machine("c").Folder(0), 1, true))
		start(s, "c")
		settle(s, 2)
	})
}

func TestGroupThatCannotFormKeepsNoNodeUnready(t *testing.T) {
	simulate(t, "abc", 2, func(s *simtest.Sim) {
		for start := time.Now(); s.Machine("a").Set().Count() == 1 && time.Since(start) < time.Minute; {
			simtest.Pass(time.Millisecond)
		}
		founder := s.Machine("a").Node().Layout().Groups[1].Seats[0]
		stop(s, founder)
		simtest.Pass(replicas.FormTime + 10*time.Second)
		for _, name := range names(s) {
			if name == founder {
				continue
			}
			if status := s.Machine(name).Set().Status(); !status.Ready || status.Groups[1].Leader != "" {
				s.Errorf("want a ready node and group 1 without a leader, got %+v", status)
			}
		}
		start(s, founder)
		settle(s, 2)
	})
}

func TestRecoveredFolderFoundsAllItsGroups(t *testing.T) {
	simulate(t, "abc", 3, func(s *simtest.Sim) {
		settle(s, 3)
		stop(s, names(s)...)
		s.Must(os.RemoveAll(s.Machine("b").Folder(2))) // the highest group starts empty
		s.Must(errors.Join(replicas.RecoverAll(s.Machine("b").Folder(0)), os.RemoveAll(s.Machine("a").Folder(0)), os.RemoveAll(s.Machine("c").Folder(0))))
		s.Groups = 1
		s.Add("d", nil)
		for _, m := range s.Machines {
			m.Peers = names(s)
		}
		start(s, names(s)...)
		settle(s, 3)
	})
}
