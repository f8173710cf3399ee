package cluster_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// crashAfter has two nodes confirm messages while the third is down, and then ends both with unsealed segments and no index.
func (s *sim) crashAfter(bodies ...string) (leader, follower, behind *machine) {
	s.awaitEqual()
	leader = s.leader()
	follower, behind = s.others(leader)[0], s.others(leader)[1]
	behind.kill()
	for _, body := range bodies {
		leader.send(body)
	}
	synctest.Wait()
	for _, m := range []*machine{follower, leader} {
		crashed := filepath.Join(s.TempDir(), "data") // kill would seal the segment
		s.must(os.CopyFS(crashed, os.DirFS(m.data)))
		s.must(os.RemoveAll(filepath.Join(crashed, "index")))
		m.kill()
		m.data = crashed
	}
	return leader, follower, behind
}

// truncateAt removes the end of a segment, from a text on.
func (m *machine) truncateAt(text string) {
	path, _ := m.linkOf(text)
	data, err := os.ReadFile(path)
	m.sim.must(err)
	m.sim.must(os.Truncate(path, int64(bytes.Index(data, []byte(text)))))
}

const lostRecords = "has lost records that it had synced"

func TestElectionWaitsForTheSoundCopyOfALastBatch(t *testing.T) {
	for name, damage := range map[string]func(*machine, string){
		"a flipped byte": (*machine).flip,
		"truncated":      (*machine).truncateAt,
		"zeroed": func(m *machine, text string) {
			path, _ := m.linkOf(text)
			m.truncateAt(text)
			m.sim.must(os.Truncate(path, 128<<10))
		},
		"its file removed": func(m *machine, text string) {
			path, _ := m.linkOf(text)
			m.sim.must(os.Remove(path))
		},
	} {
		t.Run(name, func(t *testing.T) {
			running(t, func(s *sim) {
				precious := "precious" + strings.Repeat("x", 64<<10) // begins a segment
				sound, damaged, behind := s.crashAfter(precious)
				damage(damaged, "precious")
				damaged.start()
				behind.start()
				pass(70 * time.Second)
				damaged.stop()
				damaged.start()
				pass(10 * time.Second)
				if st := damaged.status(); st.Ready || !strings.Contains(st.Waiting, lostRecords) {
					s.Errorf("status: %+v", st)
				}
				sound.start()
				s.awaitEqual()
				s.must(s.leader().node.Load().Transfer(s.Context(), damaged.name))
				s.wantContents(precious)
			})
		})
	}
}

func TestNodeThatLostRecordsVotesForOneThatHasThem(t *testing.T) {
	running(t, func(s *sim) {
		damaged, sound, _ := s.crashAfter("precious")
		damaged.truncateAt("precious")
		damaged.start()
		sound.start()
		s.wantContents("precious")
	})
}

func TestBestLogLeadsIfNoNodeHasAllLostRecords(t *testing.T) {
	running(t, func(s *sim) {
		better, worse, _ := s.crashAfter("precious", "lost twice")
		better.truncateAt("lost twice")
		worse.truncateAt("precious")
		s.startAll()
		s.wantContents("precious")
		s.awaitLogged("confirmed messages may be missing")
	})
}

func TestUnfinishedWriteDelaysNoElection(t *testing.T) {
	running(t, func(s *sim) {
		s.awaitEqual()
		synctest.Wait()
		before, err := os.ReadFile(filepath.Join(s.others(s.leader())[0].data, "synced"))
		s.must(err)
		_, torn, behind := s.crashAfter("unfinished")
		torn.flip("unfinished")
		s.must(os.WriteFile(filepath.Join(torn.data, "synced"), before, 0o640)) // as if the sync had never returned
		torn.start()
		behind.start()
		start := time.Now()
		s.leader()
		if time.Since(start) >= 5*time.Second || strings.Contains(s.logged(), lostRecords) {
			s.Errorf("the write was taken for a loss, and the election took %v", time.Since(start))
		}
	})
}

func TestCutBatchesAreKeptAside(t *testing.T) {
	running(t, func(s *sim) {
		sound, damaged, behind := s.crashAfter("precious")
		damaged.flip("precious")
		s.must(os.WriteFile(filepath.Join(damaged.data, "synced"), []byte("rubbish"), 0o640))
		damaged.start()
		behind.start()
		s.leader().send("later")
		sound.start()
		s.awaitLogged("kept_in")
		paths, _ := filepath.Glob(filepath.Join(sound.data, "cut", "*")) // the pattern is valid
		if data, err := os.ReadFile(paths[0]); err != nil || !strings.Contains(string(data), "precious") {
			s.Errorf("%s has %q, %v", paths[0], data, err)
		}
	})
}

func TestCrashAfterACutIsNoLoss(t *testing.T) {
	running(t, func(s *sim) {
		m, follower, behind := s.crashAfter("uncommitted")
		follower.truncateAt("uncommitted")
		s.must(os.Remove(filepath.Join(follower.data, "synced")))
		follower.start()
		behind.start()
		s.leader()
		m.full.Store(true) // so that no batch follows the cut
		m.start()
		s.awaitLogged("uncommitted records are removed")
		m.kill()
		m.full.Store(false)
		m.start()
		s.awaitEqual()
		if strings.Contains(s.logged(), lostRecords) {
			s.Error("the cut was taken for a loss")
		}
	})
}
