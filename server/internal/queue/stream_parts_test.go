package queue

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/cold"
)

func TestAgeLimitCountsColdMessagesByTheTimesOfTheirRuns(t *testing.T) {
	at := func(messages, time int64) cold.Point {
		return cold.Point{Offset: uint64(messages), Messages: messages, Time: time}
	}
	part := &cold.Part{First: at(10, 1000), Local: at(190, 0), Runs: []cold.Run{{End: at(110, 2000)}, {End: at(210, 4000)}}}
	for time, want := range map[int64][2]int{999: {0, 0}, 1000: {1, 100}, 1500: {50, 100}, 3000: {150, 180}, 3900: {180, 180}, 4000: {180, 180}} {
		if about, most := coldOlderThan(part, time); [2]int{about, most} != want {
			t.Errorf("up to %d: about %d, at most %d; want %v", time, about, most, want)
		}
	}
}
