package cluster_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

// crashAfter has two nodes confirm messages while the third is down, and then ends both with unsealed segments and no index.
func crashAfter(s *simtest.Sim, bodies ...string) (leader, follower, behind *simtest.Machine) {
	s.AwaitEqual()
	leader = s.Leader()
	follower, behind = s.Others(leader)[0], s.Others(leader)[1]
	behind.Kill()
	for _, body := range bodies {
		leader.Send(body)
	}
	synctest.Wait()
	for _, m := range []*simtest.Machine{follower, leader} {
		crashed := filepath.Join(s.TempDir(), "data") // kill would seal the segment
		s.Must(os.CopyFS(crashed, os.DirFS(m.Data)))
		s.Must(os.RemoveAll(filepath.Join(crashed, "index")))
		m.Kill()
		m.Data = crashed
	}
	return leader, follower, behind
}

// truncateAt removes the end of a segment, from a text on.
func truncateAt(m *simtest.Machine, text string) {
	path, _ := linkOf(m, text)
	data, err := os.ReadFile(path)
	m.Sim.Must(err)
	m.Sim.Must(os.Truncate(path, int64(bytes.Index(data, []byte(text)))))
}

const lostRecords = "has lost records that it had synced"

func TestElectionWaitsForTheSoundCopyOfALastBatch(t *testing.T) {
	for name, damage := range map[string]func(*simtest.Machine, string){
		"a flipped byte": flip,
		"truncated":      truncateAt,
		"zeroed": func(m *simtest.Machine, text string) {
			path, _ := linkOf(m, text)
			truncateAt(m, text)
			m.Sim.Must(os.Truncate(path, 128<<10))
		},
		"its file removed": func(m *simtest.Machine, text string) {
			path, _ := linkOf(m, text)
			m.Sim.Must(os.Remove(path))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Running(t, func(s *simtest.Sim) {
				precious := "precious" + strings.Repeat("x", 64<<10) // begins a segment
				sound, damaged, behind := crashAfter(s, precious)
				damage(damaged, "precious")
				damaged.Start()
				behind.Start()
				simtest.Pass(70 * time.Second)
				damaged.Stop()
				damaged.Start()
				simtest.Pass(10 * time.Second)
				if st := damaged.Status(); st.Ready || !strings.Contains(st.Waiting, lostRecords) {
					s.Errorf("status: %+v", st)
				}
				sound.Start()
				s.AwaitEqual()
				s.Must(s.Leader().Node().Transfer(s.Context(), damaged.Name))
				s.WantContents(precious)
			})
		})
	}
}

func TestNodeThatLostRecordsVotesForOneThatHasThem(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		damaged, sound, _ := crashAfter(s, "precious")
		truncateAt(damaged, "precious")
		damaged.Start()
		sound.Start()
		s.WantContents("precious")
	})
}

func TestBestLogLeadsIfNoNodeHasAllLostRecords(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		better, worse, _ := crashAfter(s, "precious", "lost twice")
		truncateAt(better, "lost twice")
		truncateAt(worse, "precious")
		s.StartAll()
		s.WantContents("precious")
		s.AwaitLogged("confirmed messages may be missing")
	})
}

func TestUnfinishedWriteDelaysNoElection(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		s.AwaitEqual()
		synctest.Wait()
		before, err := os.ReadFile(filepath.Join(s.Others(s.Leader())[0].Data, "synced"))
		s.Must(err)
		_, torn, behind := crashAfter(s, "unfinished")
		flip(torn, "unfinished")
		s.Must(os.WriteFile(filepath.Join(torn.Data, "synced"), before, 0o640)) // as if the sync had never returned
		torn.Start()
		behind.Start()
		start := time.Now()
		s.Leader()
		if time.Since(start) >= 5*time.Second || strings.Contains(s.Logged(), lostRecords) {
			s.Errorf("the write was taken for a loss, and the election took %v", time.Since(start))
		}
	})
}

func TestCutBatchesAreKeptAside(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		sound, damaged, behind := crashAfter(s, "precious")
		flip(damaged, "precious")
		s.Must(os.WriteFile(filepath.Join(damaged.Data, "synced"), []byte("rubbish"), 0o640))
		damaged.Start()
		behind.Start()
		s.Leader().Send("later")
		sound.Start()
		s.AwaitLogged("kept_in")
		paths, _ := filepath.Glob(filepath.Join(sound.Data, "cut", "*")) // the pattern is valid
		if data, err := os.ReadFile(paths[0]); err != nil || !strings.Contains(string(data), "precious") {
			s.Errorf("%s has %q, %v", paths[0], data, err)
		}
	})
}

func TestCrashAfterACutIsNoLoss(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		m, follower, behind := crashAfter(s, "uncommitted")
		truncateAt(follower, "uncommitted")
		s.Must(os.Remove(filepath.Join(follower.Data, "synced")))
		follower.Start()
		behind.Start()
		s.Leader()
		m.Full.Store(true) // so that no batch follows the cut
		m.Start()
		s.AwaitLogged("uncommitted records are removed")
		m.Kill()
		m.Full.Store(false)
		m.Start()
		s.AwaitEqual()
		if strings.Contains(s.Logged(), lostRecords) {
			s.Error("the cut was taken for a loss")
		}
	})
}
