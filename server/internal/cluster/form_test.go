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
)

func TestNoClusterIsFoundedWhileAPeerIsMissing(t *testing.T) {
	simulate(t, func(s *sim) {
		a, b, c := s.machines[0], s.machines[1], s.machines[2]
		a.start()
		b.start()
		pass(time.Minute)
		if st := a.status(); st.Cluster != "" || groupdir.IsMember(a.data) || !strings.Contains(st.Waiting, "c does not answer") {
			t.Fatalf("%+v", st)
		}
		c.peers = []string{"a", "c"}
		c.start()
		pass(time.Minute)
		if st := a.status(); st.Cluster != "" || !strings.Contains(st.Waiting, "the peer lists differ: c has a,c") {
			t.Fatalf("%+v", st)
		}
		c.stop()
		c.peers = []string{"c", "b", "a"}
		c.start()
		s.awaitHealthy()
	})
}

func TestTheFolderWithDataFoundsTheCluster(t *testing.T) {
	simulate(t, func(s *sim) {
		s.machines[1].fill("old")
		s.startAll()
		s.awaitEqual()
		s.machines[1].kill()
		s.wantContents("old")
	})
}

func TestTwoFoldersWithDataAreRefused(t *testing.T) {
	simulate(t, func(s *sim) {
		for _, m := range s.machines[1:] {
			m.fill(m.name)
		}
		for _, m := range s.machines {
			m.start()
		}
		for _, m := range s.machines[1:] {
			s.wantError(m.failure(), "b and c both have data")
			if groupdir.IsMember(m.data) {
				t.Errorf("%s is a member", m.name)
			}
		}
	})
}

func TestFolderWithDataDoesNotJoin(t *testing.T) {
	running(t, func(s *sim) {
		m := s.others(s.leader())[0]
		m.kill()
		m.empty()
		m.fill("own")
		m.start()
		s.wantError(m.failure(), "has data of its own")
		m.verify()
	})
}

func TestNodeOfAnotherClusterIsIgnored(t *testing.T) {
	running(t, func(s *sim) {
		s.leader().send("m")
		m := s.others(s.leader())[0]
		peers := m.peers
		m.kill()
		m.empty()
		m.peers = []string{m.name}
		m.start()
		s.await("its own cluster", func() bool { return m.status().Ready })
		other := m.status().Cluster
		m.kill()
		m.peers = peers
		m.start()
		s.await("the warning", func() bool { return strings.Contains(s.logged(), "belongs to another cluster") })
		if st := m.status(); st.Cluster != other {
			t.Errorf("%+v", st)
		}
		m.kill()
		s.wantContents("m")
	})
}

func TestRemovedNodeEndsAndStaysOut(t *testing.T) {
	for _, up := range []bool{true, false} {
		running(t, func(s *sim) {
			leader := s.leader()
			node, m, other := leader.node.Load(), s.others(leader)[0], s.others(leader)[1]
			if !up {
				m.kill()
				pass(time.Second)
				if err := node.Remove(s.Context(), other.name); !errors.Is(err, cluster.ErrRefused) {
					t.Errorf("a removal that costs the majority: %v", err)
				}
			}
			if err := node.Remove(s.Context(), leader.name); !errors.Is(err, cluster.ErrRefused) {
				t.Errorf("the removal of the leader: %v", err)
			}
			s.must(node.Remove(s.Context(), m.name))
			if !up {
				m.start()
			}
			s.wantError(m.failure(), "was removed")
			s.wantError(m.launch(), "was removed")
			leader.send("m")
			m.empty()
			m.start()
			s.awaitEqual()
		})
	}
}

func TestRecoverFoundsANewCluster(t *testing.T) {
	running(t, func(s *sim) {
		s.leader().send("m")
		s.awaitEqual()
		survivor := s.others(s.leader())[1]
		old := survivor.status().Cluster
		s.wantError(cluster.Recover(survivor.data), "in use")
		for _, m := range s.machines {
			m.kill()
			if m != survivor {
				m.empty()
			}
		}
		s.must(cluster.Recover(survivor.data))
		if !groupdir.IsRewound(survivor.data) {
			t.Error("the next start will not know that records may be lost")
		}
		s.startAll()
		s.leader().send("n")
		s.awaitEqual()
		survivor.kill()
		s.wantContents("m", "n")
		if s.leader().status().Cluster == old {
			t.Error("the cluster has its old id")
		}
	})
}

func TestClusterGrowsToFiveNodes(t *testing.T) {
	running(t, func(s *sim) {
		s.leader().send("m")
		peers := []string{"a", "b", "c", "d", "e"}
		for _, m := range s.machines {
			m.stop()
			m.peers = peers
			m.start()
			s.await("the restarted node", func() bool { return m.status().Ready && m.status().MayFail == 1 })
		}
		for _, name := range peers[3:] {
			m := &machine{sim: s, name: name, data: s.TempDir(), peers: peers, segmentSize: 1 << 16}
			s.mu.Lock()
			s.machines = append(s.machines, m)
			s.mu.Unlock()
			m.start()
		}
		s.awaitEqual()
		s.leader().kill()
		s.leader().kill()
		s.wantContents("m")
	})
}

func TestFeatureLevelRisesWithTheLastUpgrade(t *testing.T) {
	running(t, func(s *sim) {
		for _, m := range s.machines {
			pass(2 * time.Second)
			if s.leader().status().FeatureLevel != group.LevelRegrouping {
				t.Fatalf("the level has risen before the upgrade of %s", m.name)
			}
			m.stop()
			m.level = group.LevelRegrouping + 1
			m.start()
			s.awaitHealthy()
			s.leader().send(m.name)
		}
		m := s.machines[0]
		s.await("the next level", func() bool { return m.status().FeatureLevel == m.level })
		m.stop()
		m.level = group.LevelRegrouping
		s.wantError(m.launch(), fmt.Sprint("feature level ", group.LevelRegrouping+1), "upgrade")
		s.wantContents("a", "b", "c")
	})
}
