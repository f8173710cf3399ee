package amqp1

import (
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// ids relates the delivery ids of a session to the broker's tags. Both count up by one, so they usually keep their distance. It changes
// when a delivery is not sent, or a message is sent that has no tag. It is safe for concurrent use.
type ids struct {
	mu      sync.Mutex
	count   uint64 // ids so far. The wire has their low 32 bits
	spans   []span // ascending
	pruneAt int    // the length of spans at which the settled ones are dropped
}

// span is unsettled deliveries whose ids and tags have the same distance. The deliveries between them were sent settled, or not at all.
type span struct {
	id          uint64 // of the first
	first, last queue.Tag
}

// next returns the id that assign will give. Only the writer calls it, and only the writer changes count.
func (m *ids) next() uint32 { return uint32(m.count) }

// assign gives the next id to a delivery. tag is 0 if it is settled. assign reports whether it is time to call prune.
func (m *ids) assign(tag queue.Tag) (grown bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	id := m.count
	if m.count++; tag == 0 {
		return false
	}
	if n := len(m.spans); n > 0 && id-m.spans[n-1].id == uint64(tag-m.spans[n-1].first) {
		m.spans[n-1].last = tag
		return false
	}
	m.spans = append(m.spans, span{id, tag, tag})
	const few = 64
	if len(m.spans) < max(m.pruneAt, few) {
		return false
	}
	m.pruneAt = math.MaxInt
	return true
}

// appendSpans appends the parts of spans that the ids from first to last cover. Ids that have not been given cover nothing.
func (m *ids) appendSpans(dst []span, first, last uint32) []span {
	m.mu.Lock()
	defer m.mu.Unlock()
	from := int64(m.count) + int64(int32(first-uint32(m.count))) // the nearest id with those low bits
	to := from + int64(last-first)
	if first > last && int32(last-first) < 0 { // the range is reversed
		return dst
	}
	i := sort.Search(len(m.spans), func(i int) bool { return m.spans[i].lastID() >= from })
	for ; i < len(m.spans) && int64(m.spans[i].id) <= to; i++ {
		s := m.spans[i]
		if cut := s.lastID() - to; cut > 0 {
			s.last -= queue.Tag(cut)
		}
		if cut := from - int64(s.id); cut > 0 {
			s.id, s.first = s.id+uint64(cut), s.first+queue.Tag(cut)
		}
		dst = append(dst, s)
	}
	return dst
}

func (s *span) lastID() int64 { return int64(s.id) + int64(s.last-s.first) }

// idOf returns the id of a tag. ok is false if it has not been sent.
func (m *ids) idOf(tag queue.Tag) (id uint32, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := sort.Search(len(m.spans), func(i int) bool { return m.spans[i].last >= tag })
	if i == len(m.spans) || m.spans[i].first > tag {
		return 0, false
	}
	return uint32(m.spans[i].id + uint64(tag-m.spans[i].first)), true
}

// prune drops the spans for which settled is true, except the last, which may still grow. settled is called without the lock.
func (m *ids) prune(settled func(span) bool) {
	m.mu.Lock()
	old := slices.Clone(m.spans[:len(m.spans)-1])
	m.mu.Unlock()
	n := len(old)
	old = slices.DeleteFunc(old, settled)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.spans = slices.Concat(old, m.spans[n:])
	m.pruneAt = 2 * len(m.spans)
}

func (s *session) pruneIDs() error {
	s.sending.ids.prune(func(p span) bool { return len(s.Pending(s.conn.pending[:0], p.first, p.last, 1)) == 0 })
	return nil
}
