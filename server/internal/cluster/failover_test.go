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
	"github.com/millrace-mq/millrace/wal"
)

func TestConfirmedMessagesSurviveTheLeader(t *testing.T) {
	running(t, func(s *sim) {
		var sent []string
		for _, body := range []string{"1", "2", "3", "4"} {
			leader := s.leader()
			leader.send(body)
			sent = append(sent, body)
			leader.kill()
			s.wantContents(sent...)
			leader.start()
			s.awaitEqual()
		}
	})
}

func TestConfirmWaitsForTheSyncOfAMajority(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		followers := s.others(leader)
		for _, hung := range [][]*machine{followers, {leader, followers[0]}} {
			for _, m := range hung {
				m.hang()
			}
			if leader.try("early", time.Second) {
				t.Errorf("confirmed while the syncs of %s and %s hang", hung[0].name, hung[1].name)
			}
			hung[1].resume()
			leader.send("with " + hung[0].name + " hung")
			hung[0].resume()
			s.awaitHealthy()
		}
	})
}

func TestLeaderWithoutAMajorityStopsAndLosesItsUncommittedRecords(t *testing.T) {
	running(t, func(s *sim) {
		old := s.leader()
		old.send("before")
		broker := old.serving.Load()
		s.isolate(old)
		var confirmed bool
		s.conns.Go(func() { confirmed = old.try("cut", time.Minute) })
		s.await("another leader", func() bool {
			leased := slices.ContainsFunc(s.others(old), func(m *machine) bool { return m.serving.Load() != nil })
			if leased && broker.Leads() {
				t.Error("two nodes have a lease")
			}
			return leased
		})
		s.leader().send("after")
		s.await("the old leader's resignation", func() bool { return old.status().MayFail == -1 })
		s.heal()
		s.awaitEqual()
		s.must(s.leader().node.Load().Transfer(s.Context(), old.name))
		s.wantContents("before", "after")
		if !strings.Contains(s.logged(), "uncommitted records are removed") {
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
	running(t, func(s *sim) {
		leader, start := s.leader(), time.Now()
		leader.send("m")
		leader.stop()
		s.leader()
		if time.Since(start) >= cluster.DefaultElectionTimeout {
			t.Errorf("the handover took %v", time.Since(start))
		}
		s.wantContents("m")
	})
}

func TestTransferRefusesANodeThatCannotLead(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		down := s.others(leader)[0]
		down.kill()
		pass(time.Second)
		for _, name := range []string{down.name, "nobody"} {
			if err := leader.node.Load().Transfer(s.Context(), name); !errors.Is(err, cluster.ErrRefused) {
				t.Errorf("transfer to %s: %v", name, err)
			}
		}
		if st := leader.status(); st.MayFail != 0 || st.MayStop || !st.Ready {
			t.Errorf("with one node down: %+v", st)
		}
		s.must(leader.node.Load().Transfer(s.Context(), ""))
		s.leader().send("two nodes are enough")
	})
}

func TestNodeThatCannotBeReachedIsNoReserve(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		deaf, other := s.others(leader)[0], s.others(leader)[1]
		for _, from := range []*machine{leader, other} {
			s.block(from, deaf)
			s.await("no reserve", func() bool { return other.status().MayFail == 0 && !other.status().MayStop })
			names := func(m api.MemberStatus) bool {
				return m.Name == deaf.name && strings.HasPrefix(m.Unreachable, from.name+" cannot connect")
			}
			if st := leader.status(); !slices.ContainsFunc(st.Members, names) {
				t.Errorf("%+v", st)
			}
			s.heal()
			s.awaitHealthy()
		}
	})
}

func TestAllNodesRestart(t *testing.T) {
	running(t, func(s *sim) {
		s.leader().send("m")
		for _, m := range s.machines {
			m.kill()
		}
		s.must(os.RemoveAll(filepath.Join(s.machines[1].data, "index")))
		s.startAll()
		s.wantContents("m")
		s.awaitEqual()
	})
}

