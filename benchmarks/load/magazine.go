package load

import (
	"cmp"
	"encoding/binary"
	"maps"

	"github.com/millrace-mq/millrace/benchmarks/internal/compose"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// magazine holds a producer's messages encoded for the wire, over and over: sending needs neither
// encoding nor copying, only a new stamp in each body. Its slots are used in turn; their number is a
// multiple of the number of routes, so that the slots and the routes of the messages keep in step.
// If templates make each message different, compose replaces the slots before each write.
type magazine struct {
	workload *Workload
	routes   []route
	encode   encoder
	stage    *Stage // whose sizes it has, in a schedule
	sizes    []int  // of the bodies, in turn
	pattern  []byte // of the bodies that are not given
	composed compose.Message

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
	m := &magazine{workload: w, routes: routes, encode: encode, stamped: w.stamped(), inHeader: w.stampInHeader(), label: w.Label}
	if w.content != nil {
		_ = w.content.Compose(&m.composed, compose.Place{}) // if this fails, messages vary, and compose reports it
	}
	m.fill(w.Size, first)
	return m
}

// fill encodes messages of these sizes. The next one has the sequence number next.
func (m *magazine) fill(size Sizes, next uint64) {
	w, routes := m.workload, len(m.routes)
	most := min(max(allMagazines/w.Producers, leastMagazine), magazineSize)
	count := routes
	const around = 80 // what method, header and frames take
	typical := size.Mean() + around
	for count*typical < most || count < len(w.Bodies) || !size.fixed() && count < sizedSlots {
		count += routes
	}
	// All bodies are to be sent equally often, unless that takes much more memory.
	for w.WholeBodies && count%len(w.Bodies) != 0 && count*typical < 4*most {
		count += routes
	}
	m.buf, m.slots, m.next = m.buf[:0], make([]slot, 0, count), int(next%uint64(count))
	if w.WholeBodies {
		m.batch = most/typical + 1
		m.buf = make([]byte, 0, count*(typical+around))
	}
	m.sizes, m.pattern = size.sample(count), newBody(size.most())
	for i := range count {
		m.add(uint64(i))
	}
}

// add encodes a producer's nth message into a new slot.
func (m *magazine) add(n uint64) {
	w, r := m.workload, m.routes[n%uint64(len(m.routes))]
	body := m.pattern[:m.sizes[n%uint64(len(m.sizes))]]
	switch {
	case w.content.HasBody():
		body = m.composed.Body
	case w.WholeBodies:
		body = w.Bodies[n%uint64(len(w.Bodies))]
	case len(w.Bodies) > 0:
		copy(body, w.Bodies[n%uint64(len(w.Bodies))])
	}
	if w.content != nil {
		headers := maps.Clone(m.composed.Properties.Headers)
		if headers == nil {
			headers = amqp.Table{}
		}
		maps.Copy(headers, r.headers)
		r.headers, r.properties = headers, &m.composed.Properties
	}
	if w.content.HasKeys() {
		r.key = m.composed.Key
	}
	var buf []byte
	var s slot
	if w.WholeBodies || m.inHeader {
		buf, s = w.encodeWhole(m.encode, m.buf, r, body)
	} else {
		buf, s = m.encode(m.buf, r, body)
	}
	s.start, s.end = len(m.buf), len(buf)
	m.buf, m.mostFrames, m.slots = buf, max(m.mostFrames, s.frames), append(m.slots, s)
}

// compose replaces the slots by the next messages, at most limit of them.
func (m *magazine) compose(limit int, stamps func(i int) stamp) error {
	w := m.workload
	m.buf, m.slots, m.next = m.buf[:0], m.slots[:0], 0
	for i := 0; i < min(limit, cmp.Or(m.batch, limit)) && len(m.buf) < magazineSize; i++ {
		s := stamps(i)
		if err := w.content.Compose(&m.composed, compose.PlaceOf(int(s.producer), w.Producers, s.sequence)); err != nil {
			return permanent{err}
		}
		m.add(s.sequence)
	}
	return nil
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
	p := *cmp.Or(r.properties, &amqp.Properties{})
	p.Headers, p.ContentType = amqp.Table{}, cmp.Or(p.ContentType, w.contentType)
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
