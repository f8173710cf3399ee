package broker

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPausesDuringTheStartDoNotPutTheClockAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		missed := time.Second
		clock := newBrokerTime(Clock{
			Wall: func() time.Time {
				time.Sleep(time.Second) // pause: a busy machine in fake time
				return time.Now()
			},
			Suspended: func() (total time.Duration) {
				total, missed = time.Hour-missed, 0
				return total
			},
		})
		clock.addSuspension()
		if ahead := clock.now() - time.Now().UnixMilli(); ahead > 0 {
			t.Errorf("the broker is %d ms ahead", ahead)
		}
	})
}
