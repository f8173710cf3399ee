package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestNoClusterIsFoundedWhileAPeerIsMissing(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		a, b, c := s.Machines[0], s.Machines[1], s.Machines[2]
		a.Start()
		b.Start()
		simtest.Pass(time.Minute)
		if st := a.Status(); st.Cluster != "" || groupdir.IsMember(a.Data) || !strings.Contains(st.Waiting, "c does not answer") {
			t.Fatalf("%+v", st)
		}
		c.Peers = []string{"a", "c"}
		c.Start()
		simtest.Pass(time.Minute)
		if st := a.Status(); st.Cluster != "" || !strings.Contains(st.Waiting, "the peer lists differ: c has a,c") {
			t.Fatalf("%+v", st)
		}
		c.Stop()
		c.Peers = []string{"c", "b", "a"}
		c.Start()
		s.AwaitHealthy()
	})
}

func TestTheFolderWithDataFoundsTheCluster(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		s.Machines[1].Fill("old")
		s.StartAll()
		s.AwaitEqual()
		s.Machines[1].Kill()
		s.WantContents("old")
	})
}

func TestTwoFoldersWithDataAreRefused(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		for _, m := range s.Machines[1:] {
			m.Fill(m.Name)
		}
		for _, m := range s.Machines {
			m.Start()
		}
		for _, m := range s.Machines[1:] {
			s.WantError(m.Failure(), "b and c both have data")
			if groupdir.IsMember(m.Data) {
				t.Errorf("%s is a member", m.Name)
			}
		}
	})
}

func TestFolderWithDataDoesNotJoin(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		m := s.Others(s.Leader())[0]
		m.Kill()
		m.Empty()
		m.Fill("own")
		m.Start()
		s.WantError(m.Failure(), "has data of its own")
		m.Verify()
	})
}

func TestNodeOfAnotherClusterIsIgnored(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		s.Leader().Send("m")
		m := s.Others(s.Leader())[0]
		peers := m.Peers
		m.Kill()
		m.Empty()
		m.Peers = []string{m.Name}
		m.Start()
		s.Await("its own cluster", func() bool { return m.Status().Ready })
		other := m.Status().Cluster
		m.Kill()
		m.Peers = peers
		m.Start()
		s.Await("the warning", func() bool { return strings.Contains(s.Logged(), "belongs to another cluster") })
		if st := m.Status(); st.Cluster != other {
			t.Errorf("%+v", st)
		}
		m.Kill()
		s.WantContents("m")
	})
}

func TestRemovedNodeEndsAndStaysOut(t *testing.T) {
	for _, up := range []bool{true, false} {
		simtest.Running(t, func(s *simtest.Sim) {
			leader := s.Leader()
			node, m, other := leader.Node(), s.Others(leader)[0], s.Others(leader)[1]
			if !up {
				m.Kill()
				simtest.Pass(time.Second)
				if err := node.Remove(s.Context(), other.Name); !errors.Is(err, cluster.ErrRefused) {
					t.Errorf("a removal that costs the majority: %v", err)
				}
			}
			if err := node.Remove(s.Context(), leader.Name); !errors.Is(err, cluster.ErrRefused) {
				t.Errorf("the removal of the leader: %v", err)
			}
			s.Must(node.Remove(s.Context(), m.Name))
			if !up {
				m.Start()
			}
			s.WantError(m.Failure(), "was removed")
			s.WantError(m.Launch(), "was removed")
			leader.Send("m")
			m.Empty()
			m.Start()
			s.AwaitEqual()
		})
	}
}

func TestRecoverFoundsANewCluster(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		s.Leader().Send("m")
		s.AwaitEqual()
		survivor := s.Others(s.Leader())[1]
		old := survivor.Status().Cluster
		s.WantError(cluster.Recover(survivor.Data), "in use")
		for _, m := range s.Machines {
			m.Kill()
			if m != survivor {
				m.Empty()
			}
		}
		s.Must(cluster.Recover(survivor.Data))
		if !groupdir.IsRewound(survivor.Data) {
			t.Error("the next start will not know that records may be lost")
		}
		s.StartAll()
		s.Leader().Send("n")
		s.AwaitEqual()
		survivor.Kill()
		s.WantContents("m", "n")
		if s.Leader().Status().Cluster == old {
			t.Error("the cluster has its old id")
		}
	})
}

func TestClusterGrowsToFiveNodes(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		s.Leader().Send("m")
		peers := []string{"a", "b", "c", "d", "e"}
		for _, m := range s.Machines {
			m.Stop()
			m.Peers = peers
			m.Start()
			s.Await("the restarted node", func() bool { return m.Status().Ready && m.Status().MayFail == 1 })
		}
		for _, name := range peers[3:] {
			s.Add(name, peers).Start()
		}
		s.AwaitEqual()
		s.Leader().Kill()
		s.Leader().Kill()
		s.WantContents("m")
	})
}

func TestFeatureLevelRisesWithTheLastUpgrade(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		for _, m := range s.Machines {
			m.Level = group.BaseLevel
		}
		s.StartAll()
		s.Leader().Declare()
		for _, m := range s.Machines {
			simtest.Pass(2 * time.Second)
			if s.Leader().Status().FeatureLevel != group.BaseLevel {
				t.Fatalf("the level has risen before the upgrade of %s", m.Name)
			}
			m.Stop()
			m.Level = group.BaseLevel + 1
			m.Start()
			s.AwaitHealthy()
			s.Leader().Send(m.Name)
		}
		m := s.Machines[0]
		s.Await("the next level", func() bool { return m.Status().FeatureLevel == m.Level })
		m.Stop()
		m.Level = group.BaseLevel
		s.WantError(m.Launch(), fmt.Sprint("feature level ", group.BaseLevel+1), "upgrade")
		s.WantContents("a", "b", "c")
	})
}

func TestNodeBelowTheBaseLevelIsRefusedUntilItIsUpgraded(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		old := s.Others(s.Leader())[0]
		id := old.ID()
		old.Stop()
		old.Empty()
		old.Level = group.BaseLevel - 1
		s.Must(old.Launch())
		s.AwaitLogged(fmt.Sprintf("node %s runs at feature level %d, and this version needs level %d; upgrade", old.Name, old.Level, group.BaseLevel))
		s.WantError(old.Failure(), "upgrade this node")
		s.Leader().Send("without it")
		for _, m := range s.Leader().Status().Members {
			if m.Name == old.Name && m.ID != id {
				t.Errorf("the old node has become member %s", m.ID)
			}
		}
		old.Level = 0
		old.Start()
		s.AwaitHealthy()
		s.WantContents("without it")
	})
}
