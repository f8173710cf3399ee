package cluster

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// worthKeeping reports whether a leader keeps its segments for an absent follower, whose log ends with record synced. allowance is the
// disk space that they may take.
//
// Without the segments the follower needs a copy. That may include every compacted file, since members compact independently. So the
// segments stay until they outweigh those files, and a return costs about as much as the follower has missed.
func worthKeeping(files []wal.SegmentInfo, synced segment.LSN, allowance int64) bool {
	var compacted, missed int64
	for _, f := range files {
		switch {
		case f.Last > synced && f.Old: // the follower needs a copy anyway
			return false
		case f.Last > synced:
			missed += f.Size
		case f.Old:
			compacted += f.Size
		}
	}
	return compacted > 0 && missed <= min(compacted, allowance)
}
