package benchmarks

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

func TestReportShowsACleanRide(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	r := report{out: &out}
	r.add(load.Result{
		Reconnect: true, Faults: load.Faults{Refused: 2}, Fates: load.Fates{Unconfirmed: 7, Redelivered: 30},
		Outages: []load.Outage{{At: 3 * time.Second, Length: 1250 * time.Millisecond, Connections: 2, Cause: "the broker disconnected"}},
		Pace:    &load.Pace{Rate: 100}, Confirm: &load.Latency{Max: 1300 * time.Millisecond},
	})
	for _, want := range []string{
		"outage 1: 1.25s, from 3.0s into the run; the broker disconnected",
		"not delivered: 0 lost, 7 unconfirmed, 2 refused, 0 still queued, 0 unknown",
		"repeated: 30 with the redelivered flag, 0 without it",
		"max 1.3s",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
	if r.failed() {
		t.Error("a clean ride counts as a failure")
	}
	r.add(load.Result{Fates: load.Fates{Redelivered: 1}})
	if !r.failed() {
		t.Error("a repeat without --reconnect does not count as a failure")
	}
}
