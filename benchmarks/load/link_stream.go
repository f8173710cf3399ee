package load

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// linkStream speaks the stream protocol for a link. That has one end, whose publisher or subscription has the id 0.
type linkStream struct {
	*link
	conn     *streamclient.Conn
	unpacked bytes.Buffer
	closing  bool
	from     uint64 // the offset at which the subscription resumed
}

const (
	// streamCredit is the number of chunks that may be on their way to a consumer, as in the official clients.
	streamCredit = 10
	// publishHead is the size of a Publish frame before its entries.
	publishHead = wire.HeadSize + 5
)

func newLinkStream(conn *streamclient.Conn) *link {
	l := &linkStream{link: &link{conn: conn}, conn: conn}
	l.protocol = l
	return l.link
}

func (l *linkStream) openConsumer(c *consumer, _ *Workload) error {
	start := wire.Start{Kind: wire.StartFirst}
	if l.from = c.offset; l.from > 0 {
		start = wire.Start{Kind: wire.StartOffset, Value: l.from}
	}
	_, err := l.conn.Call(wire.Subscribe, uint8(0), c.queue, start, uint16(0), 0)
	return err
}

// openProducer needs one route, because a publisher belongs to one stream.
func (l *linkStream) openProducer(p *producer, w *Workload, routes []route) error {
	if len(routes) > 1 {
		return errors.New("the stream protocol needs at least as many producers as queues")
	}
	p.magazine = newMagazine(w, routes, p.first, encodeEntry)
	p.magazine.frame = publishFramer(l.conn.FrameMax)
	_, err := l.conn.Call(wire.DeclarePublisher, uint8(0), "", routes[0].key)
	return err
}

// encodeEntry appends room for a publishing id, and a message with one data section.
func encodeEntry(dst []byte, r route, body []byte) ([]byte, slot) {
	section := binary.BigEndian.AppendUint32(slices.Concat(appendApplicationProperties(nil, r), dataSection), uint32(len(body)))
	dst = append(binary.BigEndian.AppendUint32(append(dst, make([]byte, 8)...), uint32(len(section)+len(body))), section...)
	return append(dst, body...), slot{body: len(dst)}
}

// dataSection begins a data section of AMQP 1.0 whose length has four bytes.
var dataSection = []byte{0x00, 0x53, 0x75, 0xb0}

// publishFramer returns a [magazine.frame] that numbers entries from 1, and puts them into as few frames as possible.
func publishFramer(frameMax int) func([]byte, []slot) []byte {
	var out []byte
	var id uint64
	return func(buf []byte, slots []slot) []byte {
		for out = out[:0]; len(slots) > 0; {
			n, start := 0, len(out)
			for ; n == 0 || n < len(slots) && publishHead+slots[n].end-slots[0].start <= frameMax; n++ {
				id++
				binary.BigEndian.PutUint64(buf[slots[n].start:], id)
			}
			out = binary.BigEndian.AppendUint32(append(wire.Begin(out, wire.Publish, 1), 0), uint32(n))
			out, slots = wire.End(append(out, buf[slots[0].start:slots[n-1].end]...), start), slots[n:]
		}
		return out
	}
}

func (l *linkStream) subscribe() error {
	for id := range l.ends { // only consumers have been opened yet
		l.out = wire.Append(l.out, wire.Credit, uint8(id), uint16(streamCredit))
	}
	return l.send()
}

// subscribed has nothing to wait for, because credit gets no answer.
func (l *linkStream) subscribed() error { return nil }

func (l *linkStream) frames() (done bool, err error) {
	for {
		f, ok, err := l.conn.Next()
		if !ok || f.Key == wire.Close|wire.Response {
			return ok, err
		}
		if err := cmp.Or(l.handle(&f), f.Err()); err != nil {
			return false, err
		}
	}
}

// handle takes a frame for the link's only end.
func (l *linkStream) handle(f *wire.Frame) (err error) {
	switch e := l.ends[0].(type) {
	case *consumer:
		if f.Key == wire.Deliver {
			return l.deliver(e, f)
		}
	case *producer:
		if f.Key == wire.PublishConfirm {
			f.Uint8()
			for n := f.Count(8, math.MaxInt32); n > 0 && err == nil; n-- {
				err = e.settle(f.Uint64(), false)
			}
			return err
		}
		if f.Key == wire.DeletePublisher|wire.Response && !e.ended.Swap(true) {
			close(e.moved)
			return nil
		}
	}
	return streamclient.Unexpected(f)
}

func (l *linkStream) deliver(c *consumer, f *wire.Frame) error {
	if id := f.Uint8(); !l.closing {
		l.out = wire.Append(l.out, wire.Credit, id, uint16(1))
	}
	chunk, entries := f.Chunk()
	if err := f.Err(); err != nil {
		return permanent{fmt.Errorf("a chunk of %s is damaged: %w", c.queue, err)}
	}
	known := excess(l.from, chunk.First) // a subscription begins with a whole chunk
	c.offset = max(c.offset, chunk.First+uint64(chunk.Messages))
	return bundle.EachMessage(entries, &l.unpacked, func(message []byte) {
		if known > 0 {
			known--
			return
		}
		c.head = message[min(len(dataSection)+4, len(message)):]
		if c.mark != nil {
			c.head = findStamp(&c.headRoom, c.mark, message)
		}
		c.message()
	})
}

// acknowledge is never called: chunks need no ack.
func (l *linkStream) acknowledge(*consumer) {}

func (l *linkStream) conclude(*producer) error {
	return l.conn.Send(wire.DeletePublisher, uint32(1), uint8(0))
}

func (l *linkStream) wind() error {
	l.conn.SetTimeout(client.CallTimeout)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closing = true
	return l.conn.Send(wire.Close, uint32(1), wire.OK, "")
}

// streamWindow is the window of a workload that has none, because the stream protocol confirms every message.
const streamWindow = 200_000

// OverStreams makes the workload use streams and the stream protocol.
func (w *Workload) OverStreams() {
	arguments := amqp.Table{"x-queue-type": "stream"}
	maps.Copy(arguments, w.Arguments)
	w.Stream, w.Persistent, w.AutoAck, w.Window, w.Arguments = true, true, true, cmp.Or(w.Window, streamWindow), arguments
}

// broadcasts reports whether each consumer of a queue gets all its messages.
func (w *Workload) broadcasts() bool { return w.Stream || w.mqtt || w.keepsConsumed() }

// readers returns how many consumers get each message of a queue. No queue has more than the first.
func (w *Workload) readers(queue int) uint64 {
	if w.broadcasts() {
		return uint64(max(w.consumersOn(queue), 1))
	}
	return 1
}

// Streams returns the named workloads of the stream protocol.
func Streams() []Workload {
	all := []Workload{
		define("S1", "stream-100", "100 B over the stream protocol, confirmed and consumed", func(w *Workload) {
			w.Messages, w.Size = 10_000_000, Bytes(100)
		}),
		define("S2", "stream-1k", "1 KiB over the stream protocol, confirmed and consumed", func(w *Workload) {
			w.Messages, w.Window = 1_000_000, 20_000
		}),
		define("S3", "stream-replay", "100 B over the stream protocol, confirmed: all published, then replayed", func(w *Workload) {
			w.Messages, w.Size, w.Mode = 10_000_000, Bytes(100), ModeBacklog
		}),
		define("S4", "stream-readers", "100 B over the stream protocol, to 100 readers of one stream", func(w *Workload) {
			w.Messages, w.Size, w.Consumers, w.PerDelivery = 300_000, Bytes(100), 100, true
		}),
	}
	for i := range all {
		all[i].OverStreams()
	}
	return all
}
