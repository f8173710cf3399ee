package load

import (
	"encoding/binary"
	"maps"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// magazine holds a producer's messages encoded for the wire, over and over: sending needs neither
// encoding nor copying, only a new stamp in each body. Its slots are used in turn; their number is a
// multiple of the number of routes, so that the slots and the routes of the messages keep in step.
type magazine struct {
	buf      []byte
	slots    []slot
	next     int // the slot of the next message
	stamped  bool
	inHeader bool   // the stamp is in a header
	batch    int    // the most messages in one write; 0 is all
	label    *Label // nil for none
	// frame, unless nil, returns the frames for some slots. In the stream protocol they share a frame.
	frame func(buf []byte, slots []slot) []byte

	// In AMQP 1.0, messages and frames are counted from 0 on each session.
	taken, frames uint32
	mostFrames    uint32 // of one message
}

// slot has the offsets of a message's start, label, body and end. The stamp's bytes are contiguous, in the body's first frame.
type slot struct {
	start, label, body, end int

	// Only for AMQP 1.0.
	id, tag int // offsets of four bytes each
	frames  uint32
}

// encoder appends the frames of a message. It returns the offsets of its parts in the result; the caller sets start and end.
type encoder func(dst []byte, r route, body []byte) ([]byte, slot)

const (
	// magazineSize is large enough that one write carries many messages, small enough to stay in a cache.
	magazineSize = 128 << 10
	// leastMagazine is for each of many producers, which share allMagazines.
	leastMagazine = 4 << 10
	allMagazines  = 32 << 20
	// sizedSlots is how many messages a distribution of sizes is made of at least.
	sizedSlots = 256
)

// newMagazine fills a magazine. Its first message is the producer's number first.
func newMagazine(w *Workload, routes []route, first uint64, encode encoder) *magazine {
	most := min(max(allMagazines/w.Producers, leastMagazine), magazineSize)
	count := len(routes)
	const around = 80 // what method, header and frames take
	typical := w.Size.Mean() + around
	for count*typical < most || count < len(w.Bodies) || !w.Size.fixed() && count < sizedSlots {
		count += len(routes)
	}
	// All bodies are to be sent equally often, unless that takes much more memory.
	for w.wholeBodies && count%len(w.Bodies) != 0 && count*typical < 4*most {
		count += len(routes)
	}
	m := &magazine{stamped: w.stamped(), inHeader: w.stampInHeader(), label: w.Label, slots: make([]slot, 0, count), next: int(first % uint64(count))}
	if w.wholeBodies {
		m.batch = most/typical + 1
		m.buf = make([]byte, 0, count*(typical+around))
	}
	content := newBody(w.Size.most())
	for i, size := range w.Size.sample(count) {
		var buf []byte
		var s slot
		switch r := routes[i%len(routes)]; {
		case w.wholeBodies:
			buf, s = w.encodeWhole(encode, m.buf, r, w.Bodies[i%len(w.Bodies)])
		case len(w.Bodies) > 0:
			copy(content, w.Bodies[i%len(w.Bodies)])
			fallthrough
		default:
			buf, s = encode(m.buf, r, content[:size])
		}
		s.start, s.end = len(m.buf), len(buf)
		m.buf, m.mostFrames = buf, max(m.mostFrames, s.frames)
		m.slots = append(m.slots, s)
	}
	return m
}

// newBody returns a body that is not all zeros, since a broker may compress it.
func newBody(size int) []byte {
	body := make([]byte, size)
	for i := range body {
		body[i] = byte(i*7 + i>>8)
	}
	return body
}

// properties returns the properties of the messages that take a route.
func (w *Workload) properties(r route) amqp.Properties {
	p := amqp.Properties{Headers: amqp.Table{}, ContentType: w.contentType}
	maps.Copy(p.Headers, r.headers)
	maps.Copy(p.Headers, w.Headers)
	if w.Persistent {
		p.DeliveryMode = amqp.Persistent
	}
	if w.Label != nil {
		w.Label.reserve(&p)
	}
	if len(p.Headers) == 0 {
		p.Headers = nil
	}
	return p
}

// take returns the next messages as they go to the wire, and how many they are: at most limit, and as
// many as lie together. stamps returns the stamp of each. The frames are valid until the
// next call.
func (m *magazine) take(limit int, stamps func(i int) stamp) (frames []byte, n int) {
	n = min(limit, len(m.slots)-m.next)
	if m.batch > 0 {
		n = min(n, m.batch)
	}
	first := m.next
	if m.inHeader {
		for i := range n {
			stamps(i).putDigits(m.buf[m.slots[first+i].body:])
		}
	} else if m.stamped {
		for i := range n {
			stamps(i).put(m.buf[m.slots[first+i].body:])
		}
	}
	if m.label != nil {
		for i := range n {
			m.label.put(m.buf[m.slots[first+i].label:], stamps(i).sequence)
		}
	}
	if m.mostFrames > 0 {
		m.number(m.slots[first : first+n])
	}
	frames = m.buf[m.slots[first].start:m.slots[first+n-1].end]
	if m.frame != nil {
		frames = m.frame(m.buf, m.slots[first:first+n])
	}
	m.next = (first + n) % len(m.slots)
	return frames, n
}

// number gives the next transfers their delivery ids and tags.
func (m *magazine) number(slots []slot) {
	for i := range slots {
		s := &slots[i]
		binary.BigEndian.PutUint32(m.buf[s.id:], m.taken)
		binary.BigEndian.PutUint32(m.buf[s.tag:], m.taken)
		m.taken++
		m.frames += s.frames
	}
}
