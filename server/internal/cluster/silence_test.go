package cluster_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestShortSilenceChangesNoLeader(t *testing.T) {
	for _, count := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			withHubs(t, count, func(groups []*simtest.Sim) {
				var changes []<-chan struct{}
				for _, s := range groups {
					for _, m := range s.Machines {
						_, changed := m.Node().Leader()
						changes = append(changes, changed)
					}
				}
				for _, silent := range [][]int{{0}, {1}, {1, 2}} {
					for _, s := range groups {
						for _, i := range silent {
							s.Machines[i].Silence(3300 * time.Millisecond) // an outage of 2 s, and TCP's backoff
						}
					}
					simtest.Pass(5 * time.Second)
					for _, changed := range changes {
						if chans.Closed(changed) {
							t.Fatalf("%d groups: a node has lost its leader when the machines %v were silent", count, silent)
						}
					}
				}
			})
		})
	}
}

func TestPausedFollowerStaysReady(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		paused := s.Others(leader)[0]
		paused.Hang()
		leader.Send("m")
		for range 20 {
			simtest.Pass(100 * time.Millisecond)
			if !paused.Status().Ready {
				t.Error("a short pause of its disk has made a follower unready")
				break
			}
		}
		simtest.Pass(6 * time.Second)
		if paused.Status().Ready {
			t.Error("a follower that stays behind is ready")
		}
		paused.Resume()
	})
}

func TestProbesNoticeSilence(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		for _, m := range s.Machines {
			m.Silence(7 * time.Second)
		}
		simtest.Pass(2 * time.Second)
		for _, m := range s.Machines {
			if st := m.Status(); !st.Ready || st.MayStop {
				t.Errorf("after 2 s of silence: %+v", st)
			}
		}
		simtest.Pass(4 * time.Second)
		for _, m := range s.Machines {
			if st := m.Status(); st.Ready {
				t.Errorf("after 6 s of silence: %+v", st)
			}
		}
		s.AwaitHealthy()
	})
}

func TestLeaderIsReplacedInTime(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*simtest.Machine)
		limit time.Duration
	}{
		"dead":      {(*simtest.Machine).Kill, time.Second},
		"restarted": {func(m *simtest.Machine) { m.Kill(); m.Start() }, time.Second},
		"silent":    {func(m *simtest.Machine) { m.Silence(10 * time.Second) }, 4500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Running(t, func(s *simtest.Sim) {
				old, start := s.Leader(), time.Now()
				broker, term := old.Serving(), old.Status().Term
				c.fault(old)
				// In fake time the nodes tick together and often split the vote, so the limit applies to the first election.
				s.Await("an election", func() bool {
					return slices.ContainsFunc(s.Machines, func(m *simtest.Machine) bool { return m.Status().Term > term })
				})
				if took := time.Since(start); took > c.limit || broker.Leads() {
					t.Errorf("the election began after %v; the old leader has its lease: %v", took, broker.Leads())
				}
				s.Leader().Send("m")
				s.Await("the old leader's resignation", func() bool { return old.Serving() != broker })
			})
		})
	}
}

func TestElectionsFinishOnSlowDisks(t *testing.T) {
	for name, syncs := range map[string][]time.Duration{
		"slow":      {time.Second / 2, time.Second / 2, time.Second / 2},
		"very slow": {2 * time.Second, 2 * time.Second, 2 * time.Second},
		"one fast":  {time.Second, time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Run(t, func(s *simtest.Sim) {
				for i, m := range s.Machines {
					m.SyncTime.Store(int64(syncs[i]))
				}
				s.StartAll()
				s.Leader().Declare()
				s.Must(s.Leader().Node().Transfer(s.Context(), "b"))
				s.Leader().Kill()
				if !s.Leader().Try("m", 10*time.Second) {
					t.Error("the new leader does not confirm")
				}
				if !strings.Contains(s.Logged(), "the disk is slow") {
					t.Error("the log does not name the disk")
				}
			})
		})
	}
}