func TestFollowerBeyondTheHistoryGetsACopy(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		late := s.others(leader)[0]
		id := late.id()
		late.kill()
		leader.send("m")
		leader.outrun()
		before := strings.Count(s.logged(), "is installed")
		late.start()
		s.awaitEqual()
		if strings.Count(s.logged(), "is installed") != before+1 || late.id() != id {
			t.Errorf("no copy was installed, or the id has changed from %s to %s", id, late.id())
		}
		s.must(leader.node.Load().Transfer(s.Context(), late.name))
		s.wantContents("m")
	})
}

func TestEmptiedNodeIsANewMember(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		emptied, behind := s.others(leader)[0], s.others(leader)[1]
		id := emptied.id()
		behind.kill()
		leader.send("on two disks")
		leader.kill()
		emptied.kill()
		emptied.empty()
		// Under its old id it would elect the node that lacks the message.
		emptied.start()
		behind.start()
		pass(10 * time.Second)
		if st := behind.status(); st.Leader != "" || st.Ready || emptied.status().Role != api.RoleJoining {
			t.Fatalf("without the only node that has the message: %+v", st)
		}
		leader.start()
		s.awaitEqual()
		if emptied.id() == id {
			t.Error("the node has its old id")
		}
		s.wantContents("on two disks")
	})
}

func TestRolledBackDiskIsReplaced(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		m, old := s.others(leader)[0], filepath.Join(s.TempDir(), "old")
		id := m.id()
		m.kill()
		s.must(os.CopyFS(old, os.DirFS(m.data)))
		m.start()
		leader.send("m")
		s.awaitEqual()
		m.kill()
		m.empty()
		s.must(os.Rename(old, m.data))
		m.start()
		s.await("a new id", func() bool { return m.id() != id && m.id() != "" })
		s.awaitEqual()
	})
}

// flip damages the first occurrence of text in the machine's segments. Compaction may replace a closed segment that is mostly
// empty, so text must be in the newest segment or among the messages of a backlog.
func (m *machine) flip(text string) {
	m.sim.Helper()
	paths, _ := filepath.Glob(filepath.Join(m.data, "log", "0*.seg")) // the pattern is valid
	for _, path := range paths {
		data, err := os.ReadFile(path)
		m.sim.must(err)
		if at := strings.Index(string(data), text); at >= 0 {
			file, err := os.OpenFile(path, os.O_WRONLY, 0)
			m.sim.must(err)
			_, err = file.WriteAt([]byte{^data[at]}, int64(at))
			m.sim.must(errors.Join(err, file.Close()))
			return
		}
	}
	m.sim.Fatalf("%s has no %q", m.name, text)
}

func TestDamagedNodeIsRepairedFromTheOthers(t *testing.T) {
	for name, damage := range map[string]func(s *sim) *machine{
		"a record of a follower": func(s *sim) *machine {
			m := s.others(s.leader())[0]
			m.kill()
			m.flip("precious")
			s.must(os.RemoveAll(filepath.Join(m.data, "index")))
			m.start()
			return m
		},
		"a record that the leader has to send": func(s *sim) *machine {
			leader := s.leader()
			late := s.others(leader)[0]
			late.kill()
			s.must(leader.connect(func(c *client) error { return c.publish("churn", "missed", time.Second) }))
			leader.flip("missed")
			late.start()
			return leader
		},
		"the member file": func(s *sim) *machine {
			m := s.leader()
			m.kill()
			s.must(os.WriteFile(filepath.Join(m.data, "member"), []byte("rubbish"), 0o640))
			m.start()
			return m
		},
	} {
		t.Run(name, func(t *testing.T) {
			running(t, func(s *sim) {
				s.leader().send("precious", "later")
				s.awaitEqual()
				m := damage(s)
				m.awaitSetAside()
				s.awaitEqual()
				m.verify()
				s.must(s.leader().node.Load().Transfer(s.Context(), m.name))
				s.wantContents("precious", "later")
			})
		})
	}
}

