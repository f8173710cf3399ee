package amqp091

import (
	"sync"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// outbox is what a connection has to send, in order: ready frames and deliveries. Anybody may add to it
// at any time; the connection's writer takes all of it at once.
//
// What is added is bounded at the source: deliveries by broker.Connection's room, replies by the reader,
// which stops at maxReplyBytes until the writer has caught up.
type outbox struct {
	mu struct {
		sync.Mutex
		outgoing
		closed  bool    // nothing is added any more
		notices notices // wait for the answers that the reader is making
	}
	// wake has a token when the writing goroutine is to look: something was added to an empty outbox, or it was closed.
	// Deliveries and confirms are noted without one: the broker says when to send them, see [broker.Sender].
	wake chan struct{}
	// drained has a token when the writer has taken what there was.
	drained chan struct{}
}

// notices are what a client is told without having asked. Programs wait for an answer first and only then take
// notices out of a channel, and some clients hand on nothing else until that is done. So when the reader comes to a method
// that it answers, notices wait here, whoever brings them: the end of a consumer for that answer, since its tag may be used
// again behind it, and confirms for all answers to what was read.
type notices struct {
	held              bool
	cancels, confirms outgoing
}

// A reader whose peer does not read its replies stops reading requests here. The items leave room for the
// deliveries that broker.Connection allows.
const (
	maxReplyBytes = 1 << 20
	maxItems      = 32 << 10
)

func (o *outbox) init() {
	o.wake = make(chan struct{}, 1)
	o.drained = make(chan struct{}, 1)
}

// add appends frames that encode writes to the end of a slice.
func (o *outbox) add(encode func(dst []byte) []byte) {
	o.mu.Lock()
	if o.mu.closed {
		o.mu.Unlock()
		return
	}
	o.addAndUnlock(encode)
}

func (o *outbox) addAndUnlock(encode func(dst []byte) []byte) {
	empty := len(o.mu.items) == 0
	o.mu.add(encode)
	o.mu.Unlock()
	if empty {
		signal(o.wake)
	}
}

// addContent adds frames that are encoded already, and the outbox's from now on: not under its lock, which
// the broker's deliveries wait for.
func (o *outbox) addContent(frames []byte) {
	o.mu.Lock()
	empty := len(o.mu.items) == 0
	if !o.mu.closed {
		o.mu.addContent(frames)
	}
	wake := empty && len(o.mu.items) > 0
	o.mu.Unlock()
	if wake {
		signal(o.wake)
	}
}

// method adds one method frame.
func (o *outbox) method(channel uint16, m amqp.Method) {
	o.add(func(dst []byte) []byte { return amqp.AppendMethod(dst, channel, m) })
}

// cancel adds a basic.cancel, or holds it until the method that is being handled is answered.
func (o *outbox) cancel(channel uint16, m *amqp.BasicCancel) {
	encode := func(dst []byte) []byte { return amqp.AppendMethod(dst, channel, m) }
	o.mu.Lock()
	switch {
	case o.mu.closed:
		o.mu.Unlock()
	case o.mu.notices.held:
		o.mu.notices.cancels.add(encode)
		o.mu.Unlock()
	default:
		o.addAndUnlock(encode)
	}
}

// confirm adds frames that confirm publishes, or holds them until all is answered that was read.
func (o *outbox) confirm(encode func(dst []byte) []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.mu.closed {
		o.confirmsLocked().add(encode)
	}
}

// confirmsLocked is where a confirm goes now.
func (o *outbox) confirmsLocked() *outgoing {
	if o.mu.notices.held {
		return &o.mu.notices.confirms
	}
	return &o.mu.outgoing
}

// confirmContent is confirm for a message that comes back before its confirm, as addContent wants it.
func (o *outbox) confirmContent(frames []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.mu.closed {
		o.confirmsLocked().addContent(frames)
	}
}

// hold makes notices wait.
func (o *outbox) hold() {
	o.mu.Lock()
	o.mu.notices.held = true
	o.mu.Unlock()
}

// release lets them out, and makes none wait any more.
func (o *outbox) release() {
	o.mu.Lock()
	o.mu.notices.held = false
	o.tellAndUnlock(&o.mu.notices.cancels, &o.mu.notices.confirms)
}

// answered says that the last method has been answered.
func (o *outbox) answered() {
	o.mu.Lock()
	o.tellAndUnlock(&o.mu.notices.cancels)
}

// closing says that a channel or the connection is about to be closed: no notice may follow.
func (o *outbox) closing() {
	o.mu.Lock()
	o.tellAndUnlock(&o.mu.notices.cancels, &o.mu.notices.confirms)
}

func (o *outbox) tellAndUnlock(lists ...*outgoing) {
	empty := len(o.mu.items) == 0
	for _, list := range lists {
		if !o.mu.closed {
			o.mu.append(list)
		}
		list.clear()
	}
	wake := empty && len(o.mu.items) > 0
	o.mu.Unlock()
	if wake {
		signal(o.wake)
	}
}

// deliver adds deliveries. A closed outbox drops them.
func (o *outbox) deliver(ds []queue.Delivery) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.closed {
		return
	}
	for i := range ds {
		o.mu.items = append(o.mu.items, item{delivery: ds[i]})
	}
}

// take moves all there is to out, whose storage the outbox goes on with. It returns false when there
// is nothing and nothing will come.
func (o *outbox) take(out *outgoing) bool {
	o.mu.Lock()
	o.takeLocked(out)
	closed := o.mu.closed
	o.mu.Unlock()
	signal(o.drained)
	return len(out.items) > 0 || !closed
}

func (o *outbox) takeLocked(out *outgoing) {
	clear(out.items)
	out.items, o.mu.items = o.mu.items, out.items[:0]
	out.frames, o.mu.frames = o.mu.frames, out.frames[:0]
	clear(out.blocks)
	out.blocks, o.mu.blocks = o.mu.blocks, out.blocks[:0]
	o.mu.blockBytes = 0
}

// takeLittle is take for who can send but a little, and deliveries only if so said. It returns false when there is something else.
func (o *outbox) takeLittle(out *outgoing, deliveries bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.mu.items) > littleItems || len(o.mu.frames) > spliceFrom || len(o.mu.blocks) > 0 || o.mu.closed {
		return false
	}
	for i := range o.mu.items {
		if it := &o.mu.items[i]; it.frames == 0 && (!deliveries || it.delivery.Size >= spliceFrom) {
			return false
		}
	}
	o.takeLocked(out)
	return true
}

// full reports whether the replies that wait are too many for the reader to go on.
func (o *outbox) full() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return (len(o.mu.frames)+o.mu.blockBytes > maxReplyBytes || len(o.mu.items) > maxItems) && !o.mu.closed
}

// close ends the outbox: what it holds is still sent, nothing more is added.
func (o *outbox) close() {
	o.mu.Lock()
	o.mu.closed = true
	o.mu.Unlock()
	signal(o.wake)
	signal(o.drained)
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
