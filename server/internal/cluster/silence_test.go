package cluster_test

import (
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/chans"
)

// delayedConn holds writes back while one of its machines is silent.
type delayedConn struct {
	net.Conn
	from, to *machine
}

func (c delayedConn) Write(p []byte) (int, error) {
	pass(time.Until(time.Unix(0, max(c.from.silentUntil.Load(), c.to.silentUntil.Load()))))
	return c.Conn.Write(p)
}

// silence delays all traffic of a machine, and leaves its connections open.
func (m *machine) silence(d time.Duration) { m.silentUntil.Store(time.Now().Add(d).UnixNano()) }

func TestShortSilenceChangesNoLeader(t *testing.T) {
	for _, count := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			withHubs(t, count, func(groups []*sim) {
				var changes []<-chan struct{}
				for _, s := range groups {
					for _, m := range s.machines {
						_, changed := m.node.Load().Leader()
						changes = append(changes, changed)
					}
				}
				for _, silent := range [][]int{{0}, {1}, {1, 2}} {
					for _, s := range groups {
						for _, i := range silent {
							s.machines[i].silence(3300 * time.Millisecond) // an outage of 2 s, and TCP's backoff
						}
					}
					pass(5 * time.Second)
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
	running(t, func(s *sim) {
		leader := s.leader()
		paused := s.others(leader)[0]
		paused.hang()
		leader.send("m")
		for range 20 {
			pass(100 * time.Millisecond)
			if !paused.status().Ready {
				t.Error("a short pause of its disk has made a follower unready")
				break
			}
		}
		pass(6 * time.Second)
		if paused.status().Ready {
			t.Error("a follower that stays behind is ready")
		}
		paused.resume()
	})
}

func TestProbesNoticeSilence(t *testing.T) {
	running(t, func(s *sim) {
		for _, m := range s.machines {
			m.silence(7 * time.Second)
		}
		pass(2 * time.Second)
		for _, m := range s.machines {
			if st := m.status(); !st.Ready || st.MayStop {
				t.Errorf("after 2 s of silence: %+v", st)
			}
		}
		pass(4 * time.Second)
		for _, m := range s.machines {
			if st := m.status(); st.Ready {
				t.Errorf("after 6 s of silence: %+v", st)
			}
		}
		s.awaitHealthy()
	})
}

func TestLeaderIsReplacedInTime(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*machine)
		limit time.Duration
	}{
		"dead":      {(*machine).kill, time.Second},
		"restarted": {func(m *machine) { m.kill(); m.start() }, time.Second},
		"silent":    {func(m *machine) { m.silence(10 * time.Second) }, 4500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			running(t, func(s *sim) {
				old, start := s.leader(), time.Now()
				broker, term := old.serving.Load(), old.status().Term
				c.fault(old)
				// In fake time the nodes tick together and often split the vote, so the limit applies to the first election.
				s.await("an election", func() bool {
					return slices.ContainsFunc(s.machines, func(m *machine) bool { return m.status().Term > term })
				})
				if took := time.Since(start); took > c.limit || broker.Leads() {
					t.Errorf("the election began after %v; the old leader has its lease: %v", took, broker.Leads())
				}
				s.leader().send("m")
				s.await("the old leader's resignation", func() bool { return old.serving.Load() != broker })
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
			simulate(t, func(s *sim) {
				for i, m := range s.machines {
					m.syncTime.Store(int64(syncs[i]))
				}
				s.startAll()
				s.leader().declare()
				s.must(s.leader().node.Load().Transfer(s.Context(), "b"))
				s.leader().kill()
				if !s.leader().try("m", 10*time.Second) {
					t.Error("the new leader does not confirm")
				}
				if !strings.Contains(s.logged(), "the disk is slow") {
					t.Error("the log does not name the disk")
				}
			})
		})
	}
}
