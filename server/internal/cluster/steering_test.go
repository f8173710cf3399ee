package cluster_test

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

// wantTime lets time pass, in which the leader's time must not go backwards. It must then be ahead of the true time by want.
func wantTime(s *simtest.Sim, after, want time.Duration) {
	s.Helper()
	broker := s.Leader().Serving()
	for end := time.Now().Add(after); time.Now().Before(end); {
		before := broker.Now()
		simtest.Pass(10 * time.Millisecond)
		if broker.Now() < before {
			s.Fatal("the time has gone backwards")
		}
	}
	if got := time.Until(time.UnixMilli(broker.Now())); (got - want).Abs() > time.Second/4 {
		s.Fatalf("the cluster's time is ahead by %v, want %v", got, want)
	}
}

func setClocks(s *simtest.Sim, ahead ...time.Duration) {
	for i, m := range s.Machines {
		m.ClockError.Store(int64(ahead[i]))
	}
}

func TestTimeConvergesOnTheMedianClock(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		setClocks(s, 0, 20*time.Second, time.Hour)
		wantTime(s, 3*time.Second, 20*time.Second)
		setClocks(s, 0, 17*time.Second, time.Hour)
		wantTime(s, 9*time.Second, 17*time.Second)
		setClocks(s, time.Hour, time.Hour, time.Hour)
		wantTime(s, 20*time.Second, 17*time.Second) // the jump may still be undone
		wantTime(s, 11*time.Second, time.Hour)
	})
}

func TestOneWrongClockOfTwoMovesNoTime(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		s.Machines[2].Kill()
		setClocks(s, 30*time.Second, 0, 0)
		wantTime(s, 4*time.Second, 0)
		setClocks(s, 0, -30*time.Second, 0)
		wantTime(s, 4*time.Second, 0)
	})
}

func TestLateClockOfTheFounderIsCorrectedAtOnce(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		setClocks(s, -time.Hour, 0, 0)
		s.StartAll()
		wantTime(s, time.Second/4, 0)
	})
}

// wantAhead checks by how much the leader converts the times of day that clients give.
func wantAhead(s *simtest.Sim, want time.Duration) {
	s.Helper()
	if got := s.Leader().Serving().TimeOfDay().Ahead(); (got - want).Abs() > want/16 {
		s.Fatalf("the leader takes its time to be ahead by %v, want %v", got, want)
	}
}

func TestClusterKnowsThatItsTimeIsAheadOfCorrectedClocks(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		const wrong = 8 * time.Hour
		setClocks(s, wrong, wrong, wrong)
		s.StartAll()
		wantAhead(s, 0)
		setClocks(s, 0, 0, 0)
		simtest.Pass(2 * time.Second)
		wantAhead(s, wrong)
		s.Leader().Kill()
		wantAhead(s, wrong)
		for _, m := range s.Machines {
			m.Kill()
		}
		s.StartAll()
		wantAhead(s, wrong)
	})
}

func TestNewLeaderDeliversNoMessageEarlyThatWasScheduledBeforeTheCorrection(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		const wrong = 20 * time.Second
		setClocks(s, wrong, wrong, wrong)
		s.StartAll()
		s.Leader().Declare()
		due := time.Now().Add(wrong + 8*time.Second)
		s.Must(s.Leader().Connect(func(c *simtest.Client) error {
			return c.PublishWith("kept", "reminder", amqp.Table{"x-opt-delivery-time": due.UnixMilli()}, time.Second)
		}))
		setClocks(s, 0, 0, 0)
		s.Leader().Kill()
		s.Must(s.Leader().Connect(func(c *simtest.Client) error {
			if err := c.Subscribe("kept", 1); err != nil {
				return err
			}
			_, err := c.Receive(4 * wrong)
			return err
		}))
		if late := time.Since(due); late < -100*time.Millisecond || late > wrong {
			s.Fatalf("the message is late by %v, want 0 to %v", late, wrong)
		}
	})
}

func TestWrongClockOfTheLeaderDelaysNoScheduledMessage(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		simtest.Pass(time.Second)
		s.Leader().ClockError.Store(int64(-8 * time.Hour))
		simtest.Pass(2 * time.Second)
		wantAhead(s, 0)
	})
}

// The broker relies on this to leave distant delivery times unconverted.
func TestClusterCatchesUpWithinFourTimesTheDifference(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		const back = -20 * time.Second
		setClocks(s, back, back, back)
		wantTime(s, -4*back, back)
		wantAhead(s, 0)
	})
}
