package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestLeaderThatCannotCommitGivesWay(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		old, large := s.Leader(), strings.Repeat("x", simtest.LargePacket)
		old.Send("before")
		old.DropsLarge.Store(true)
		start := time.Now()
		old.Try(large, time.Second)
		s.Await("another leader", func() bool { return s.Leader() != old })
		s.Leader().Send(large)
		if time.Since(start) > 5*time.Second {
			t.Errorf("service has returned after %v", time.Since(start))
		}
		s.AwaitEqual()
		if s.Leader().Node().Yield(old.Name, false) {
			t.Error("leadership returns to the node that has given way")
		}
		s.WantContents("before", large)
	})
}

func TestFaultOfAllNodesDoesNotPassTheLeadAround(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		before := s.Leader().Status().Term
		for _, m := range s.Machines {
			m.DropsLarge.Store(true)
		}
		for range s.Machines {
			s.Leader().Try(strings.Repeat("x", simtest.LargePacket), time.Second)
			simtest.Pass(5 * time.Second)
		}
		simtest.Pass(20 * time.Second)
		if st := s.Leader().Status(); st.Term != before+2 || !strings.Contains(api.WhyStalled(st.Members), "its records do not reach") {
			t.Errorf("after term %d: %+v", before, st)
		}
	})
}

func TestLeaderStaysAndNamesTheCauseWhileItsFollowersDisksHang(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		term, followers := leader.Status().Term, s.Others(leader)
		for _, m := range followers {
			m.Hang()
		}
		leader.Try("m", time.Second)
		simtest.Pass(10 * time.Second)
		for _, m := range s.Machines {
			st := m.Status()
			if st.Term != term || st.MayFail != 0 || st.MayStop || !strings.Contains(api.WhyStalled(st.Members), followers[0].Name+" is slow") {
				t.Errorf("%+v", st)
			}
		}
		for _, m := range followers {
			m.Resume()
		}
		s.AwaitHealthy()
	})
}

func TestLeaderGivesWayIfAMajorityCannotRelayToIt(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		old := s.Leader()
		s.Others(old)[0].CannotRelayTo.Store(old)
		simtest.Pass(5 * time.Second)
		if s.Leader() != old || old.Status().MayFail != 0 {
			t.Errorf("with one node that cannot relay: %+v", old.Status())
		}
		s.Others(old)[1].CannotRelayTo.Store(old)
		simtest.Pass(3 * time.Second)
		if s.Leader() == old {
			t.Error("the leader has stayed")
		}
	})
}

func TestLeaderGivesWayToFollowersThatHearEachOther(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		old, large := s.Leader(), strings.Repeat("x", simtest.LargePacket)
		apart := s.Others(old)[0]
		s.Block(old, apart)
		s.Block(apart, old)
		simtest.Pass(10 * time.Second)
		if s.Leader() != old {
			t.Fatal("a leader that commits has given way")
		}
		old.DropsLarge.Store(true)
		old.Try(large, time.Second)
		simtest.Pass(5 * time.Second)
		if s.Leader() == old {
			t.Fatal("the leader has stayed")
		}
		s.Leader().Send(large)
	})
}

func TestEarlierFaultsOfOtherNodesDoNotProlongAnOutage(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		large := strings.Repeat("x", simtest.LargePacket)
		for round := range 4 {
			s.Must(s.Leader().Node().Transfer(s.Context(), ""))
			old := s.Leader()
			old.DropsLarge.Store(true)
			old.Try(large, time.Second)
			simtest.Pass(5 * time.Second)
			if s.Leader() == old {
				t.Fatalf("round %d: the leader has stayed", round)
			}
			old.DropsLarge.Store(false)
			simtest.Pass(10 * time.Second)
		}
	})
}
