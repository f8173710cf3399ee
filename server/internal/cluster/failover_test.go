package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
	"github.com/millrace-mq/millrace/wal"
)

func TestConfirmedMessagesSurviveTheLeader(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		var sent []string
		for _, body := range []string{"1", "2", "3", "4"} {
			leader := s.Leader()
			leader.Send(body)
			sent = append(sent, body)
			leader.Kill()
			s.WantContents(sent...)
			leader.Start()
			s.AwaitEqual()
		}
	})
}

func TestConfirmWaitsForTheSyncOfAMajority(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		followers := s.Others(leader)
		for _, hung := range [][]*simtest.Machine{followers, {leader, followers[0]}} {
			for _, m := range hung {
				m.Hang()
			}
			if leader.Try("early", time.Second) {
				t.Errorf("confirmed while the syncs of %s and %s hang", hung[0].Name, hung[1].Name)
			}
			hung[1].Resume()
			leader.Send("with " + hung[0].Name + " hung")
			hung[0].Resume()
			s.AwaitHealthy()
		}
	})
}

func TestLeaderWithoutAMajorityStopsAndLosesItsUncommittedRecords(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		old := s.Leader()
		old.Send("before")
		broker := old.Serving()
		s.Isolate(old)
		var confirmed bool
		s.Go(func() { confirmed = old.Try("cut", time.Minute) })
		s.Await("another leader", func() bool {
			leased := slices.ContainsFunc(s.Others(old), func(m *simtest.Machine) bool { return m.Serving() != nil })
			if leased && broker.Leads() {
				t.Error("two nodes have a lease")
			}
			return leased
		})
		s.Leader().Send("after")
		s.Await("the old leader's resignation", func() bool { return old.Status().MayFail == -1 })
		s.Heal()
		s.AwaitEqual()
		s.Must(s.Leader().Node().Transfer(s.Context(), old.Name))
		s.WantContents("before", "after")
		if !strings.Contains(s.Logged(), "uncommitted records are removed") {
			t.Error("nothing was cut")
		}
		s.Cleanup(func() { // after the publisher has returned
			if confirmed {
				t.Error("a minority has confirmed a message")
			}
		})
	})
}

func TestStoppingLeaderHandsOverWithoutAnElectionTimeout(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader, start := s.Leader(), time.Now()
		leader.Send("m")
		leader.Stop()
		s.Leader()
		if time.Since(start) >= cluster.DefaultElectionTimeout {
			t.Errorf("the handover took %v", time.Since(start))
		}
		s.WantContents("m")
	})
}

func TestTransferRefusesANodeThatCannotLead(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		down := s.Others(leader)[0]
		down.Kill()
		simtest.Pass(time.Second)
		for _, name := range []string{down.Name, "unknown"} {
			if err := leader.Node().Transfer(s.Context(), name); !errors.Is(err, cluster.ErrRefused) {
				t.Errorf("transfer to %s: %v", name, err)
			}
		}
		if st := leader.Status(); st.MayFail != 0 || st.MayStop || !st.Ready {
			t.Errorf("with one node down: %+v", st)
		}
		s.Must(leader.Node().Transfer(s.Context(), ""))
		s.Leader().Send("two nodes are enough")
	})
}

func TestNodeThatCannotBeReachedIsNoReserve(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		deaf, other := s.Others(leader)[0], s.Others(leader)[1]
		for _, from := range []*simtest.Machine{leader, other} {
			s.Block(from, deaf)
			s.Await("no reserve", func() bool { return other.Status().MayFail == 0 && !other.Status().MayStop })
			names := func(m api.MemberStatus) bool {
				return m.Name == deaf.Name && strings.HasPrefix(m.Unreachable, from.Name+" cannot connect")
			}
			if st := leader.Status(); !slices.ContainsFunc(st.Members, names) {
				t.Errorf("%+v", st)
			}
			s.Heal()
			s.AwaitHealthy()
		}
	})
}

func TestAllNodesRestart(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		s.Leader().Send("m")
		for _, m := range s.Machines {
			m.Kill()
		}
		s.Must(os.RemoveAll(filepath.Join(s.Machines[1].Data, "index")))
		s.StartAll()
		s.WantContents("m")
		s.AwaitEqual()
	})
}

