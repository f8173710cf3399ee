package simtest_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

// A node that forgets its term may vote twice in it. Random faults would rarely turn that into a loss.
func TestTermSurvivesAPowerCut(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		s.PowerCuts = true
		s.StartAll()
		for range 10 {
			old := s.Leader()
			s.Must(old.Node().Transfer(s.Context(), ""))
			s.Await("another leader", func() bool { return s.Leader() != old })
			s.AwaitEqual()
			term := s.Leader().Status().Term
			s.CutPower(0, s.Machines...)
			for _, m := range s.Machines {
				s.Isolate(m)
				m.Start()
				s.Await("the term of "+m.Name, func() bool { return m.Status().Term != 0 })
				if got := m.Status().Term; got < term {
					s.Fatalf("%s has returned from term %d to %d", m.Name, term, got)
				}
			}
			s.Heal()
			s.AwaitHealthy()
		}
	})
}
