package cluster_test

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
)

// faults are played on one machine, a second one and the leader, any of which may be the same. heal undoes all of them.
var faults = []struct {
	name string
	play func(s *sim, m, other *machine)
}{
	{"kill", func(_ *sim, m, _ *machine) { m.kill() }},
	{"stop", func(_ *sim, m, _ *machine) { m.stop() }},
	{"kill all", func(s *sim, _, _ *machine) {
		for _, m := range s.machines {
			m.kill()
		}
	}},
	{"empty", func(_ *sim, m, _ *machine) { m.kill(); m.empty() }},
	{"lose the index", func(s *sim, m, _ *machine) { m.kill(); s.must(os.RemoveAll(filepath.Join(m.data, "index"))) }},
	{"isolate", func(s *sim, m, _ *machine) { s.isolate(m) }},
	{"isolate two leaders in turn", func(s *sim, _, _ *machine) {
		first := s.leader()
		s.isolate(first)
		s.await("another leader", func() bool { return s.leader() != first })
		s.heal()
		s.isolate(s.leader())
	}},
	{"block one way", func(s *sim, m, other *machine) { s.block(m, other) }},
	{"block both ways", func(s *sim, m, other *machine) { s.block(m, other); s.block(other, m) }},
	{"hang", func(_ *sim, m, _ *machine) { m.hang() }},
	{"fill", func(_ *sim, m, _ *machine) { m.full.Store(true) }},
	{"transfer", func(s *sim, m, _ *machine) { _ = s.leader().node.Load().Transfer(s.Context(), m.name) }}, // it may be refused
}

// TestRandomFaults publishes to every node that believes that it leads, while faults come and go.
func TestRandomFaults(t *testing.T) {
	for seed := range uint64(testsize.Pick(1, 3, 300)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seed) // ids and election timeouts
			running(t, func(s *sim) { playFaults(s, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func playFaults(s *sim, random *rand.Rand) {
	ctx, stop := context.WithCancel(s.Context())
	var publishers sync.WaitGroup
	defer publishers.Wait()
	defer stop()
	confirmed := make([][]string, len(s.machines))
	for i, m := range s.machines {
		publishers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				if body := m.name + strconv.Itoa(1e6+n); m.try(body, 2*time.Second) {
					confirmed[i] = append(confirmed[i], body)
				}
				pass(40 * time.Millisecond)
				if n%25 == 0 {
					_ = m.churn(1) // it only fills the log
				}
			}
		})
	}
	const rounds = 12
	for range rounds {
		fault, m := faults[random.IntN(len(faults))], s.machines[random.IntN(len(s.machines))]
		if random.IntN(2) == 0 {
			m = s.leader()
		}
		s.note("fault: %s, on %s", fault.name, m.name)
		fault.play(s, m, s.others(m)[random.IntN(2)])
		pass(time.Duration(random.IntN(1<<(8+random.IntN(7)))) * time.Millisecond)
		s.heal()
		for _, m := range s.machines {
			m.resume()
			m.full.Store(false)
			if m.node.Load() == nil {
				m.start()
			}
		}
		pass(time.Second) // until the reports are current
		s.awaitHealthy()
	}
	stop()
	publishers.Wait()
	s.awaitEqual()
	found, total := s.contents(), 0
	for i, m := range s.machines {
		own := slices.DeleteFunc(slices.Clone(found), func(body string) bool { return body[:1] != m.name })
		if !slices.IsSorted(own) || len(slices.Compact(slices.Clone(own))) != len(own) {
			s.Errorf("the messages that %s took are doubled or out of order: %q", m.name, own)
		}
		for _, body := range confirmed[i] {
			if _, ok := slices.BinarySearch(own, body); !ok {
				s.Errorf("%s was confirmed and is lost", body)
			}
		}
		total += len(confirmed[i])
		m.verify()
	}
	if total < rounds {
		s.Errorf("only %d messages were confirmed", total)
	}
}
