package erasure

import "github.com/millrace-mq/millrace/segment"

// Stored names a message of an open log, for whatever keeps a copy of it in memory. The zero value names none.
type Stored struct {
	Log interface{ Hidden() *Set }
	LSN segment.LSN
	// Time is the record's.
	Time int64
	// Offset is the message's in its stream. It is set only with InBundle.
	Offset   uint64
	InBundle bool
}

// IsErased reports whether the log has erased the message by now.
func (s *Stored) IsErased() bool {
	if s.Log == nil {
		return false
	}
	for _, e := range s.Log.Hidden().Find(s.LSN) {
		if e.IsAt(s.Time) {
			return len(e.Offsets) == 0 || s.InBundle && hasOffset(&e, s.Offset)
		}
	}
	return false
}
