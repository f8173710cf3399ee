package cluster_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestFullLeaderHandsOverAtOnceOnlyToANodeWithAmpleRoom(t *testing.T) {
	for name, c := range map[string]struct {
		room            uint64
		atLeast, atMost time.Duration
	}{
		"ample":  {1 << 30, 0, 10 * time.Second},
		"little": {40 << 10, 55 * time.Second, 75 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			evenCluster(t, func(s *simtest.Sim) {
				leader := s.Leader()
				for range 150 {
					leader.Send(noise(9 << 10))
				}
				for _, m := range s.Others(leader) {
					m.Free.Store(simtest.FreeLimit + c.room)
				}
				simtest.Pass(15 * time.Second)
				leader.Free.Store(simtest.FreeLimit - 1)
				began := time.Now()
				for s.Leader() == leader && time.Since(began) <= c.atMost {
					simtest.Pass(time.Second)
				}
				if took := time.Since(began); took < c.atLeast || took > c.atMost {
					t.Errorf("the full node led for %v", took)
				}
			})
		})
	}
}

// When all disks fill together, the leader has no successor until a follower has freed space. By then it may have done so itself.
func TestLeaderThatHasFreedSpaceStays(t *testing.T) {
	for name, refused := range map[string]bool{"its disk was low": false, "its disk refused a record": true} {
		t.Run(name, func(t *testing.T) {
			evenCluster(t, func(s *simtest.Sim) {
				leader := s.Leader()
				followers := s.Others(leader)
				for _, m := range append(followers, leader) {
					m.Free.Store(simtest.FreeLimit - 1)
				}
				simtest.Pass(15 * time.Second)
				if !strings.Contains(s.Logged(), "publishers are blocked") {
					s.Fatalf("the disks have raised no alarm")
				}
				if refused {
					reportOutOfSpace(leader)
				}
				leader.Free.Store(1 << 30)
				simtest.Pass(2 * time.Second)
				for _, m := range followers {
					m.Free.Store(1 << 30)
				}
				simtest.Pass(15 * time.Second)
				if s.Leader() != leader || strings.Contains(s.Logged(), "its disk is full") {
					s.Fatalf("the leader has handed over, although its disk has room again")
				}
			})
		})
	}
}

// A quota refuses writes while the file system reports free space, so there is no alarm.
func TestLeaderHandsOverIfItsDiskRefusesARecordWithoutBeingLow(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		leader := s.Leader()
		followers := s.Others(leader)
		for _, m := range followers {
			m.Free.Store(simtest.FreeLimit - 1)
		}
		simtest.Pass(15 * time.Second)
		reportOutOfSpace(leader)
		simtest.Pass(2 * time.Second) // the leader checks its disk meanwhile
		for _, m := range followers {
			m.Free.Store(1 << 30)
		}
		s.Await("another leader", func() bool { return s.Leader() != leader })
	})
}

// reportOutOfSpace does what the journal and the store do when the log refuses their records.
func reportOutOfSpace(leader *simtest.Machine) {
	leader.Serving().Internals().Store.Term().Cluster().OutOfSpace()
}

// fillSuddenly fills the followers' disks before the leader hears of it, so that a publish is stuck ahead of all records that could free
// space. It returns the bodies that were confirmed, the stuck one included.
func fillSuddenly(s *simtest.Sim, followers []*simtest.Machine) (sent []string) {
	leader := s.Leader()
	for range 20 {
		sent = append(sent, noise(9<<10))
	}
	leader.Send(sent...)
	for _, m := range followers {
		m.Free.Store(1)
	}
	s.Must(leader.Connect(func(c *simtest.Client) (err error) {
		for err == nil && strings.Count(s.Logged(), "falls behind") < len(followers) {
			sent = append(sent, noise(9<<10))
			err = c.Publish("kept", sent[len(sent)-1], time.Minute)
		}
		return err
	}))
	return sent
}

