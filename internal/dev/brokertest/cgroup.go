package brokertest

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// StartConfined is like Start, but runs the broker in a new control group with the given bytes of memory. If the user may not create a
// control group, the broker instead gets the --memory-limit that it would derive from one, and the test's log says so.
func StartConfined(t testing.TB, memory int64, dir string, flags ...string) *Broker {
	t.Helper()
	binary := Binary(t)
	group, err := proc.NewMemoryGroup(memory)
	if err != nil {
		t.Logf("running without a control group: %v", err)
		return Start(t, dir, append([]string{"--memory-limit", fmt.Sprint(memory*6/10>>10, "KiB")}, flags...)...)
	}
	t.Cleanup(group.Remove) // runs after the broker has stopped
	return StartWrapped(t, group.Wrapper(), binary, dir, flags...)
}
