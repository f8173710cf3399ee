package monitor_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestTimeThatIsAheadOfACorrectedClockNeedsAttention(t *testing.T) {
	clocks := &coretest.Clocks{}
	f := coretest.OpenOn(t, clocks, 8*time.Hour)
	report := func() (text string) {
		for _, found := range monitor.New(f.Broker).Attention(f.Context(), func(string) bool { return true }, true, nil) {
			if found.Kind == monitor.TimeAhead {
				text += found.Text
			}
		}
		return text
	}
	coretest.Want(t, "before the correction", report(), "")
	clocks.Set(-10 * time.Second)
	if got := report(); !strings.Contains(got, "is 8h ahead of the clock") {
		t.Errorf("after the correction: %q", got)
	}
}
