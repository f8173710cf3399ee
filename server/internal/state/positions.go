package state

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Positions translates between record numbers and the numbers at which consumers resume a replay. The two are equal until the first rewind.
// A rewind uses record numbers again, so positions then jump ahead, as stream offsets do.
//
// It is a string so that [Used] stays comparable. Each rewind has 16 bytes: the last record before it, and the position of the next.
type Positions string

const jumpSize = 16

func (p Positions) jumps(yield func(queue.Mark) bool) {
	for ; len(p) >= jumpSize; p = p[jumpSize:] {
		after, first := binary.BigEndian.Uint64([]byte(p[:8])), binary.BigEndian.Uint64([]byte(p[8:jumpSize]))
		if !yield(queue.Mark{After: segment.LSN(after), First: first}) {
			return
		}
	}
}

// jump returns the positions after a rewind to a record. now is in ms.
func (p Positions) jump(after segment.LSN, now int64) Positions {
	grown := binary.BigEndian.AppendUint64([]byte(p), uint64(after))
	return Positions(binary.BigEndian.AppendUint64(grown, queue.BeyondLost(p.Of(after+1), now)))
}

// Of returns the position of a record.
func (p Positions) Of(lsn segment.LSN) uint64 {
	position := uint64(lsn)
	for j := range p.jumps {
		if lsn > j.After {
			position = j.First + uint64(lsn-j.After-1)
		}
	}
	return position
}

// Record returns the first record whose position is not lower than the given one.
func (p Positions) Record(position uint64) segment.LSN {
	lsn := segment.LSN(position)
	for j := range p.jumps {
		if position < j.First {
			return min(lsn, j.After+1)
		}
		lsn = j.After + 1 + segment.LSN(position-j.First)
	}
	return lsn
}

// Positions needs no lock, because a rewind is logged before any client is served.
func (h *Host) Positions() Positions { return h.of.Used.positions }