// wantConsumersFreeSpace drains "kept", and waits until the machines' logs have shrunk.
func wantConsumersFreeSpace(s *simtest.Sim, machines []*simtest.Machine, bodies []string) {
	before := make(map[string]int64)
	for _, m := range machines {
		before[m.Name] = brokertest.LogBytes(s.T, m.Data)
	}
	s.Must(s.Leader().Connect(func(c *simtest.Client) error {
		s.Must(c.Subscribe("kept", len(bodies)))
		for i, body := range bodies {
			d, err := c.Receive(time.Minute)
			s.Must(err)
			if d.Body != body {
				s.Fatalf("delivery %d has the wrong body", i)
			}
			s.Must(c.Ack(d))
		}
		return nil
	}))
	for _, m := range machines {
		s.Await("a smaller log on "+m.Name, func() bool { return brokertest.LogBytes(s.T, m.Data) < before[m.Name]/2 })
	}
}

func TestClusterCommitsAfterTheFollowersThatItNeedsHaveFilledSuddenly(t *testing.T) {
	for _, then := range []string{"run on", "crash", "lose their indexes", "lose their leader"} {
		t.Run("they "+then, func(t *testing.T) {
			evenCluster(t, func(s *simtest.Sim) {
				leader := s.Leader()
				followers := s.Others(leader)
				sent := fillSuddenly(s, followers)
				switch then {
				case "lose their leader":
					leader.Kill()
				case "crash", "lose their indexes":
					for _, m := range followers {
						m.Kill()
						if then == "lose their indexes" {
							s.Must(os.RemoveAll(filepath.Join(m.Data, "index")))
						}
						m.Start()
					}
				}
				wantConsumersFreeSpace(s, followers, sent)
			})
		})
	}
}

func TestClusterCommitsAfterItsOnlyFollowerHasFilledSuddenly(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		followers := s.Others(s.Leader())
		followers[1].Kill()
		simtest.Pass(5 * time.Second)
		wantConsumersFreeSpace(s, followers[:1], fillSuddenly(s, followers[:1]))
	})
}

func TestFullFollowerKeepsItsReserveWhileTheOthersCommit(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		leader := s.Leader()
		full := s.Others(leader)[0]
		full.Free.Store(1)
		for range 30 {
			leader.Send(noise(9 << 10))
		}
		simtest.Pass(time.Minute)
		members := leader.Status().Members
		if !slices.ContainsFunc(members, func(m api.MemberStatus) bool { return m.Name == full.Name && m.Lag > 0 }) {
			t.Errorf("%s is not behind: %+v", full.Name, members)
		}
	})
}

// Another group, or another program, fills the disk.
func TestIdleNodeCompactsWhenItsDiskFills(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		const messages, size = 200, 4000
		leader := s.Leader()
		for range messages {
			leader.Send(noise(size))
			s.Must(leader.Connect(func(c *simtest.Client) error { return c.Publish("churn", noise(size/2), time.Second) }))
		}
		simtest.Pass(time.Minute)
		for _, m := range append(s.Others(leader), leader) {
			before := brokertest.LogBytes(s.T, m.Data)
			m.Free.Store(simtest.FreeLimit + 80<<10)
			simtest.Pass(10 * time.Second)
			if freed := before - brokertest.LogBytes(s.T, m.Data); freed < messages*size/3 {
				t.Errorf("%s has freed %d of %d bytes", m.Name, freed, before)
			}
		}
	})
}

func TestLongCopyOutlastsAFullLeaderAndReleasesSentFiles(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		leader := s.Leader()
		for range 150 {
			leader.Send(noise(9 << 10))
		}
		emptied, other := s.Others(leader)[0], s.Others(leader)[1]
		emptied.Kill()
		emptied.Empty()
		emptied.ReceiveTime.Store(int64(100 * time.Second / time.Duration(brokertest.LogBytes(s.T, leader.Data))))
		links := func() int {
			paths, _ := filepath.Glob(filepath.Join(leader.Data, "outgoing", "*", "log", "*")) // the pattern is valid
			return len(paths)
		}
		emptied.Start()
		s.Await("the copy to begin", func() bool { return links() > 0 })
		synctest.Wait() // for the other links
		all, copies := links(), countCopies(s)
		other.Free.Store(simtest.FreeLimit + 40<<10)
		simtest.Pass(3 * time.Second)
		leader.Free.Store(simtest.FreeLimit - 1)
		simtest.Pass(75 * time.Second)
		if left := links(); s.Leader() != leader || left == 0 || left > all/2 {
			t.Errorf("%s leads; %s has %d of the copy's %d links", s.Leader().Name, leader.Name, left, all)
		}
		s.Await("the copy to be installed", func() bool { return countCopies(s) > copies })
	})
}
