package restoring

import (
	"context"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// History is a line that is read in place, together with the records that it has inherited from its ancestors.
type History interface {
	// Line returns the line's id, and whether it was chosen among several.
	Line() (id string, chosen bool)
	// Groups returns the number of raft groups.
	Groups() int
	// Log returns a group's log as the bucket has it now. ctx also applies to the calls of the result.
	Log(ctx context.Context, group int, wanted Extent) (wal.Source, error)
	// Close ends the downloads.
	Close()
}

// Extent says how much of a log is needed. The zero value is all of it.
type Extent struct {
	// The records before First, or before the time Since, are probably not needed.
	First segment.LSN
	Since time.Time
	// The log may end after record Last, or else after the time Until.
	Last  segment.LSN
	Until time.Time
	// OnlyHeld says that the log may lack the messages that no queue holds at that end.
	OnlyHeld bool
}
