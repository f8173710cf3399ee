package mqtt

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// writer is what a connection needs while it writes. It is borrowed from the server.
type writer struct {
	frontend.Output
	conn *conn

	frames     []byte
	deliveries []queue.Delivery
	terms      message.MQTT
	publish    mqtt.Publish
	properties mqtt.Properties
	wanting    []*subscription
	ids        []uint32

	settled []queue.Tag // by being sent, or since the client cannot have them
	needs   segment.LSN // the gathered bytes may be sent once this record is safe
}

// writeSize is how much is gathered for one write, unless nothing more is waiting.
const writeSize = 64 << 10

// borrowWriter returns a writer that whoever has set writing may use.
func (c *conn) borrowWriter() *writer {
	w, ok := c.server.writers.Get().(*writer)
	if !ok {
		w = new(writer)
	}
	w.conn, w.needs = c, 0
	w.Bind(&c.Conn)
	return w
}

func (w *writer) giveBack() {
	s := w.conn.server
	w.conn = nil
	clear(w.deliveries)
	clear(w.wanting)
	w.Idle()
	w.Bind(nil)
	s.writers.Put(w)
}

// write writes until nothing is left that can be sent.
func (c *conn) write() {
	if w := c.borrowWriter(); w.take() {
		w.goOn()
	} else {
		w.giveBack()
	}
}

// goOn writes what was taken, and then all that comes.
func (w *writer) goOn() {
	for more := true; more; more = w.take() {
		w.encode(writeSize)
		w.sendRetained()
		w.flush(w.Flush)
	}
	w.giveBack()
}

// encode encodes what was taken, and writes whenever it has gathered so much.
func (w *writer) encode(atOnce int) {
	w.Buf = append(w.Buf, w.frames...)
	for i := range w.deliveries {
		if !w.delivery(&w.deliveries[i]) {
			w.putBack(w.deliveries[i:])
			break
		}
		if len(w.Buf) >= atOnce {
			w.flush(w.FlushFull)
		}
	}
}

// take takes over what there is to send. It returns false if there is nothing: then there is no writer any more.
func (w *writer) take() bool {
	o := &w.conn.out
	o.mu.Lock()
	defer o.mu.Unlock()
	return w.takeLocked()
}

func (w *writer) takeLocked() bool {
	o := &w.conn.out
	messages := !o.mu.stuck && !o.mu.closed && len(o.mu.deliveries)+len(o.mu.retained) > 0
	if len(o.mu.frames) == 0 && !messages || w.Failed() {
		// An idle connection keeps room for one answer and one message.
		if o.mu.writing = false; cap(o.mu.frames) > 8 || w.Failed() {
			o.mu.frames = nil
		}
		if len(o.mu.deliveries) == 0 && cap(o.mu.deliveries) > 1 {
			o.mu.deliveries = nil
		}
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
	}
	return true
}

// putBack leaves messages for later: one that was sent before must be finished first.
func (w *writer) putBack(rest []queue.Delivery) {
	o := &w.conn.out
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.deliveries = slices.Insert(o.mu.deliveries, 0, rest...)
}

