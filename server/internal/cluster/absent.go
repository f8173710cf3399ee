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
func worthKeeping(log *wal.Log, synced segment.LSN, allowance int64) bool {
	all := log.TotalsFrom(0)
	if all.OldFiles == 0 || all.LastOld > synced { // a copy has only the missed segments, or is needed anyway
		return false
	}
	return log.TotalsFrom(synced+1).Bytes <= min(all.OldBytes, allowance)
}
