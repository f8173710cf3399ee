package mqtt

import (
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// outbox is what a connection has to send, and what it has sent and is yet to be acknowledged. Anybody may add to it at any time. Who
// adds to it starts the writer if there is none, and the writer ends when nothing is left.
type outbox struct {
	mu struct {
		sync.Mutex
		frames     []byte // ready packets, which go before all messages
		deliveries []queue.Delivery
		retained   []retained
		answers    []answer // wait for a sync, in the order of their numbers

		sent       map[uint16]sent // messages of QoS 1 and 2 that are not finished, by packet identifier
		unfinished int             // how many, those that wait for a sync after PUBCOMP among them
		owed       int             // publishes of the client's that have no last answer yet

		quota   int  // for unfinished
		stuck   bool // the next message waits until one is finished
		writing bool
		closed  bool // nothing is added any more
		ended   chan struct{}
	}
}

// sent is a message that the client has been sent and has not finished.
type sent struct {
	tag      queue.Tag // 0 if it is of no queue, or of none any more
	qos      uint8
	claimed  bool     // the session keeps its packet: see claim.go
	released bool     // PUBREL has been sent, or will be after a sync
	retained retained // what it is, if it is of no queue
}

// answer is a packet that waits for a sync.
type answer struct {
	seq   uint64 // of what was published or remembered
	ack   mqtt.Ack
	frees uint16 // an identifier of ours that may be used again; then nothing is sent
}

// add appends packets.
func (o *outbox) add(c *conn, encode func(dst []byte) []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.mu.closed {
		o.mu.frames = encode(o.mu.frames)
		c.server.sent.packets.Add(1)
		o.writeLocked(c)
	}
}

// backedUp reports whether so many answers wait that no more requests should be read.
func (o *outbox) backedUp(c *conn) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.mu.frames) > frontend.MaxReplyBytes || len(o.mu.answers) > c.server.cfg.ReceiveMaximum+o.mu.quota
}

// beginLocked notes a message that is sent and not finished.
func (o *outbox) beginLocked(id uint16, one sent) {
	if o.mu.sent == nil {
		o.mu.sent = make(map[uint16]sent)
	}
	o.mu.sent[id] = one
	o.mu.unfinished++
}

// writeLocked makes sure that somebody writes.
func (o *outbox) writeLocked(c *conn) {
	if !o.mu.writing {
		o.mu.writing = true
		go c.write()
	}
}

// addLast appends the last packet, if there is one, and lets nothing follow. Messages that are not sent yet will not be.
func (o *outbox) addLast(c *conn, encode func(dst []byte) []byte) {
	c.LimitWrites(frontend.LingerTimeout)
	o.mu.Lock()
	defer o.mu.Unlock()
	if encode != nil && !o.mu.closed {
		o.mu.frames = encode(o.mu.frames)
	}
	o.mu.closed = true
	if len(o.mu.frames) > 0 {
		o.writeLocked(c)
	}
}

// wait returns when nobody writes any more.
func (o *outbox) wait() {
	o.mu.Lock()
	if !o.mu.writing {
		o.mu.Unlock()
		return
	}
	if o.mu.ended == nil {
		o.mu.ended = make(chan struct{})
	}
	ended := o.mu.ended
	o.mu.Unlock()
	<-ended
}

// await has a packet sent when the broker has confirmed a number.
func (o *outbox) await(a answer) {
	o.mu.Lock()
	o.mu.answers = append(o.mu.answers, a)
	o.mu.Unlock()
}

// ack sends an answer that waits for nothing.
func (o *outbox) ack(c *conn, a mqtt.Ack) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ackLocked(c, a)
}

func (o *outbox) ackLocked(c *conn, a mqtt.Ack) {
	if o.noteAckLocked(c, a); !o.mu.closed {
		o.writeLocked(c)
	}
}

func (o *outbox) noteAckLocked(c *conn, a mqtt.Ack) {
	if o.mu.closed {
		return
	}
	o.mu.frames = mqtt.AppendAck(o.mu.frames, c.version, a)
	c.server.sent.packets.Add(1)
	if a.Type == mqtt.PUBACK || a.Type == mqtt.PUBCOMP || a.Type == mqtt.PUBREC && a.Code.Failed() {
		o.mu.owed = max(0, o.mu.owed-1)
	}
}

// finishLocked makes an identifier free, and room for another message.
func (o *outbox) finishLocked(c *conn, id uint16) {
	if _, ok := o.mu.sent[id]; !ok {
		return
	}
	delete(o.mu.sent, id)
	o.mu.unfinished--
	if o.mu.stuck {
		o.mu.stuck = false
		o.writeLocked(c)
	}
}

// Confirm implements [broker.Sink]: answers go out that stand on the sync that it tells of.
func (c *conn) Confirm(_ uint16, seq uint64, _ bool) {
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	n := 0
	for ; n < len(o.mu.answers) && o.mu.answers[n].seq <= seq; n++ {
		if a := &o.mu.answers[n]; a.frees != 0 {
			o.finishLocked(c, a.frees)
		} else {
			o.noteAckLocked(c, a.ack)
		}
	}
	o.mu.answers = slices.Delete(o.mu.answers, 0, n)
}

// Deliver implements [broker.Sink].
func (c *conn) Deliver(ds []queue.Delivery) {
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.closed {
		return
	}
	o.mu.deliveries = append(o.mu.deliveries, ds...)
}

// Refuse implements [broker.Sink]. The reader has told the client already.
func (c *conn) Refuse(uint16, uint64) {}

// Cancel implements [broker.Sink]: without its queue a session does not get what it has subscribed, so the client must begin anew.
func (c *conn) Cancel(uint16, string) {
	c.Interrupt(&ending{code: mqtt.AdministrativeAction, text: "the queue of the session has been deleted"})
}

// CloseSession implements [broker.Sink].
func (c *conn) CloseSession(_ *queue.Session, why *refusal.Error) { c.CloseConnection(why) }

var _ broker.Sender = (*conn)(nil)
