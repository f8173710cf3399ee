package cluster_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestFollowerFindsDamageThatNobodyReads(t *testing.T) {
	removeOldest := func(m *simtest.Machine) {
		paths, _ := filepath.Glob(filepath.Join(m.Data, "log", "0*")) // the pattern is valid
		m.Sim.Must(os.Remove(paths[0]))
	}
	for name, damage := range map[string]func(*simtest.Machine){
		"a flipped byte":               func(m *simtest.Machine) { flip(m, "precious") },
		"a file removed while running": removeOldest,
		"a file removed while stopped": func(m *simtest.Machine) { m.Stop(); removeOldest(m); m.Start() },
		"a file and the index removed": func(m *simtest.Machine) {
			m.Stop()
			removeOldest(m)
			m.Sim.Must(os.RemoveAll(filepath.Join(m.Data, "index")))
			m.Start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Running(t, func(s *simtest.Sim) {
				want := []string{"precious"}
				for range 24 {
					want = append(want, strings.Repeat("x", 6<<10))
				}
				s.Leader().Send(want...)
				s.AwaitEqual()
				m := s.Others(s.Leader())[0]
				damage(m)
				s.AwaitLogged("this node's data is damaged")
				s.AwaitHealthy()
				s.AwaitEqual()
				s.Must(s.Leader().Node().Transfer(s.Context(), m.Name))
				s.WantContents(want...)
			})
		})
	}
}

// A compressed file has no batches, so the others cannot send the damaged parts.
func TestNodeGetsACopyIfTheOthersHaveCompressedItsDamagedSegment(t *testing.T) {
	for name, withIndex := range map[string]bool{"found by the background check": true, "found at the start": false} {
		t.Run(name, func(t *testing.T) {
			simtest.Running(t, func(s *simtest.Sim) {
				sendBacklog(s.Leader())
				noise := make([]byte, 60<<10) // it cannot be compressed, so the segments before it do not wait for more
				rand.Read(noise)
				s.Leader().Send(string(noise))
				sendBacklog(s.Leader())
				want, m := s.Contents(), s.Others(s.Leader())[0]
				id := m.ID()
				for _, each := range s.Machines {
					each.Kill()
				}
				path, _ := linkOf(m, "order 9 ")
				simtest.Pass(2 * time.Hour)
				for _, other := range s.Others(m) {
					other.Start()
				}
				simtest.Pass(time.Minute)
				for _, other := range s.Others(m) {
					s.Await("compression", func() bool {
						_, err := os.Stat(filepath.Join(other.Data, "log", filepath.Base(path)))
						return err != nil
					})
				}
				data, err := os.ReadFile(path)
				s.Must(err)
				clear(data[8<<10 : 18<<10]) // more than a batch
				s.Must(os.WriteFile(path, data, 0o640))
				if !withIndex {
					s.Must(os.RemoveAll(filepath.Join(m.Data, "index")))
				}
				m.Start()
				awaitSetAside(m)
				s.AwaitHealthy()
				s.AwaitEqual()
				m.Verify()
				if m.ID() == id {
					t.Error("the node has its old id")
				}
				s.Must(s.Leader().Node().Transfer(s.Context(), m.Name))
				s.WantContents(want...)
			})
		})
	}
}
