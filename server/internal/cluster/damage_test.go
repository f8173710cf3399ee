package cluster_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"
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

// A compressed file has no batches, so the others cannot send the damaged parts.
func TestNodeGetsACopyIfTheOthersHaveCompressedItsDamagedSegment(t *testing.T) {
	for name, withIndex := range map[string]bool{"found by the background check": true, "found at the start": false} {
		t.Run(name, func(t *testing.T) {
			running(t, func(s *sim) {
				s.leader().sendBacklog()
				noise := make([]byte, 60<<10) // it cannot be compressed, so the segments before it do not wait for more
				rand.Read(noise)
				s.leader().send(string(noise))
				s.leader().sendBacklog()
				want, m := s.contents(), s.others(s.leader())[0]
				id := m.id()
				for _, each := range s.machines {
					each.kill()
				}
				path, _ := m.linkOf("order 9 ")
				pass(2 * time.Hour)
				for _, other := range s.others(m) {
					other.start()
				}
				pass(time.Minute)
				for _, other := range s.others(m) {
					s.await("compression", func() bool {
						_, err := os.Stat(filepath.Join(other.data, "log", filepath.Base(path)))
						return err != nil
					})
				}
				data, err := os.ReadFile(path)
				s.must(err)
				clear(data[8<<10 : 18<<10]) // more than a batch
				s.must(os.WriteFile(path, data, 0o640))
				if !withIndex {
					s.must(os.RemoveAll(filepath.Join(m.data, "index")))
				}
				m.start()
				m.awaitSetAside()
				s.awaitHealthy()
				s.awaitEqual()
				m.verify()
				if m.id() == id {
					t.Error("the node has its old id")
				}
				s.must(s.leader().node.Load().Transfer(s.Context(), m.name))
				s.wantContents(want...)
			})
		})
	}
}
