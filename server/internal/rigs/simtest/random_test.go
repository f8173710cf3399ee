package simtest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

// faults are played on one machine, a second one and the leader, any of which may be the same. heal undoes all of them.
var faults = []struct {
	name string
	play func(s *simtest.Sim, m, other *simtest.Machine)
}{
	{"kill", func(_ *simtest.Sim, m, _ *simtest.Machine) { m.Kill() }},
	{"stop", func(_ *simtest.Sim, m, _ *simtest.Machine) { m.Stop() }},
	{"kill all", func(s *simtest.Sim, _, _ *simtest.Machine) {
		for _, m := range s.Machines {
			m.Kill()
		}
	}},
	{"empty", func(_ *simtest.Sim, m, _ *simtest.Machine) { m.Kill(); m.Empty() }},
	{"lose the index", func(s *simtest.Sim, m, _ *simtest.Machine) {
		m.Kill()
		s.Must(os.RemoveAll(filepath.Join(m.Data, "index")))
	}},
	{"isolate", func(s *simtest.Sim, m, _ *simtest.Machine) { s.Isolate(m) }},
	{"isolate two leaders in turn", func(s *simtest.Sim, _, _ *simtest.Machine) {
		first := s.Leader()
		s.Isolate(first)
		s.Await("another leader", func() bool { return s.Leader() != first })
		s.Heal()
		s.Isolate(s.Leader())
	}},
	{"block one way", func(s *simtest.Sim, m, other *simtest.Machine) { s.Block(m, other) }},
	{"block both ways", func(s *simtest.Sim, m, other *simtest.Machine) { s.Block(m, other); s.Block(other, m) }},
	{"hang", func(_ *simtest.Sim, m, _ *simtest.Machine) { m.Hang() }},
	{"fill", func(_ *simtest.Sim, m, _ *simtest.Machine) { m.Full.Store(true) }},
	{"transfer", func(s *simtest.Sim, m, _ *simtest.Machine) { _ = s.Leader().Node().Transfer(s.Context(), m.Name) }}, // it may be refused
}

// TestRandomFaults publishes to every node that believes that it leads, while faults come and go.
func TestRandomFaults(t *testing.T) {
	for seed := range uint64(testsize.Pick(1, 3, 300)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seed) // ids and election timeouts
			simtest.Running(t, func(s *simtest.Sim) { playFaults(s, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func playFaults(s *simtest.Sim, random *rand.Rand) {
	ctx, stop := context.WithCancel(s.Context())
	var publishers sync.WaitGroup
	defer publishers.Wait()
	defer stop()
	confirmed := make([][]string, len(s.Machines))
	for i, m := range s.Machines {
		publishers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				if body := m.Name + strconv.Itoa(1e6+n); m.Try(body, 2*time.Second) {
					confirmed[i] = append(confirmed[i], body)
				}
				simtest.Pass(40 * time.Millisecond)
				if n%25 == 0 {
					_ = m.Churn(1) // it only fills the log
				}
			}
		})
	}
	const rounds = 12
	for range rounds {
		fault, m := faults[random.IntN(len(faults))], s.Machines[random.IntN(len(s.Machines))]
		if random.IntN(2) == 0 {
			m = s.Leader()
		}
		s.Note("fault: %s, on %s", fault.name, m.Name)
		fault.play(s, m, s.Others(m)[random.IntN(2)])
		simtest.Pass(time.Duration(random.IntN(1<<(8+random.IntN(7)))) * time.Millisecond)
		s.Heal()
		for _, m := range s.Machines {
			m.Resume()
			m.Full.Store(false)
			if m.Node() == nil {
				m.Start()
			}
		}
		simtest.Pass(time.Second) // until the reports are current
		s.AwaitHealthy()
	}
	stop()
	publishers.Wait()
	s.AwaitEqual()
	found, total := s.Contents(), 0
	for i, m := range s.Machines {
		own := slices.DeleteFunc(slices.Clone(found), func(body string) bool { return body[:1] != m.Name })
		if !slices.IsSorted(own) || len(slices.Compact(slices.Clone(own))) != len(own) {
			s.Errorf("the messages that %s took are doubled or out of order: %q", m.Name, own)
		}
		for _, body := range confirmed[i] {
			if _, ok := slices.BinarySearch(own, body); !ok {
				s.Errorf("%s was confirmed and is lost", body)
			}
		}
		total += len(confirmed[i])
		m.Verify()
	}
	if total < rounds {
		s.Errorf("only %d messages were confirmed", total)
	}
}
