package role

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/chans"
)

func TestRelayFaultOutlastsAPauseAndEndsWithItsCause(t *testing.T) {
	for silence, want := range map[time.Duration]bool{2500 * time.Millisecond: false, 5 * time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			var w relayWatch
			back := time.Now().Add(relayCheckEvery + silence)
			go w.run(t.Context(), func() []string { return []string{"a"} }, func(ctx context.Context, _ string) error {
				chans.Sleep(ctx, time.Until(back))
				return ctx.Err()
			})
			reported := false
			for range 100 {
				chans.Sleep(t.Context(), 100*time.Millisecond)
				reported = reported || w.faults()["a"] != ""
			}
			if reported != want || len(w.faults()) > 0 {
				t.Errorf("silent for %v: reported %v, and now %v", silence, reported, w.faults())
			}
		})
	}
}
