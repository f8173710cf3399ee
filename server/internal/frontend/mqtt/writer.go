package mqtt

import (
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// writer holds the state that a connection needs while it writes. Writers are pooled by the server.
type writer struct {
	frontend.Output
	conn *conn

	frames     []byte
	deliveries []queue.Delivery
	terms      message.MQTT
	publish    mqtt.Publish
	properties mqtt.Properties
	matched    []*subscription
	copies     []*subscription // a part of matched; see overlap.go
	ids        []uint32

	copiesSent int32 // of the first delivery that is still to be sent; see overlap.go

	settled  []queue.Tag // deliveries to ack: sent with QoS 0
	filtered []queue.Tag // deliveries that the client does not want or may not read
	needs    segment.LSN // the gathered bytes may be sent once this record is safe
	spliced  int         // gathered bytes that are not in Buf
	counted  int32       // client memory in bytes; see buffers.go
}

// writeSize is how much is gathered for one write, unless nothing more is waiting.
const writeSize = 64 << 10

// borrowWriter takes a writer from the pool. The caller must have set writing.
func (c *conn) borrowWriter() *writer {
	w, ok := c.server.writers.Get().(*writer)
	if !ok {
		w = new(writer)
	}
	w.conn, w.needs = c, 0
	w.Bind(&c.Conn)
	return w
}

func (w *writer) returnToPool() {
	s := w.conn.server
	w.conn.recount(&w.counted, 0)
	if w.conn = nil; cap(w.frames) > writeSize {
		w.frames = nil
	}
	clear(w.deliveries)
	clear(w.matched)
	w.copies = nil
	w.Idle()
	w.Bind(nil)
	s.writers.Put(w)
}

// write writes until no more output can be sent.
func (c *conn) write() { c.borrowWriter().run() }

// run writes until no more output can be sent, and returns the writer to the pool.
func (w *writer) run() {
	if w.take() {
		w.flushAll()
	} else {
		w.returnToPool()
	}
}

// flushAll writes the output already taken, and continues until the outbox is empty.
func (w *writer) flushAll() {
	for more := true; more; more = w.take() {
		w.encode(writeSize)
		w.sendRetained()
		w.flush(w.Flush)
	}
	w.returnToPool()
}

// encode encodes the output taken from the outbox, and writes whenever atOnce bytes are buffered.
func (w *writer) encode(atOnce int) {
	w.gather(w.frames, nil)
	for i := range w.deliveries {
		if w.View.WantsPrefetch() {
			w.prefetch(w.deliveries[i:])
		}
		if !w.delivery(&w.deliveries[i]) {
			w.putBack(w.deliveries[i:])
			break
		}
		w.copiesSent = 0
		if w.gathered() >= atOnce {
			w.flush(w.FlushFull)
		}
	}
}

func (w *writer) prefetch(ds []queue.Delivery) {
	w.Prefetch(&ds[0], len(w.deliveries), func(yield func(segment.LSN) bool) {
		for i := range ds {
			if !yield(ds[i].LSN) {
				return
			}
		}
	})
}

// gather adds a body, or other bytes that stay valid until the next flush. It does not copy large ones, so a client that does not read
// holds no copy of them. Output that [conn.SendNow] takes is always copied.
func (w *writer) gather(piece []byte, d *queue.Delivery) {
	if len(piece) > frontend.SpliceFrom && w.ShouldSplice(len(piece)) {
		w.Splice(piece, d)
		w.spliced += len(piece)
	} else {
		w.Buf = append(w.Buf, piece...)
	}
}

// gathered returns the size of the next write.
func (w *writer) gathered() int { return len(w.Buf) + w.spliced }

// take moves the pending output from the outbox to the writer. If there is none, it clears writing and returns false.
func (w *writer) take() bool {
	o := &w.conn.out
	o.mu.Lock()
	defer o.mu.Unlock()
	return w.takeLocked()
}

func (w *writer) takeLocked() bool {
	o := &w.conn.out
	messages := o.hasMessagesLocked()
	if len(o.mu.frames) == 0 && !messages || w.Failed() {
		// An idle connection keeps capacity for one reply and one message.
		if o.mu.writing = false; cap(o.mu.frames) > 8 || w.Failed() {
			o.mu.frames = nil
		}
		if len(o.mu.deliveries) == 0 && cap(o.mu.deliveries) > 1 {
			o.mu.deliveries = nil
		}
		o.recountLocked(w.conn)
		if o.mu.ended != nil {
			close(o.mu.ended)
			o.mu.ended = nil
		}
		return false
	}
	w.frames, o.mu.frames = o.mu.frames, w.frames[:0]
	clear(w.deliveries)
	w.deliveries = w.deliveries[:0]
	if messages {
		w.deliveries, o.mu.deliveries = o.mu.deliveries, w.deliveries
		w.copiesSent, o.mu.copiesSent = o.mu.copiesSent, 0
	}
	return true
}

// putBack returns deliveries to the outbox, where they wait until an in-flight message completes.
func (w *writer) putBack(rest []queue.Delivery) {
	o := &w.conn.out
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.deliveries, o.mu.copiesSent = slices.Insert(o.mu.deliveries, 0, rest...), w.copiesSent
}

// delivery appends a message from a queue. It returns false if an in-flight message must complete first.
func (w *writer) delivery(d *queue.Delivery) bool {
	if w.conn.Client.Outlet.LeftToNextLeader(d) {
		w.Count(d)
		return true
	}
	sent, err := false, error(nil)
	err = w.View.Read(d.LSN, func(r segment.Record) error {
		p, err := r.Publish()
		if err != nil {
			return err
		}
		sent = w.message(&p, r, d, retained{})
		return nil
	})
	if err != nil {
		w.Undeliverable(d, err)
		sent = true
	}
	if sent {
		w.Count(d)
	}
	return sent
}

// message appends a message to the buffer if the client should receive it. d is nil for a retained message. It returns
// false if an in-flight message must complete first, or the connection is closing.
func (w *writer) message(p *segment.Publish, r segment.Record, d *queue.Delivery, kept retained) bool {
	c, m := w.conn, &w.publish
	now := c.server.broker.Now()
	if !w.terms.Read(p, r, now, c.version == mqtt.V5) {
		w.cannotSend(d, "the routing key is not a valid topic")
		return true
	}
	qos, retain, wanted := w.subscribed(d, kept.of)
	if qos = w.qosFor(qos); !wanted || qos == 0 && (w.missed(d) || kept.again) {
		w.filtered = appendUnsettled(w.filtered, d)
		return true
	}
	if allowed, err := c.mayReceive(d, w.terms.Topic); err != nil {
		c.out.halt()
		return false
	} else if !allowed {
		w.withhold(d)
		return true
	}
	*m = mqtt.Publish{QoS: qos, Retain: retain, Dup: kept.again, Topic: w.terms.Topic, Properties: w.terms.Properties}
	if c.version == mqtt.V5 && len(w.ids) > 0 {
		w.properties = append(w.properties[:0], w.terms.Properties...)
		for _, id := range w.ids {
			w.properties = w.properties.AppendNumber(mqtt.SubscriptionID, id)
		}
		m.Properties = w.properties
	}
	if !c.fits(m, len(w.terms.Payload)) {
		w.cannotSend(d, "the message exceeds the client's maximum packet size")
		return true
	}
	// The identifier is derived from the LSN, so the client recognizes a resent message even after a crash.
	m.ID = uint16(1 + r.LSN()%math.MaxUint16)
	if len(w.copies) > 0 {
		if !w.sendCopies(m, d) {
			return false
		}
	} else if m.QoS > 0 && !w.number(m, d, kept, 0) {
		return false
	}
	if m.QoS == 0 {
		w.settled = appendUnsettled(w.settled, d)
	}
	// If a power cut or a change of leader lost the record, the publisher's resend of a QoS 2 message would become a second message, and
	// the client would know a retained message that the next leader does not have.
	if m.QoS == 2 && c.stored || c.server.cfg.Clustered && (m.QoS == 2 || d == nil) {
		w.needs = max(w.needs, r.LSN())
	}
	if m.QoS == 2 && d != nil && d.Consumer.Tag != "" {
		if err := w.claim(m, w.terms.Payload, d); err != nil {
			why := &ending{code: mqtt.ImplementationError, text: err.Error(), cause: err}
			if fault := quotaError(err); fault != nil {
				why.code = fault.Code
			}
			c.Interrupt(why)
			return true
		}
	}
	if d != nil {
		w.Trace(d, r)
	}
	w.appendPacket(m, d)
	return true
}

// appendPacket appends a PUBLISH with the payload in w.terms.
func (w *writer) appendPacket(m *mqtt.Publish, d *queue.Delivery) {
	c := w.conn
	c.server.sent.packets.Add(1)
	c.server.sent.message(len(w.terms.Payload))
	if c.named != nil && c.fits(m, len(w.terms.Payload)+aliasSize) {
		w.properties = append(w.properties[:0], m.Properties...)
		m.Topic, m.Properties = c.named.name(m.Topic, w.properties)
	}
	w.Buf = mqtt.AppendPublishHead(w.Buf, c.version, m, len(w.terms.Payload))
	w.gather(w.terms.Payload, d)
}

// cannotSend disposes of a message that the client cannot be sent. A group's message stays for other consumers. MQTT requires a session
// to discard its own, but a policy may dead-letter it.
func (w *writer) cannotSend(d *queue.Delivery, why string) {
	c, outcome := w.conn, queue.Unsent
	if d == nil || d.Consumer.Tag == "" {
		c.drop(why, w.terms.Topic)
		outcome = queue.Undeliverable
	}
	if d != nil && !d.Consumer.NoAck {
		c.Client.SettleNow(c.channel, []queue.Tag{d.Tag}, outcome)
	}
}

// aliasSize is the most bytes that a topic alias adds to a packet.
const aliasSize = 4

// fits reports whether a message with the given payload size fits the client's maximum packet size.
func (c *conn) fits(m *mqtt.Publish, size int) bool {
	return c.maxPacketSize == 0 || mqtt.PublishSize(c.version, m, size) <= int(c.maxPacketSize)
}

// number records a message and its twins as in flight. It returns false if there is no room for all, or one of their packet identifiers
// is in use.
func (w *writer) number(m *mqtt.Publish, d *queue.Delivery, kept retained, twins int) bool {
	o := &w.conn.out
	o.mu.Lock()
	defer o.mu.Unlock()
	// The window may have shrunk since the twins were counted.
	blocked := o.mu.unfinished > 0 && o.mu.unfinished+twins >= w.windowLocked(m.QoS)
	for n := 0; n <= twins && !blocked; n++ {
		id := copyID(m.ID, n)
		_, used := o.mu.sent[id]
		blocked = used || m.QoS == 2 && w.releaseStaleLocked(id)
	}
	if blocked {
		o.mu.stuck = true
		return false
	}
	for n := twins; n > 0; n-- {
		o.beginLocked(copyID(m.ID, n), sent{qos: 2, isTwin: true})
	}
	one := sent{qos: m.QoS, retained: kept, twins: uint8(twins)}
	if d != nil && !d.Consumer.NoAck {
		one.tag, m.Dup = d.Tag, d.Redelivered && d.Consumer.Tag == "" // in a group, the earlier delivery may have gone to another member
	}
	o.beginLocked(m.ID, one)
	return true
}

// windowLocked returns how many messages may be in flight. QoS 2 messages go one by one while there is no memory to store their packet
// identifiers.
func (w *writer) windowLocked(qos uint8) int {
	if c := w.conn; qos == 2 && c.stored && c.Client.VHost().Memory.Objects.CheckMargin() != nil {
		return 1
	}
	return w.conn.out.mu.quota
}

// flush writes the gathered bytes with write, once they may be sent.
func (w *writer) flush(write func() int) {
	c, b := w.conn, w.conn.server.broker
	if w.gathered() > 0 && w.needs > b.Synced() && b.AwaitSafe(w.needs) != nil {
		w.Fail()
	}
	w.recount()
	c.server.sent.bytes.Add(uint64(write()))
	w.spliced = 0
	w.settle()
}

// settle acks the messages that the client will not ack.
func (w *writer) settle() {
	if len(w.settled) > 0 {
		w.conn.Client.SettleNow(w.conn.channel, w.settled, queue.Acked)
		w.settled = w.settled[:0]
	}
	if len(w.filtered) > 0 {
		w.conn.Client.SettleNow(w.conn.channel, w.filtered, queue.Filtered)
		w.filtered = w.filtered[:0]
	}
}

// appendUnsettled appends the tag of a delivery whose queue waits for an outcome. d is nil for a retained message.
func appendUnsettled(tags []queue.Tag, d *queue.Delivery) []queue.Tag {
	if d == nil || d.Consumer.NoAck {
		return tags
	}
	return append(tags, d.Tag)
}
