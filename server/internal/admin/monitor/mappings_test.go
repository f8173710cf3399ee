package monitor

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

func TestMappingsAreReportedFromFourFifthsOfTheLimit(t *testing.T) {
	for m, want := range map[Mappings][2]bool{{799, 1000}: {}, {800, 1000}: {true, false}, {950, 1000}: {true, true}, {800, 0}: {}} {
		if f, found := m.finding(); [2]bool{found, f.Urgent} != want {
			t.Errorf("%+v: %+v", m, f)
		}
	}
	if m := CountMappings(); m.Used == 0 && !platform.Portable || m.Used > m.Limit {
		t.Errorf("this process: %+v", m)
	}
}
