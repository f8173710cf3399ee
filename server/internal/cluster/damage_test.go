package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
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
