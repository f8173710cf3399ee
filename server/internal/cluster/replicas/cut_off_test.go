package replicas_test

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestNodeThatIsCutOffFromALeaderIsNotReadyWhileAnotherServesAll(t *testing.T) {
	simulate(t, "abc", 3, func(s *simtest.Sim) {
		settle(s, 3)
		s.Separate(s.Machine("a"), s.Machine("b"))
		simtest.Pass(10 * time.Second)
		for name, want := range map[string]bool{"a": false, "b": false, "c": true} {
			if status := s.Machine(name).Set().Status(); status.Ready != want {
				s.Errorf("node %s: want ready %v: %+v", name, want, status)
			}
		}
		s.Heal()
		settle(s, 3)
	})
}
