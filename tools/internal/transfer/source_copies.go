package transfer

import (
	"cmp"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/segment"
)

// ancestry leads from a copy to the selected message that it stems from, through copies that need not be selected. A message that was
// dead-lettered or moved, and then moved back, is in its queue twice but only linked through the other queue. The zero value is empty.
type ancestry struct {
	selected roaring64.Bitmap
	roots    map[segment.LSN]segment.LSN // by copy
}

// follow reads the next publish. It returns the selected message that the record is a copy of, or else its original, or 0.
func (a *ancestry) follow(r segment.Record) segment.LSN {
	if r.Flags()&(segment.FlagMoved|segment.FlagForwarded|segment.FlagDeadLettered) == 0 {
		return 0
	}
	publish, _ := r.Publish() // a malformed one has no link
	link, _ := publish.Link()
	root := cmp.Or(a.roots[link.Original], link.Original)
	if a.selected.Contains(uint64(root)) {
		if a.roots == nil {
			a.roots = make(map[segment.LSN]segment.LSN)
		}
		a.roots[r.LSN()] = root
	}
	return root
}
