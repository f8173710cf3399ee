package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// awaitLogged waits until some node has logged a text.
func (s *sim) awaitLogged(text string) {
	s.Helper()
	s.await(text, func() bool { return strings.Contains(s.logged(), text) })
}

func TestFollowerFindsDamageThatNobodyReads(t *testing.T) {
	removeOldest := func(m *machine) {
		paths, _ := filepath.Glob(filepath.Join(m.data, "log", "0*")) // the pattern is valid
		m.sim.must(os.Remove(paths[0]))
	}
	for name, damage := range map[string]func(*machine){
		"a flipped byte":               func(m *machine) { m.flip("precious") },
		"a file removed while running": removeOldest,
		"a file removed while stopped": func(m *machine) { m.stop(); removeOldest(m); m.start() },
		"a file and the index removed": func(m *machine) {
			m.stop()
			removeOldest(m)
			m.sim.must(os.RemoveAll(filepath.Join(m.data, "index")))
			m.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			running(t, func(s *sim) {
				want := []string{"precious"}
				for range 24 {
					want = append(want, strings.Repeat("x", 6<<10))
				}
				s.leader().send(want...)
				s.awaitEqual()
				m := s.others(s.leader())[0]
				damage(m)
				s.awaitLogged("this node's data is damaged")
				s.awaitHealthy()
				s.awaitEqual()
				s.must(s.leader().node.Load().Transfer(s.Context(), m.name))
				s.wantContents(want...)
			})
		})
	}
}

// damageLastBatch confirms a message on two nodes, and damages it on one. It returns the other, which alone is down.
func (s *sim) damageLastBatch() (sound *machine) {
	sound = s.leader()
	damaged, behind := s.others(sound)[0], s.others(sound)[1]
	s.awaitEqual()
	behind.kill()
	sound.send("precious")
	synctest.Wait()
	crashed := filepath.Join(s.TempDir(), "log") // kill would seal the segment
	s.must(os.CopyFS(crashed, os.DirFS(filepath.Join(damaged.data, "log"))))
	sound.kill()
	damaged.kill()
	s.must(os.RemoveAll(filepath.Join(damaged.data, "index")))
	s.must(os.RemoveAll(filepath.Join(damaged.data, "log")))
	s.must(os.CopyFS(filepath.Join(damaged.data, "log"), os.DirFS(crashed)))
	damaged.flip("precious")
	damaged.start()
	behind.start()
	return sound
}

func TestElectionWaitsForTheSoundCopyOfALastBatch(t *testing.T) {
	running(t, func(s *sim) {
		sound := s.damageLastBatch()
		pass(20 * time.Second)
		sound.start()
		s.wantContents("precious")
	})
}

func TestCutBatchesAreKeptAside(t *testing.T) {
	running(t, func(s *sim) {
		sound := s.damageLastBatch()
		pass(time.Minute)
		s.leader().send("later")
		sound.start()
		s.awaitLogged("kept_in")
		paths, _ := filepath.Glob(filepath.Join(sound.data, "cut", "*")) // the pattern is valid
		if data, err := os.ReadFile(paths[0]); err != nil || !strings.Contains(string(data), "precious") {
			s.Errorf("%s has %q, %v", paths[0], data, err)
		}
	})
}
