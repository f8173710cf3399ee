package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

// sendBacklog fills several segments with messages that stay queued.
func sendBacklog(m *simtest.Machine) {
	for i := range 24 {
		m.Send(fmt.Sprintf("order %d %s", i, strings.Repeat("x", 9<<10)))
	}
	m.Sim.AwaitEqual()
	simtest.Pass(2 * time.Second) // a checkpoint
}

// linkOf returns the segment that has a text, and a hard link to it such as a backup makes.
func linkOf(m *simtest.Machine, text string) (path, link string) {
	m.Sim.Helper()
	m.SkipsReplays.Store(true)                                        // the callers damage the file
	paths, _ := filepath.Glob(filepath.Join(m.Data, "log", "0*.seg")) // the pattern is valid
	for _, path := range paths {
		if data, err := os.ReadFile(path); err == nil && bytes.Contains(data, []byte(text)) {
			link = filepath.Join(m.Sim.TempDir(), "link")
			m.Sim.Must(os.Link(path, link))
			return path, link
		}
	}
	m.Sim.Fatalf("%s has no %q", m.Name, text)
	return "", ""
}

func TestTwoDamagedNodesRepairEachOtherWithoutAThird(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		s.Leader().Send("first half", "second half")
		sendBacklog(s.Leader())
		want, a, b := s.Contents(), s.Machines[0], s.Machines[1]
		ids := a.ID() + b.ID()
		for _, m := range s.Machines {
			m.Kill()
			s.Must(os.RemoveAll(filepath.Join(m.Data, "index")))
		}
		flip(a, "first half")
		flip(b, "second half")
		missing, _ := linkOf(a, "order 9 ")
		s.Must(os.Remove(missing))
		ruined, _ := linkOf(b, "order 17 ")
		s.Must(os.WriteFile(ruined, make([]byte, 16<<10), 0o640))
		a.Start()
		simtest.Pass(2 * time.Second)
		b.Start()
		s.WantContents(want...)
		s.Machines[2].Start()
		s.AwaitEqual()
		a.Verify()
		b.Verify()
		if a.ID()+b.ID() != ids {
			t.Error("a node has given up its id")
		}
	})
}

func TestNodeGetsItsOldestFileBackAndKeepsItsID(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		sendBacklog(s.Leader())
		m := s.Others(s.Leader())[0]
		id := m.ID()
		m.Stop()
		paths, _ := filepath.Glob(filepath.Join(m.Data, "log", "0*")) // the pattern is valid
		s.Must(os.Remove(paths[0]))
		m.Start()
		s.AwaitEqual()
		m.Verify()
		if m.ID() != id {
			t.Error("the node has given up its id")
		}
	})
}

func TestRepairedNodeDoesNotVoteWithAShorterLog(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		m, behind := s.Others(leader)[0], s.Others(leader)[1]
		sendBacklog(leader)
		precious := "precious" + strings.Repeat("x", 60<<10) // begins a segment
		want := append(s.Contents(), precious)
		behind.Kill()
		leader.Send(precious)
		leader.Kill()
		newest, _ := linkOf(m, "precious")
		s.Must(os.Remove(newest))
		flip(m, "order 3 ")
		simtest.Pass(20 * time.Second)
		s.AwaitLogged("a log file is damaged")
		simtest.Pass(400 * time.Millisecond) // so that the repair comes before the election
		behind.Start()
		simtest.Pass(time.Minute)
		leader.Start()
		s.WantContents(want...)
	})
}

func TestCopyReusesTheSoundFilesOfItsReceiver(t *testing.T) {
	for name, needCopy := range map[string]func(*simtest.Machine){
		"beyond the history": func(m *simtest.Machine) { outrun(m.Sim.Leader()) },
		"set aside": func(m *simtest.Machine) {
			m.Sim.Must(os.WriteFile(filepath.Join(m.Data, "member"), []byte("rubbish"), 0o640))
		},
		"interrupted": func(m *simtest.Machine) {
			log, moved := filepath.Join(m.Data, "log"), filepath.Join(m.Sim.TempDir(), "log")
			m.Sim.Must(os.Rename(log, moved))
			m.Empty()
			m.Sim.Must(os.MkdirAll(log, 0o750))
			m.Sim.Must(os.Rename(moved, filepath.Join(log, "incoming")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Running(t, func(s *simtest.Sim) {
				m := s.Others(s.Leader())[0]
				for range 3 { // its epochs run ahead of the leader's
					m.Kill()
					m.Start()
					s.Leader().Send("m")
					s.AwaitEqual()
				}
				sendBacklog(s.Leader())
				want := s.Contents()
				m.Kill()
				path, link := linkOf(m, "order 15 ")
				flip(m, "order 7 ")
				needCopy(m)
				m.Start()
				if name == "beyond the history" { // the copy trusts the node's log, and the scrubber finds the damage
					s.AwaitLogged("was repaired")
				}
				s.AwaitEqual()
				m.Verify()
				before, err := os.Stat(link)
				s.Must(err)
				if after, err := os.Stat(path); err != nil || !os.SameFile(before, after) {
					t.Errorf("%s was not reused: %v", path, err)
				}
				s.Must(s.Leader().Node().Transfer(s.Context(), m.Name))
				s.WantContents(want...)
			})
		})
	}
}

func TestNodeWithoutRoomForACopyGivesUpItsFilesAndItsID(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		leader.Send("m")
		m := s.Others(leader)[0]
		id := m.ID()
		m.Kill()
		outrun(leader)
		// The disk is full for as long as this file of the log exists.
		ballast := filepath.Join(m.Data, "log", "00000000000000000001.seg.dropped-0")
		s.Must(os.WriteFile(ballast, nil, 0o640))
		s.Must(os.Truncate(ballast, 1<<30))
		m.Full.Store(true)
		m.Start()
		s.Await("room", func() bool {
			_, inLog := os.Stat(ballast)
			_, aside := os.Stat(filepath.Join(m.Data, "damaged"))
			return inLog != nil && aside != nil
		})
		m.Full.Store(false)
		s.AwaitEqual()
		if m.ID() == id {
			t.Error("the node has its old id")
		}
	})
}

func TestNodesThatEachLackAnotherFileRepairEachOther(t *testing.T) {
	for name, c := range map[string]struct{ stopped, compacted bool }{
		"running": {}, "stopped": {stopped: true}, "before a compacted file": {stopped: true, compacted: true},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Running(t, func(s *simtest.Sim) {
				sendBacklog(s.Leader())
				if c.compacted {
					outrun(s.Leader())
				}
				want := s.Contents()
				for _, m := range s.Machines {
					if c.stopped {
						m.Kill()
					}
					if old, _ := filepath.Glob(filepath.Join(m.Data, "log", "*.old")); c.compacted && len(old) == 0 { // the pattern is valid
						t.Fatalf("%s has compacted nothing", m.Name)
					}
				}
				for i, m := range s.Machines {
					path, _ := linkOf(m, fmt.Sprintf("order %d ", 4+6*i))
					s.Must(os.Remove(path))
				}
				if c.stopped {
					s.StartAll()
				}
				s.Await("three repairs", func() bool { return strings.Count(s.Logged(), "was repaired") == 3 })
				s.AwaitEqual()
				s.WantContents(want...)
				for _, m := range s.Machines {
					m.Verify()
				}
			})
		})
	}
}
