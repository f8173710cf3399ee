package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// sendBacklog fills several segments with messages that stay queued.
func (m *machine) sendBacklog() {
	for i := range 24 {
		m.send(fmt.Sprintf("order %d %s", i, strings.Repeat("x", 9<<10)))
	}
	m.sim.awaitEqual()
	pass(2 * time.Second) // a checkpoint
}

// linkOf returns the segment that has a text, and a hard link to it such as a backup makes.
func (m *machine) linkOf(text string) (path, link string) {
	m.sim.Helper()
	paths, _ := filepath.Glob(filepath.Join(m.data, "log", "0*.seg")) // the pattern is valid
	for _, path := range paths {
		if data, err := os.ReadFile(path); err == nil && bytes.Contains(data, []byte(text)) {
			link = filepath.Join(m.sim.TempDir(), "link")
			m.sim.must(os.Link(path, link))
			return path, link
		}
	}
	m.sim.Fatalf("%s has no %q", m.name, text)
	return "", ""
}

func TestTwoDamagedNodesRepairEachOtherWithoutAThird(t *testing.T) {
	running(t, func(s *sim) {
		s.leader().send("first half", "second half")
		s.leader().sendBacklog()
		want, a, b := s.contents(), s.machines[0], s.machines[1]
		ids := a.id() + b.id()
		for _, m := range s.machines {
			m.kill()
			s.must(os.RemoveAll(filepath.Join(m.data, "index")))
		}
		a.flip("first half")
		b.flip("second half")
		missing, _ := a.linkOf("order 9 ")
		s.must(os.Remove(missing))
		ruined, _ := b.linkOf("order 17 ")
		s.must(os.WriteFile(ruined, make([]byte, 16<<10), 0o640))
		a.start()
		pass(2 * time.Second)
		b.start()
		s.wantContents(want...)
		s.machines[2].start()
		s.awaitEqual()
		a.verify()
		b.verify()
		if a.id()+b.id() != ids {
			t.Error("a node has given up its id")
		}
	})
}

func TestNodeGetsItsOldestFileBackAndKeepsItsID(t *testing.T) {
	running(t, func(s *sim) {
		s.leader().sendBacklog()
		m := s.others(s.leader())[0]
		id := m.id()
		m.stop()
		paths, _ := filepath.Glob(filepath.Join(m.data, "log", "0*")) // the pattern is valid
		s.must(os.Remove(paths[0]))
		m.start()
		s.awaitEqual()
		m.verify()
		if m.id() != id {
			t.Error("the node has given up its id")
		}
	})
}

func TestRepairedNodeDoesNotVoteWithAShorterLog(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		m, behind := s.others(leader)[0], s.others(leader)[1]
		leader.sendBacklog()
		precious := "precious" + strings.Repeat("x", 60<<10) // begins a segment
		want := append(s.contents(), precious)
		behind.kill()
		leader.send(precious)
		leader.kill()
		newest, _ := m.linkOf("precious")
		s.must(os.Remove(newest))
		m.flip("order 3 ")
		pass(20 * time.Second)
		s.awaitLogged("a log file is damaged")
		pass(400 * time.Millisecond) // so that the repair comes before the election
		behind.start()
		pass(time.Minute)
		leader.start()
		s.wantContents(want...)
	})
}

func TestCopyReusesTheSoundFilesOfItsReceiver(t *testing.T) {
	for name, needCopy := range map[string]func(*machine){
		"beyond the history": func(m *machine) { m.sim.leader().outrun() },
		"set aside":          func(m *machine) { m.sim.must(os.WriteFile(filepath.Join(m.data, "member"), []byte("rubbish"), 0o640)) },
		"interrupted": func(m *machine) {
			log, moved := filepath.Join(m.data, "log"), filepath.Join(m.sim.TempDir(), "log")
			m.sim.must(os.Rename(log, moved))
			m.empty()
			m.sim.must(os.MkdirAll(log, 0o750))
			m.sim.must(os.Rename(moved, filepath.Join(log, "incoming")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			running(t, func(s *sim) {
				m := s.others(s.leader())[0]
				for range 3 { // its epochs run ahead of the leader's
					m.kill()
					m.start()
					s.leader().send("m")
					s.awaitEqual()
				}
				s.leader().sendBacklog()
				want := s.contents()
				m.kill()
				path, link := m.linkOf("order 15 ")
				m.flip("order 7 ")
				needCopy(m)
				m.start()
				if name == "beyond the history" { // the copy trusts the node's log, and the scrubber finds the damage
					s.awaitLogged("was repaired")
				}
				s.awaitEqual()
				m.verify()
				before, err := os.Stat(link)
				s.must(err)
				if after, err := os.Stat(path); err != nil || !os.SameFile(before, after) {
					t.Errorf("%s was not reused: %v", path, err)
				}
				s.must(s.leader().node.Load().Transfer(s.Context(), m.name))
				s.wantContents(want...)
			})
		})
	}
}

func TestNodeWithoutRoomForACopyGivesUpItsFilesAndItsID(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		leader.send("m")
		m := s.others(leader)[0]
		id := m.id()
		m.kill()
		leader.outrun()
		// The disk is full for as long as this file of the log exists.
		ballast := filepath.Join(m.data, "log", "00000000000000000001.seg.dropped-0")
		s.must(os.WriteFile(ballast, nil, 0o640))
		s.must(os.Truncate(ballast, 1<<30))
		m.full.Store(true)
		m.start()
		s.await("room", func() bool {
			_, inLog := os.Stat(ballast)
			_, aside := os.Stat(filepath.Join(m.data, "damaged"))
			return inLog != nil && aside != nil
		})
		m.full.Store(false)
		s.awaitEqual()
		if m.id() == id {
			t.Error("the node has its old id")
		}
	})
}

func TestNodesThatEachLackAnotherFileRepairEachOther(t *testing.T) {
	for name, c := range map[string]struct{ stopped, compacted bool }{
		"running": {}, "stopped": {stopped: true}, "before a compacted file": {stopped: true, compacted: true},
	} {
		t.Run(name, func(t *testing.T) {
			running(t, func(s *sim) {
				s.leader().sendBacklog()
				if c.compacted {
					s.leader().outrun()
				}
				want := s.contents()
				for _, m := range s.machines {
					if c.stopped {
						m.kill()
					}
					if old, _ := filepath.Glob(filepath.Join(m.data, "log", "*.old")); c.compacted && len(old) == 0 { // the pattern is valid
						t.Fatalf("%s has compacted nothing", m.name)
					}
				}
				for i, m := range s.machines {
					path, _ := m.linkOf(fmt.Sprintf("order %d ", 4+6*i))
					s.must(os.Remove(path))
				}
				if c.stopped {
					s.startAll()
				}
				s.await("three repairs", func() bool { return strings.Count(s.logged(), "was repaired") == 3 })
				s.awaitEqual()
				s.wantContents(want...)
				for _, m := range s.machines {
					m.verify()
				}
			})
		})
	}
}
