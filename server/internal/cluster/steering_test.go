package cluster_test

import (
	"testing"
	"time"
)

// wantTime lets time pass, in which the leader's time must not go backwards. It must then be ahead of the true time by want.
func (s *sim) wantTime(after, want time.Duration) {
	s.Helper()
	broker := s.leader().serving.Load()
	for end := time.Now().Add(after); time.Now().Before(end); {
		before := broker.Now()
		pass(10 * time.Millisecond)
		if broker.Now() < before {
			s.Fatal("the time has gone backwards")
		}
	}
	if got := time.Until(time.UnixMilli(broker.Now())); (got - want).Abs() > time.Second/4 {
		s.Fatalf("the cluster's time is ahead by %v, want %v", got, want)
	}
}

func (s *sim) setClocks(ahead ...time.Duration) {
	for i, m := range s.machines {
		m.clockError.Store(int64(ahead[i]))
	}
}

func TestTimeConvergesOnTheMedianClock(t *testing.T) {
	running(t, func(s *sim) {
		s.setClocks(0, 20*time.Second, time.Hour)
		s.wantTime(3*time.Second, 20*time.Second)
		s.setClocks(0, 17*time.Second, time.Hour)
		s.wantTime(9*time.Second, 17*time.Second)
		s.setClocks(time.Hour, time.Hour, time.Hour)
		s.wantTime(20*time.Second, 17*time.Second) // the jump may still be undone
		s.wantTime(11*time.Second, time.Hour)
	})
}

func TestOneWrongClockOfTwoMovesNoTime(t *testing.T) {
	running(t, func(s *sim) {
		s.machines[2].kill()
		s.setClocks(30*time.Second, 0, 0)
		s.wantTime(4*time.Second, 0)
		s.setClocks(0, -30*time.Second, 0)
		s.wantTime(4*time.Second, 0)
	})
}

func TestLateClockOfTheFounderIsCorrectedAtOnce(t *testing.T) {
	simulate(t, func(s *sim) {
		s.setClocks(-time.Hour, 0, 0)
		s.startAll()
		s.wantTime(time.Second/4, 0)
	})
}
