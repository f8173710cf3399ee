package transfer

import (
	"cmp"
	"container/heap"
	"math"
	"os"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
)

// dueOrder turns log order into the order of delivery: a scheduled message waits until the log has passed its Ready time. Its due time may
// have passed, so the destination cannot sort it.
type dueOrder struct {
	waiting postponedHeap
	last    segment.LSN
}

// postponed is a message that waits for its turn.
type postponed struct {
	ready int64 // in ms
	lsn   segment.LSN
	send  func() error
}

// advance sends the postponed messages that precede the next message of the source.
func (o *dueOrder) advance(next *archive.Message) error {
	anotherLog := next.LSN < o.last
	o.last = next.LSN
	if anotherLog {
		return o.flush()
	}
	return o.sendBefore(next.Time.Add(-next.Lag).UnixMilli())
}

// postpone calls send when it is a message's turn.
func (o *dueOrder) postpone(m *archive.Message, send func() error) {
	heap.Push(&o.waiting, postponed{m.Ready.UnixMilli(), m.LSN, send})
}

// flush sends all postponed messages.
func (o *dueOrder) flush() error { return o.sendBefore(math.MaxInt64) }

func (o *dueOrder) sendBefore(ms int64) error {
	for len(o.waiting) > 0 && o.waiting[0].ready < ms {
		if err := heap.Pop(&o.waiting).(postponed).send(); err != nil {
			return err
		}
	}
	return nil
}

// postponedHeap implements heap.Interface.
type postponedHeap []postponed

func (h postponedHeap) Len() int      { return len(h) }
func (h postponedHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *postponedHeap) Push(x any)   { *h = append(*h, x.(postponed)) }

func (h postponedHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].ready, h[j].ready), cmp.Compare(h[i].lsn, h[j].lsn)) < 0
}

func (h *postponedHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// stashMemory is how many bytes of postponed messages stay in memory.
const stashMemory = 4 << 20

// stash stores postponed messages: the newest in memory, and the others in a temporary file. The zero value is empty.
type stash struct {
	file    *os.File // nil until it is needed
	written int64    // bytes in file
	tail    []byte   // follows them
	count   int      // of the messages that have not been taken
}

// stashed is the place of a message in a stash.
type stashed struct{ offset, size int64 }

func (s *stash) put(m *archive.Message) (stashed, error) {
	if s.count == 0 {
		s.written, s.tail = 0, s.tail[:0]
	}
	if len(s.tail) >= stashMemory {
		if err := s.spill(); err != nil {
			return stashed{}, err
		}
	}
	start := len(s.tail)
	s.tail = archive.AppendMessage(s.tail, m)
	s.count++
	return stashed{s.written + int64(start), int64(len(s.tail) - start)}, nil
}

func (s *stash) spill() (err error) {
	if s.file == nil {
		if s.file, err = newSpool(); err != nil {
			return err
		}
	}
	_, err = s.file.WriteAt(s.tail, s.written)
	s.written, s.tail = s.written+int64(len(s.tail)), s.tail[:0]
	return err
}

// take removes a message. The result is valid until the next put.
func (s *stash) take(at stashed) (*archive.Message, error) {
	s.count--
	if at.offset >= s.written {
		return archive.ParseMessage(s.tail[at.offset-s.written:][:at.size])
	}
	data := make([]byte, at.size)
	if _, err := s.file.ReadAt(data, at.offset); err != nil {
		return nil, err
	}
	return archive.ParseMessage(data)
}

func (s *stash) close() {
	if s.file != nil {
		_ = s.file.Close() // its contents are no longer needed
	}
}
