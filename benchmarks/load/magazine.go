package load

import (
	"maps"

	"github.com/millrace-mq/millrace/server/amqp"
)

// magazine holds a producer's messages encoded for the wire, over and over: sending needs neither
// encoding nor copying, only a new stamp in each body. Its slots are used in turn; their number is a
// multiple of the number of routes, so that the slots and the routes of the messages keep in step.
type magazine struct {
	buf     []byte
	slots   []slot
	next    int // the slot of the next message
	stamped bool
	label   *Label // nil for none
}

// slot has the offsets of a message's start, label, body and end. The stamp's bytes are contiguous, in the body's first frame.
type slot struct{ start, label, body, end int }

const (
	// magazineSize is large enough that one write carries many messages, small enough to stay in a cache.
	magazineSize = 128 << 10
	// leastMagazine is for each of many producers, which share allMagazines.
	leastMagazine = 4 << 10
	allMagazines  = 32 << 20
	// sizedSlots is how many messages a distribution of sizes is made of at least.
	sizedSlots = 256
)

// newMagazine fills a magazine for a channel. Its first message is the producer's number first.
func newMagazine(w *Workload, routes []route, channel uint16, first uint64, frameMax uint32) *magazine {
	most := min(max(allMagazines/w.Producers, leastMagazine), magazineSize)
	count := len(routes)
	const around = 80 // what method, header and frames take
	for typical := w.Size.Mean() + around; count*typical < most || !w.Size.fixed() && count < sizedSlots; {
		count += len(routes)
	}
	m := &magazine{stamped: w.stamped(), label: w.Label, slots: make([]slot, 0, count), next: int(first % uint64(count))}
	content := make([]byte, w.Size.most())
	for i := range content { // not all zeros, for brokers that compress
		content[i] = byte(i*7 + i>>8)
	}
	for i, size := range w.Size.sample(count) {
		r := routes[i%len(routes)]
		properties := w.properties(r)
		header := amqp.AppendHeader(nil, uint64(size), &properties)
		s := slot{start: len(m.buf)}
		m.buf = amqp.AppendMethod(m.buf, channel, &amqp.BasicPublish{Keys: amqp.MakeKeys(w.exchangeName(), r.key)})
		if w.Label != nil {
			s.label = len(m.buf) + amqp.FrameHeadSize + w.Label.offsetIn(header)
		}
		s.body = len(m.buf) + len(header) + amqp.FrameOverhead + amqp.FrameHeadSize
		m.buf = amqp.AppendContent(m.buf, channel, header, content[:size], frameMax)
		s.end = len(m.buf)
		m.slots = append(m.slots, s)
	}
	return m
}

// properties returns the properties of the messages that take a route.
func (w *Workload) properties(r route) amqp.Properties {
	p := amqp.Properties{Headers: amqp.Table{}}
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
// many as lie together. stamps tells what each one's body is to say. The octets are valid until the
// next call.
func (m *magazine) take(limit int, stamps func(i int) stamp) (octets []byte, n int) {
	n = min(limit, len(m.slots)-m.next)
	first := m.next
	if m.stamped {
		for i := range n {
			stamps(i).put(m.buf[m.slots[first+i].body:])
		}
	}
	if m.label != nil {
		for i := range n {
			m.label.put(m.buf[m.slots[first+i].label:], stamps(i).sequence)
		}
	}
	octets = m.buf[m.slots[first].start:m.slots[first+n-1].end]
	m.next = (first + n) % len(m.slots)
	return octets, n
}
