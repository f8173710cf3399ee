package maintain

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/restoring"
)

func TestALaggingGroupIsNamedAndAnIdleOneIsNot(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	note := earlyEnds([]restoring.Group{
		{Group: 0, Time: at(1), Complete: at(60), EndsEarly: true},
		{Group: 1, Time: at(50), Complete: at(50)},
		{Group: 2, Time: at(40), Complete: at(49), EndsEarly: true},
	})
	if want := "group 2 lacks whatever it confirmed after " + display.Time(at(49)); note != want {
		t.Errorf("the note is %q, want %q", note, want)
	}
}
