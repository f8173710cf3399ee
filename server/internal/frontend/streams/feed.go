package streams

import (
	"math"
	"strings"
	"sync/atomic"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// feed is the [queue.ChunkLink] of a subscription's consumer. A member of a group gets a new one each time that it becomes active.
type feed struct {
	// Immutable.
	*subscription
	room   int  // for the entries of a chunk, in a frame of the agreed size
	nested bool // the client wants the headers that hold lists and tables

	dropsTo atomic.Uint64 // the last tag whose deliveries are not sent
	records atomic.Int64  // see ChunkRecords

	run run // owned by the writer
}

// run counts consecutive records whose times and sizes would let them share a chunk.
type run struct {
	time             int64
	bytes            int
	records, earlier int64 // in this run and the one before
}

// chunkSpan is how far apart the times of a chunk's records may be, in ms. A chunk has one time, which clients give to all its messages. It
// is the earliest, so that a client which resumes from it skips nothing.
const chunkSpan = 100

func withinSpan(a, b int64) bool { return max(a-b, b-a) <= chunkSpan }

// Name implements [queue.ChunkLink].
func (f *feed) Name() string {
	name := f.properties["name"]
	return strings.Clone(name[:min(len(name), maxReference)]) // the stream may keep it
}

// ChunkRecords implements [queue.ChunkLink].
func (f *feed) ChunkRecords() int64 { return f.records.Load() }

// Drops implements [queue.ChunkLink].
func (f *feed) Drops(tag queue.Tag) bool { return uint64(tag) <= f.dropsTo.Load() }

// noteRecord updates ChunkRecords. It leaves a margin, because a split may cost a rewind.
func (f *feed) noteRecord(time int64, size int) {
	r := &f.run
	if !withinSpan(time, r.time) || r.bytes+size > f.room {
		*r = run{time: time, earlier: r.records}
	}
	r.records, r.bytes = r.records+1, r.bytes+size
	if n := max(r.records, r.earlier) * 3 / 4; n != f.records.Load() {
		f.records.Store(n)
	}
}

// rewind drops a delivery for which the client has no credit, and all that follow it. The queue then makes them again.
func (f *feed) rewind(to queue.Delivery) {
	f.dropsTo.Store(math.MaxUint64)
	f.conn.Request(func() error {
		if f.consumer == to.Consumer {
			f.stream.Rewind(&to, f.unspent.Load(), func(last queue.Tag) { f.dropsTo.Store(uint64(last)) })
		}
		return nil
	})
}
