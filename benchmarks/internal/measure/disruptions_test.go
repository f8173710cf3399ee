package measure

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/scorecard"
)

func TestDisruptionsMissTheirTargetsIfClientsAreHarmed(t *testing.T) {
	theirs := harms{rollingRestart: {repeatedJobs: 9, failedCalls: 6}, slowSyncs: {closed: 1}}
	for name, c := range map[string]struct {
		ours   harms
		missed bool
	}{
		"as many failed calls": {harms{rollingRestart: {closed: 50, failedCalls: 6}, slowSyncs: {}}, false},
		"more failed calls":    {harms{rollingRestart: {failedCalls: 7}}, true},
		"a repeated job":       {harms{rollingRestart: {repeatedJobs: 1}}, true},
		"a long silence":       {harms{rollingRestart: {longestSilence: 25 * time.Second}}, true},
		"a closed connection":  {harms{slowSyncs: {closed: 1}}, true},
	} {
		s := &sheet{Card: &scorecard.Card{Out: io.Discard}}
		reportDisruptions(s, disruptions, c.ours, theirs)
		if s.Missed != c.missed {
			t.Errorf("%s: missed is %v", name, s.Missed)
		}
	}
}

func TestDisruptionsMarkWhereMillraceDoesWorse(t *testing.T) {
	s := &sheet{Card: &scorecard.Card{Out: io.Discard}}
	reportDisruptions(s, disruptions[:1], harms{"leader": {30, 2, 4, 9, 0, 1500 * time.Millisecond, time.Second}}, harms{"leader": {10, 2, 0, 55, 2, 12 * time.Second, 0}})
	want := []string{"leader killed", "**30 / 10**", "2 / 2", "**4 / 0**", "9 / 55", "0 / 2", "1.5 / 12.0", "**1.0 / 0.0**"}
	if got := s.result.Tables[0].Rows[0]; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