func TestLeaderWithABadDiskGivesWay(t *testing.T) {
	for name, fault := range map[string]func(*machine){
		"hung":    (*machine).hang,
		"full":    func(m *machine) { m.full.Store(true) },
		"failing": func(m *machine) { m.failing.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			running(t, func(s *sim) {
				old := s.leader()
				old.send("before")
				fault(old)
				s.conns.Go(func() { _ = old.churn(1) }) // it may or may not be confirmed
				s.await("another leader", func() bool { return s.leader() != old })
				s.leader().send("after")
				s.wantContents("before", "after")
				if name == "failing" && !errors.Is(old.failure(), wal.ErrStopped) {
					t.Error("the node has not ended with its log")
				}
			})
		})
	}
}

func TestTimeContinuesAcrossLeaders(t *testing.T) {
	simulate(t, func(s *sim) {
		ahead := s.machines[1]
		ahead.clockError.Store(int64(24 * time.Hour))
		check := func(when string) {
			s.must(s.leader().node.Load().Transfer(s.Context(), ahead.name))
			if off := time.Since(time.UnixMilli(s.leader().serving.Load().Now())).Abs(); off > time.Second {
				t.Errorf("%s the broker's time is off by %v", when, off)
			}
		}
		s.startAll()
		check("after a transfer")
		for _, m := range s.machines {
			m.kill()
		}
		pass(time.Hour)
		s.startAll()
		check("after a restart of all nodes")
	})
}

func TestBackupOfAFollowerIsAPlainFolder(t *testing.T) {
	running(t, func(s *sim) {
		s.leader().send("m")
		s.awaitEqual()
		to := filepath.Join(s.TempDir(), "backup")
		_, err := s.others(s.leader())[0].node.Load().Backup(s.Context(), to)
		s.must(err)
		for _, m := range s.machines {
			m.kill()
			m.empty()
		}
		s.must(os.Rename(to, s.machines[2].data))
		s.startAll()
		s.wantContents("m")
		s.awaitEqual()
	})
}

func TestCopyNeedsNoCommit(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		late, lost := s.others(leader)[0], s.others(leader)[1]
		late.kill()
		leader.send("m")
		leader.outrun()
		lost.kill()
		leader.try("uncommitted", time.Second)
		leader.kill()
		leader.start()
		late.start()
		s.leader().send("n")
		s.wantContents("m", "uncommitted", "n")
	})
}

func TestNodeWithAHungDiskIsNotElected(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		hung := s.others(leader)[0]
		hung.hang()
		s.wantError(leader.node.Load().Transfer(s.Context(), hung.name), "was elected")
		s.leader().send("m")
	})
}

func TestDamagedLeaderLetsAnotherNodeSendTheCopy(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		leader.sendBacklog() // its checkpoint lets the leader reopen its folder and vote
		want := s.contents()
		emptied := s.others(leader)[0]
		emptied.kill()
		emptied.empty()
		leader.flip("order 7 ")
		emptied.start()
		leader.awaitSetAside()
		s.awaitEqual()
		s.wantContents(want...)
	})
}

func TestFollowerWithAFullDiskFallsBehindAndReturns(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		full := s.others(leader)[0]
		full.full.Store(true)
		leader.send("m")
		s.await("the follower to fall behind", func() bool {
			s.must(leader.connect(func(c *client) error { return c.publish("kept", strings.Repeat("x", 9<<10), time.Second) }))
			return strings.Contains(s.logged(), "falls behind")
		})
		pass(2 * time.Second)
		if st := leader.status(); st.MayFail != 0 || st.MayStop {
			t.Errorf("with a full follower: %+v", st)
		}
		full.full.Store(false)
		s.awaitEqual()
	})
}

// outrun writes until the leader has deleted what an absent follower needs.
func (m *machine) outrun() {
	for range 15 {
		m.sim.must(m.churn(1))
		pass(time.Second)
	}
}

func (m *machine) awaitSetAside() {
	m.sim.Helper()
	m.sim.await("the files to be set aside", func() bool { _, err := os.Stat(filepath.Join(m.data, "damaged")); return err == nil })
}
