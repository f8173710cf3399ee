package past

import (
	"iter"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// lookedAhead is how many items lookAhead collects before it yields them.
const lookedAhead = 1024

// lookAhead yields items whose records are about to be read through a view. It has those that are on disk read in batches.
func lookAhead[T any](view *wal.View, items iter.Seq[T], recordOf func(T) segment.LSN) iter.Seq[T] {
	return func(yield func(T) bool) {
		var some []T
		var records []segment.LSN
		pass := func() bool {
			for i := range some {
				view.Preload(records[i:])
				if !yield(some[i]) {
					return false
				}
			}
			some, records = some[:0], records[:0]
			return true
		}
		for item := range items {
			if some, records = append(some, item), append(records, recordOf(item)); len(some) == lookedAhead && !pass() {
				return
			}
		}
		pass()
	}
}

func restoredRecord(m segment.Restored) segment.LSN { return m.LSN }