func TestFollowerBeyondTheHistoryGetsACopy(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		late := s.Others(leader)[0]
		id := late.ID()
		late.Kill()
		leader.Send("m")
		outrun(leader)
		before := strings.Count(s.Logged(), "is installed")
		late.Start()
		s.AwaitEqual()
		if strings.Count(s.Logged(), "is installed") != before+1 || late.ID() != id {
			t.Errorf("no copy was installed, or the id has changed from %s to %s", id, late.ID())
		}
		s.Must(leader.Node().Transfer(s.Context(), late.Name))
		s.WantContents("m")
	})
}

func TestEmptiedNodeIsANewMember(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		emptied, behind := s.Others(leader)[0], s.Others(leader)[1]
		id := emptied.ID()
		behind.Kill()
		leader.Send("on two disks")
		leader.Kill()
		emptied.Kill()
		emptied.Empty()
		// Under its old id it would elect the node that lacks the message.
		emptied.Start()
		behind.Start()
		simtest.Pass(10 * time.Second)
		if st := behind.Status(); st.Leader != "" || st.Ready || emptied.Status().Role != api.RoleJoining {
			t.Fatalf("without the only node that has the message: %+v", st)
		}
		leader.Start()
		s.AwaitEqual()
		if emptied.ID() == id {
			t.Error("the node has its old id")
		}
		s.WantContents("on two disks")
	})
}

func TestRolledBackDiskIsReplaced(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		m, old := s.Others(leader)[0], filepath.Join(s.TempDir(), "old")
		id := m.ID()
		m.Kill()
		s.Must(os.CopyFS(old, os.DirFS(m.Data)))
		m.Start()
		leader.Send("m")
		s.AwaitEqual()
		m.Kill()
		m.Empty()
		s.Must(os.Rename(old, m.Data))
		m.Start()
		s.Await("a new id", func() bool { return m.ID() != id && m.ID() != "" })
		s.AwaitEqual()
	})
}

// flip damages the first occurrence of text in the machine's segments. Compaction may replace a closed segment that is mostly
// empty, so text must be in the newest segment or among the messages of a backlog.
func flip(m *simtest.Machine, text string) {
	m.Sim.Helper()
	m.SkipsReplays.Store(true)
	paths, _ := filepath.Glob(filepath.Join(m.Data, "log", "0*.seg")) // the pattern is valid
	for _, path := range paths {
		data, err := os.ReadFile(path)
		m.Sim.Must(err)
		if at := strings.Index(string(data), text); at >= 0 {
			file, err := os.OpenFile(path, os.O_WRONLY, 0)
			m.Sim.Must(err)
			_, err = file.WriteAt([]byte{^data[at]}, int64(at))
			m.Sim.Must(errors.Join(err, file.Close()))
			return
		}
	}
	m.Sim.Fatalf("%s has no %q", m.Name, text)
}

func TestDamagedNodeIsRepairedFromTheOthers(t *testing.T) {
	for name, damage := range map[string]func(s *simtest.Sim) *simtest.Machine{
		"a record of a follower": func(s *simtest.Sim) *simtest.Machine {
			m := s.Others(s.Leader())[0]
			m.Kill()
			flip(m, "precious")
			s.Must(os.RemoveAll(filepath.Join(m.Data, "index")))
			m.Start()
			return m
		},
		"a record that the leader has to send": func(s *simtest.Sim) *simtest.Machine {
			leader := s.Leader()
			late := s.Others(leader)[0]
			late.Kill()
			s.Must(leader.Connect(func(c *simtest.Client) error { return c.Publish("churn", "missed", time.Second) }))
			flip(leader, "missed")
			late.Start()
			return leader
		},
		"the member file": func(s *simtest.Sim) *simtest.Machine {
			m := s.Leader()
			m.Kill()
			s.Must(os.WriteFile(filepath.Join(m.Data, "member"), []byte("rubbish"), 0o640))
			m.Start()
			return m
		},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Running(t, func(s *simtest.Sim) {
				s.Leader().Send("precious", "later")
				s.AwaitEqual()
				m := damage(s)
				awaitSetAside(m)
				s.AwaitEqual()
				m.Verify()
				s.Must(s.Leader().Node().Transfer(s.Context(), m.Name))
				s.WantContents("precious", "later")
			})
		})
	}
}

