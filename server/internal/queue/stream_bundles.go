package queue

import "github.com/millrace-mq/millrace/segment"

// A record of a stream may be a bundle of many messages. Most consumers get one delivery for each of them. A consumer with
// [Consumer.Chunks] gets one for each record.

// Bundled says that a record which has just been pushed holds more messages besides its first.
func (s *Stream) Bundled(lsn segment.LSN, more uint16) {
	if more > 0 && !s.q.deleted {
		s.entries.SetBundled(lsn, more)
		s.q.stats.countBundled(more)
	}
}

// bundled returns how many more messages than records the stream has. s may be nil.
func (s *Stream) bundled() int {
	if s == nil {
		return 0
	}
	return s.entries.Bundled()
}

// restoreBundles follows the insertion of restored records.
func (s *Stream) restoreBundles(records *segment.RestoreList) {
	for r := range records.All {
		if r.More > 0 {
			s.entries.SetBundled(r.LSN, r.More)
		}
	}
}

// Limits of a chunk. With its last record, it stays below the protocol's 65,535 entries. Each chunk wakes the broker for its credit, so
// large ones make a replay cheaper.
const (
	chunkRecords  = 1024
	chunkMessages = 32 << 10
	// ChunkBytes limits the bodies in a chunk of several records.
	ChunkBytes = 512 << 10
)

// serveChunk delivers consecutive records under one tag, for one credit. It never waits for more. The first chunk has one record, so
// that the client can begin at once.
func (s *Stream) serveChunk(c *Consumer, end segment.LSN, now int64) {
	r := c.Reading
	if !c.canTake() || !c.admitted(now) {
		r.listed = false
		return
	}
	d := Delivery{Session: c.Session, Consumer: c}
	var first, next uint64
	bytes, records := uint32(0), 1
	if r.hadChunk {
		records = chunkRecords
	}
	for n := 0; n < records && next-first < chunkMessages; n++ {
		before := r.position
		m, at, ok := s.nextOf(r, end)
		if !ok {
			break
		}
		if n == 0 {
			d.Tag, first = c.Session.NextTag(), at.first
		} else if at.first != next || bytes+m.Size > ChunkBytes {
			r.position = before
			break
		}
		d.LSN, d.Size, next, bytes = m.LSN, m.Size, at.end, bytes+m.Size
		d.setOffset(at.first)
		c.Session.outlet.Deliver(d)
	}
	if next == first {
		s.awaitMore(c, end)
		return
	}
	r.hadChunk = true
	s.q.stats.countChunk(c.Session, next-first)
	c.spend(d.LSN, bytes)
	s.runnable = append(s.runnable, c)
}

// Watch has deleted called, with the state lock held, when the stream is deleted. A nil function ends the watch of that owner.
func (s *Stream) Watch(owner any, deleted func()) {
	if deleted == nil {
		delete(s.watchers, owner)
		return
	}
	if s.watchers == nil {
		s.watchers = make(map[any]func())
	}
	s.watchers[owner] = deleted
}
