package copies_test

import (
	"slices"
	"testing"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
)

func TestRecordsOfOneMessage(t *testing.T) {
	// Record 1 dies in two queues, and one dead letter returns. An exchange forwards record 5 twice.
	var links copies.Links
	for _, link := range [][2]segment.LSN{{2, 1}, {3, 1}, {4, 2}, {6, 5}, {7, 5}} {
		links.Add(link[0], link[1])
	}
	flags := map[segment.LSN]segment.Flags{6: segment.FlagForwarded, 7: segment.FlagForwarded}
	for added, want := range map[segment.LSN][]segment.LSN{1: {1, 2, 3, 4}, 2: {1, 2, 4}, 3: {1, 3}, 4: {1, 2, 4}, 6: {5, 6, 7}, 8: {8}} {
		single, bulk := copies.NewSet(&links), copies.NewSet(&links)
		single.Add(added)
		bulk.AddAll(roaring64.BitmapOf(uint64(added)))
		for _, set := range []*copies.Set{single, bulk} {
			for lsn := range segment.LSN(10) {
				if got := set.HasMessage(lsn, links.Original(lsn), flags[lsn]); got != slices.Contains(want, lsn) {
					t.Errorf("a set of record %d has record %d: %t", added, lsn, got)
				}
			}
		}
	}
}

func TestLinksCannotFormALoop(t *testing.T) {
	var links copies.Links
	links.Add(5, 4)
	for _, link := range [][2]segment.LSN{{4, 5}, {5, 3}, {6, 6}, {6, 7}, {6, 0}} {
		if links.Add(link[0], link[1]) {
			t.Errorf("record %d became a copy of record %d", link[0], link[1])
		}
	}
}
