package pace_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/pace"
)

func TestReadsInFlightFollowTheDisksSpeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk pace.Disk
		drain := func(batches, perSecond int) {
			for range batches {
				disk.FavourSyncs()
				limit, _ := disk.ReadLimit()
				disk.Read(limit, func() { time.Sleep(time.Duration(limit) * time.Second / time.Duration(perSecond)) })
			}
		}
		want := func(when string, least, most int, wantAlone bool) {
			t.Helper()
			if limit, alone := disk.ReadLimit(); limit < least || limit > most || alone != wantAlone {
				t.Errorf("%s: %d reads at once, alone: %v", when, limit, alone)
			}
		}
		drain(10, 200_000)
		want("on a fast disk", pace.MaxReads, pace.MaxReads, false)
		drain(1, 1000)
		want("after one stall", 64, pace.MaxReads, false)
		drain(2, 3000)
		want("as the disk turns slow", 8, 16, true)
		drain(100, 3000)
		want("on a slow disk", 11, 13, true)
		drain(10, 100)
		want("on a very slow disk", 8, 8, true)
		for range 100 {
			disk.ReadUnless(func() bool { return true }, 8, func() {})
		}
		want("when other readers have brought the pages in", 8, 8, true)
		time.Sleep(2 * time.Second)
		want("without a light publisher", pace.MaxReads, pace.MaxReads, false)
		drain(40, 200_000)
		want("when the disk is fast again", pace.MaxReads, pace.MaxReads, false)
	})
}
