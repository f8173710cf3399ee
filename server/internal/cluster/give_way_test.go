package cluster_test

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

const largePacket = 8 << 10

// narrowConn hangs at the first large write while its machine drops large packets, until the connection is closed.
type narrowConn struct {
	net.Conn
	from *machine
}

func (c narrowConn) Write(p []byte) (int, error) {
	if len(p) >= largePacket && c.from.dropsLarge.Load() {
		_, _ = c.Read(make([]byte, 1)) // the peer sends nothing
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

func (m *machine) relayFaults() map[string]string {
	if to := m.cannotRelayTo.Load(); to != nil {
		return map[string]string{to.name: "refused"}
	}
	return nil
}

func TestLeaderThatCannotCommitGivesWay(t *testing.T) {
	running(t, func(s *sim) {
		old, large := s.leader(), strings.Repeat("x", largePacket)
		old.send("before")
		old.dropsLarge.Store(true)
		start := time.Now()
		old.try(large, time.Second)
		s.await("another leader", func() bool { return s.leader() != old })
		s.leader().send(large)
		if time.Since(start) > 5*time.Second {
			t.Errorf("service has returned after %v", time.Since(start))
		}
		s.awaitEqual()
		if s.leader().node.Load().Yield(old.name, false) {
			t.Error("leadership returns to the node that has given way")
		}
		s.wantContents("before", large)
	})
}

func TestFaultOfAllNodesDoesNotPassTheLeadAround(t *testing.T) {
	running(t, func(s *sim) {
		before := s.leader().status().Term
		for _, m := range s.machines {
			m.dropsLarge.Store(true)
		}
		for range s.machines {
			s.leader().try(strings.Repeat("x", largePacket), time.Second)
			pass(5 * time.Second)
		}
		pass(20 * time.Second)
		if st := s.leader().status(); st.Term != before+2 || !strings.Contains(api.WhyStalled(st.Members), "its records do not reach") {
			t.Errorf("after term %d: %+v", before, st)
		}
	})
}

func TestLeaderStaysAndNamesTheCauseWhileItsFollowersDisksHang(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		term, followers := leader.status().Term, s.others(leader)
		for _, m := range followers {
			m.hang()
		}
		leader.try("m", time.Second)
		pass(10 * time.Second)
		for _, m := range s.machines {
			st := m.status()
			if st.Term != term || st.MayFail != 0 || st.MayStop || !strings.Contains(api.WhyStalled(st.Members), followers[0].name+" is slow") {
				t.Errorf("%+v", st)
			}
		}
		for _, m := range followers {
			m.resume()
		}
		s.awaitHealthy()
	})
}

func TestLeaderGivesWayIfAMajorityCannotRelayToIt(t *testing.T) {
	running(t, func(s *sim) {
		old := s.leader()
		s.others(old)[0].cannotRelayTo.Store(old)
		pass(5 * time.Second)
		if s.leader() != old || old.status().MayFail != 0 {
			t.Errorf("with one node that cannot relay: %+v", old.status())
		}
		s.others(old)[1].cannotRelayTo.Store(old)
		pass(3 * time.Second)
		if s.leader() == old {
			t.Error("the leader has stayed")
		}
	})
}

func TestLeaderGivesWayToFollowersThatHearEachOther(t *testing.T) {
	running(t, func(s *sim) {
		old, large := s.leader(), strings.Repeat("x", largePacket)
		apart := s.others(old)[0]
		s.block(old, apart)
		s.block(apart, old)
		pass(10 * time.Second)
		if s.leader() != old {
			t.Fatal("a leader that commits has given way")
		}
		old.dropsLarge.Store(true)
		old.try(large, time.Second)
		pass(5 * time.Second)
		if s.leader() == old {
			t.Fatal("the leader has stayed")
		}
		s.leader().send(large)
	})
}

func TestEarlierFaultsOfOtherNodesDoNotProlongAnOutage(t *testing.T) {
	running(t, func(s *sim) {
		large := strings.Repeat("x", largePacket)
		for round := range 4 {
			s.must(s.leader().node.Load().Transfer(s.Context(), ""))
			old := s.leader()
			old.dropsLarge.Store(true)
			old.try(large, time.Second)
			pass(5 * time.Second)
			if s.leader() == old {
				t.Fatalf("round %d: the leader has stayed", round)
			}
			old.dropsLarge.Store(false)
			pass(10 * time.Second)
		}
	})
}
