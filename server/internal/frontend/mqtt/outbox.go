package mqtt

import (
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// outbox holds a connection's unsent output and its unacked messages. Any goroutine may add to it at any time. Adding
// starts the writer if none is running, and the writer exits when the outbox is empty.
type outbox struct {
	mu struct {
		sync.Mutex
		frames     []byte // encoded packets, sent before any messages
		deliveries []queue.Delivery
		backlog    *backlog // nil if no retained messages wait
		answers    []answer // replies that wait for a sync, in sequence order

		sent        map[uint16]sent // QoS 1 and 2 messages in flight, by packet identifier
		unfinished  int             // messages in flight, including those that wait for a sync after PUBCOMP
		pendingAcks int32           // the client's publishes that still need their final ack
		copiesSent  int32           // of the first of the deliveries; see overlap.go

		quota   int  // limit for unfinished
		stuck   bool // the next message must wait until one in flight completes
		writing bool
		closed  bool  // nothing more may be added
		counted int32 // client memory in bytes; see buffers.go
		ended   chan struct{}
	}
}

// sent is an outgoing message that the client has not fully acked.
type sent struct {
	tag      queue.Tag // 0 if the message is not, or no longer, in a queue
	qos      uint8
	claimed  bool     // the session stores its packet; see claim.go
	released bool     // PUBREL has been sent, or will be after a sync
	stale    bool     // not a message: the identifier stands for its block, see rewind.go
	pinged   bool     // a PINGREQ has arrived since the block was released
	isTwin   bool     // its PUBREL waits for the PUBREC of its message's last copy; see overlap.go
	twins    uint8    // how many copies wait for this one
	retained retained // identifies the message if it is a retained one
}

// answer is a reply that waits for a sync.
type answer struct {
	seq   uint64 // sequence number of the publish or state change
	ack   mqtt.Ack
	frees uint16 // if not 0, free this packet identifier of ours instead of sending ack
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

// backedUp reports whether so many replies are pending that the reader should stop reading requests.
func (o *outbox) backedUp(c *conn) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.recountLocked(c)
	return len(o.mu.frames) > frontend.MaxReplyBytes || len(o.mu.answers) > c.server.cfg.ReceiveMaximum+o.mu.quota
}

// beginLocked records a message as in flight.
func (o *outbox) beginLocked(id uint16, one sent) {
	if o.mu.sent == nil {
		o.mu.sent = make(map[uint16]sent)
	}
	o.mu.sent[id] = one
	o.mu.unfinished++
}

// writeLocked starts the writer if it is not running.
func (o *outbox) writeLocked(c *conn) {
	if !o.mu.writing {
		o.mu.writing = true
		go c.write()
	}
}

// addLast appends the final packet, if any, and closes the outbox. Unsent messages are not sent.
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

// wait blocks until the writer has exited.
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

// await queues a reply to be sent when the broker confirms its sequence number.
func (o *outbox) await(a answer) {
	o.mu.Lock()
	o.mu.answers = append(o.mu.answers, a)
	o.mu.Unlock()
}

// ack sends a reply without waiting for a sync.
func (o *outbox) ack(c *conn, a mqtt.Ack) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ackLocked(c, a)
}

func (o *outbox) ackLocked(c *conn, a mqtt.Ack) {
	o.noteAckLocked(c, a)
	if !o.mu.closed {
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
		o.mu.pendingAcks = max(0, o.mu.pendingAcks-1)
	}
}

// finishLocked frees a packet identifier, which makes room for another message.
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

// Confirm implements [broker.Sink]. It releases the replies that were waiting for this sync.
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
	o.recountLocked(c)
}

// Refuse implements [broker.Sink]. The reader has already handled the refusal.
func (c *conn) Refuse(uint16, uint64) {}

// Cancel implements [broker.Sink]. A session receives nothing without its queue, so the client must reconnect and start over.
func (c *conn) Cancel(uint16, string) {
	c.Interrupt(&ending{code: mqtt.AdministrativeAction, text: "the session's queue was deleted"})
}

// CloseSession implements [broker.Sink].
func (c *conn) CloseSession(_ *queue.Session, why *refusal.Error) { c.CloseConnection(why) }

var _ broker.Sender = (*conn)(nil)