func TestLeaderWithABadDiskGivesWay(t *testing.T) {
	for name, fault := range map[string]func(*simtest.Machine){
		"hung":    (*simtest.Machine).Hang,
		"full":    func(m *simtest.Machine) { m.Full.Store(true) },
		"failing": func(m *simtest.Machine) { m.Failing.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Running(t, func(s *simtest.Sim) {
				old := s.Leader()
				old.Send("before")
				fault(old)
				s.Go(func() { _ = old.Churn(1) }) // it may or may not be confirmed
				s.Await("another leader", func() bool { return s.Leader() != old })
				s.Leader().Send("after")
				s.WantContents("before", "after")
				if name == "failing" && !errors.Is(old.Failure(), wal.ErrStopped) {
					t.Error("the node has not ended with its log")
				}
			})
		})
	}
}

func TestTimeContinuesAcrossLeaders(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		ahead := s.Machines[1]
		ahead.ClockError.Store(int64(24 * time.Hour))
		check := func(when string) {
			s.Must(s.Leader().Node().Transfer(s.Context(), ahead.Name))
			if off := time.Since(time.UnixMilli(s.Leader().Serving().Now())).Abs(); off > time.Second {
				t.Errorf("%s the broker's time is off by %v", when, off)
			}
		}
		s.StartAll()
		check("after a transfer")
		for _, m := range s.Machines {
			m.Kill()
		}
		simtest.Pass(time.Hour)
		s.StartAll()
		check("after a restart of all nodes")
	})
}

func TestBackupOfAFollowerIsAPlainFolder(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		s.Leader().Send("m")
		s.AwaitEqual()
		to := filepath.Join(s.TempDir(), "backup")
		_, err := s.Others(s.Leader())[0].Node().Backup(s.Context(), to)
		s.Must(err)
		for _, m := range s.Machines {
			m.Kill()
			m.Empty()
		}
		s.Must(os.Rename(to, s.Machines[2].Data))
		s.StartAll()
		s.WantContents("m")
		s.AwaitEqual()
	})
}

func TestCopyNeedsNoCommit(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		late, lost := s.Others(leader)[0], s.Others(leader)[1]
		late.Kill()
		leader.Send("m")
		outrun(leader)
		lost.Kill()
		leader.Try("uncommitted", time.Second)
		leader.Kill()
		leader.Start()
		late.Start()
		s.Leader().Send("n")
		s.WantContents("m", "uncommitted", "n")
	})
}

func TestNodeWithAHungDiskIsNotElected(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		hung := s.Others(leader)[0]
		hung.Hang()
		s.WantError(leader.Node().Transfer(s.Context(), hung.Name), "was elected")
		s.Leader().Send("m")
	})
}

func TestDamagedLeaderLetsAnotherNodeSendTheCopy(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		sendBacklog(leader) // its checkpoint lets the leader reopen its folder and vote
		want := s.Contents()
		emptied := s.Others(leader)[0]
		emptied.Kill()
		emptied.Empty()
		flip(leader, "order 7 ")
		emptied.Start()
		awaitSetAside(leader)
		s.AwaitEqual()
		s.WantContents(want...)
	})
}

func TestFollowerWithAFullDiskFallsBehindAndReturns(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		full := s.Others(leader)[0]
		full.Full.Store(true)
		leader.Send("m")
		s.Await("the follower to fall behind", func() bool {
			s.Must(leader.Connect(func(c *simtest.Client) error { return c.Publish("kept", strings.Repeat("x", 9<<10), time.Second) }))
			return strings.Contains(s.Logged(), "falls behind")
		})
		simtest.Pass(2 * time.Second)
		if st := leader.Status(); st.MayFail != 0 || st.MayStop {
			t.Errorf("with a full follower: %+v", st)
		}
		full.Full.Store(false)
		s.AwaitEqual()
	})
}

// outrun writes until the leader has deleted what an absent follower needs.
func outrun(m *simtest.Machine) {
	for range 15 {
		m.Sim.Must(m.Churn(1))
		simtest.Pass(time.Second)
	}
}

func awaitSetAside(m *simtest.Machine) {
	m.Sim.Helper()
	m.Sim.Await("the files to be set aside", func() bool { _, err := os.Stat(filepath.Join(m.Data, "damaged")); return err == nil })
}
