package relay

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

func TestRelayFaultOutlastsAPauseAndEndsWithItsCause(t *testing.T) {
	for silence, want := range map[time.Duration]bool{2500 * time.Millisecond: false, 5 * time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			var w Watch
			back := time.Now().Add(checkEvery + silence)
			go w.Run(t.Context(), func() []string { return []string{"a"} }, func(ctx context.Context, _ string) error {
				chans.Sleep(ctx, time.Until(back))
				return ctx.Err()
			})
			reported := false
			for range 100 {
				chans.Sleep(t.Context(), 100*time.Millisecond)
				reported = reported || w.Faults()["a"] != ""
			}
			if reported != want || len(w.Faults()) > 0 {
				t.Errorf("silent for %v: reported %v, and now %v", silence, reported, w.Faults())
			}
		})
	}
}