// delivery appends a message of a queue. It returns false if the client must finish another one first.
func (w *writer) delivery(d *queue.Delivery) bool {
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

// message appends a message to what is written, if the client may have it. It is of a queue, or d is nil and it is a retained one. It
// returns false if the client must finish another one first.
func (w *writer) message(p *segment.Publish, r segment.Record, d *queue.Delivery, kept retained) bool {
	c, m := w.conn, &w.publish
	settle := func() bool { // it is done with
		if d != nil && !d.Consumer.NoAck {
			w.settled = append(w.settled, d.Tag)
		}
		return true
	}
	now := c.server.broker.Now()
	if !w.terms.Read(p, r, now, c.version == mqtt.V5) {
		c.drop("its routing key is no legal topic", w.terms.Topic)
		return settle()
	}
	qos, retain, wanted := w.subscribed(d, kept.of)
	if !wanted {
		return settle()
	}
	*m = mqtt.Publish{QoS: min(w.terms.QoS, qos), Retain: retain, Dup: kept.again, Topic: w.terms.Topic, Properties: w.terms.Properties}
	if c.version == mqtt.V5 && len(w.ids) > 0 {
		w.properties = append(w.properties[:0], w.terms.Properties...)
		for _, id := range w.ids {
			w.properties = w.properties.AppendNumber(mqtt.SubscriptionID, id)
		}
		m.Properties = w.properties
	}
	if !c.takes(m, len(p.Body)) {
		if c.drop("it is larger than the client takes", m.Topic); d != nil && !d.Consumer.NoAck {
			c.Client.SettleNow(c.channel, []queue.Tag{d.Tag}, queue.Rejected) // a policy may want it as a dead letter
		}
		return true
	}
	if m.QoS == 0 {
		m.Dup = false
		settle()
	} else if !w.number(m, r.LSN(), d, kept) {
		return false
	}
	if m.QoS == 2 && c.stored {
		w.needs = max(w.needs, r.LSN()) // else a power cut could have its publisher repeat it as another message
	}
	if m.QoS == 2 && d != nil && d.Consumer.Tag != "" {
		if err := w.claim(m, p.Body, d); err != nil {
			c.Interrupt(&ending{code: mqtt.ImplementationError, text: err.Error()})
			return true
		}
	}
	if d != nil {
		w.Trace(d, r)
	}
	c.server.sent.packets.Add(1)
	c.server.sent.message(len(p.Body))
	if c.named != nil && c.takes(m, len(p.Body)+aliasSize) {
		w.properties = append(w.properties[:0], m.Properties...)
		m.Topic, m.Properties = c.named.name(m.Topic, w.properties)
	}
	w.Buf = append(mqtt.AppendPublishHead(w.Buf, c.version, m, len(p.Body)), p.Body...)
	return true
}

// aliasSize is by how much a topic alias can make a packet longer.
const aliasSize = 4

// takes reports whether a message with a payload of that size is small enough for the client.
func (c *conn) takes(m *mqtt.Publish, size int) bool {
	return c.largest == 0 || mqtt.PublishSize(c.version, m, size) <= int(c.largest)
}

// number gives a message its packet identifier. It is made of the record's number: if the message is sent again, be it after a crash,
// the client recognises it.
func (w *writer) number(m *mqtt.Publish, lsn segment.LSN, d *queue.Delivery, kept retained) bool {
	o := &w.conn.out
	m.ID = uint16(1 + lsn%(1<<16-1))
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, used := o.mu.sent[m.ID]; used || o.mu.unfinished >= o.mu.quota {
		o.mu.stuck = true
		return false
	}
	one := sent{qos: m.QoS, retained: kept}
	if d != nil && !d.Consumer.NoAck {
		one.tag, m.Dup = d.Tag, d.Redelivered && d.Consumer.Tag == "" // in a group another member may have had it
	}
	o.beginLocked(m.ID, one)
	return true
}

// sendRetained appends retained messages, as far as the client's quota allows.
func (w *writer) sendRetained() {
	o := &w.conn.out
	for {
		o.mu.Lock()
		if o.mu.stuck || o.mu.closed || len(o.mu.retained) == 0 {
			o.mu.Unlock()
			return
		}
		next := o.mu.retained[0]
		o.mu.Unlock()
		done := true
		_ = w.View.Read(next.record, func(r segment.Record) error { // if it is gone, another one has taken its place and was sent
			p, err := r.Publish()
			if err == nil && w.stillRetained(&p, r) {
				done = w.message(&p, r, nil, next)
			}
			return err
		})
		if !done {
			return
		}
		o.mu.Lock()
		if o.mu.retained = o.mu.retained[1:]; len(o.mu.retained) == 0 {
			o.mu.retained = nil
		}
		o.mu.Unlock()
		if len(w.Buf) >= writeSize {
			w.flush(w.Flush)
		}
	}
}

// flush writes the gathered bytes with write, once they may be sent.
func (w *writer) flush(write func() int) {
	c, b := w.conn, w.conn.server.broker
	if len(w.Buf) > 0 && w.needs > b.Synced() && b.AwaitSafe(w.needs) != nil {
		w.Fail()
	}
	c.server.sent.bytes.Add(uint64(write()))
	w.settle()
}

// settle acks the messages that the client will not ack.
func (w *writer) settle() {
	if len(w.settled) > 0 {
		w.conn.Client.SettleNow(w.conn.channel, w.settled, queue.Acked)
		w.settled = w.settled[:0]
	}
}
