package replicas

import (
	"testing"
	"time"
)

func TestNodeThatIsCutOffFromALeaderIsNotReadyWhileAnotherServesAll(t *testing.T) {
	simulate(t, "abc", 3, func(s *sim) {
		s.settle(3)
		s.separate("a", "b")
		pass(10 * time.Second)
		for name, want := range map[string]bool{"a": false, "b": false, "c": true} {
			if status := s.set(name).Status(); status.Ready != want {
				s.Errorf("node %s: want ready %v: %+v", name, want, status)
			}
		}
		s.separate()
		s.settle(3)
	})
}
