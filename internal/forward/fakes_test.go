package forward

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var (
	errCut     = errors.New("connection cut")
	errInvalid = errors.New("message is invalid")
	errFull    = errors.New("queue is full")
)

// world is a queue of numbered messages, a destination, and a link between them. It runs in a synctest bubble, and fails the test if
// the link acknowledges a message that the destination has not confirmed.
type world struct {
	t       *testing.T
	options Options
	meter   Meter
	size    func(n int) int // of a body

	// These are called with the lock held, and may be nil.
	dial       func() error                 // may refuse a connection to the destination
	answer     func(o *outlet, n int) error // may refuse a message, or cut the connection
	unsendable func(n int) bool             // called without the lock
	latency    func() time.Duration         // of a confirm

	mu         sync.Mutex
	changed    *sync.Cond
	deliveries []int // how often each message was delivered
	acked      []bool
	confirmed  []bool
	stored     []int // the destination's queue
	inlet      *inlet
	outlet     *outlet
	consumers  int // connections to the source so far
	acks       int // calls of Ack
}

func newWorld(t *testing.T, messages int) *world {
	w := &world{t: t, deliveries: make([]int, messages), acked: make([]bool, messages), confirmed: make([]bool, messages)}
	w.changed = sync.NewCond(&w.mu)
	w.options = Options{Meter: &w.meter, Prefetch: 50}
	w.size = func(int) int { return 8 }
	return w
}

// start runs the link. The returned function stops it, and returns its result.
func (w *world) start() (stop func() error) {
	ctx, cancel := context.WithCancel(w.t.Context())
	result := make(chan error, 1)
	go func() {
		result <- Retry(ctx, &w.meter, 0, func(ctx context.Context) error { return Run(ctx, w.openSource, w.openDestination, w.options) })
	}()
	stop = sync.OnceValue(func() error {
		cancel()
		return <-result
	})
	w.t.Cleanup(func() { _ = stop() })
	return stop
}

// pass lets fake time pass.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) do(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	w.changed.Broadcast()
}

// inlet is a connection to the source.
type inlet struct {
	*world
	prefetch int
	cursor   int
	unacked  []int
	tag      uint64 // of the last delivery
	err      error
}

func (w *world) openSource(context.Context) (Source, error) {
	in := &inlet{world: w, prefetch: w.meter.Prefetch(w.options.Prefetch)}
	w.do(func() { w.inlet, w.consumers = in, w.consumers+1 })
	return in, nil
}

func (in *inlet) Receive(m *Message) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	for ; in.err == nil; in.changed.Wait() {
		for in.cursor < len(in.acked) && in.acked[in.cursor] {
			in.cursor++
		}
		if in.cursor == len(in.acked) || len(in.unacked) == in.prefetch {
			continue
		}
		n := in.cursor
		in.cursor++
		in.tag++
		in.deliveries[n]++
		if in.options.Ack == NoAck {
			in.acked[n] = true
		} else {
			in.unacked = append(in.unacked, n)
		}
		m.Tag, m.Body = in.tag, append(binary.BigEndian.AppendUint64(m.Body, uint64(n)), make([]byte, in.size(n)-8)...)
		return nil
	}
	return in.err
}

func number(m *Message) int { return int(binary.BigEndian.Uint64(m.Body)) }

func (in *inlet) Ack(tag uint64) (err error) {
	in.do(func() {
		if err = in.err; err != nil {
			return
		}
		in.acks++
		left := int(in.tag - tag)
		for _, n := range in.unacked[:len(in.unacked)-left] {
			if in.acked[n] = true; !in.confirmed[n] && in.options.Ack == OnConfirm {
				in.t.Errorf("message %d was acknowledged before its confirm", n)
			}
		}
		in.unacked = in.unacked[len(in.unacked)-left:]
	})
	return err
}

func (in *inlet) Close() { in.do(func() { in.err = errCut }) }

// outlet is a connection to the destination.
type outlet struct {
	*world
	feedback Feedback
	buffered []int
	sent     uint64
	waiting  int // sends without an outcome
	err      error
}

func (w *world) openDestination(_ context.Context, feedback Feedback) (_ Destination, err error) {
	o := &outlet{world: w, feedback: feedback}
	w.do(func() {
		if w.dial != nil {
			err = w.dial()
		}
		if err == nil {
			w.outlet = o
		}
	})
	return o, err
}

func (o *outlet) Send(m *Message) error {
	if o.unsendable != nil && o.unsendable(number(m)) {
		return Unsendable(errInvalid)
	}
	o.buffered = append(o.buffered, number(m))
	return nil
}

func (o *outlet) Flush() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, n := range o.buffered {
		var refusal error
		if o.err == nil && o.answer != nil {
			refusal = o.answer(o, n)
		}
		if o.err != nil {
			break
		}
		if refusal == nil {
			o.stored = append(o.stored, n)
		}
		o.sent++
		o.waiting++
		o.confirmLater(o.sent, n, refusal)
	}
	o.buffered = o.buffered[:0]
	return o.err
}

func (o *outlet) confirmLater(send uint64, n int, refusal error) {
	latency := time.Millisecond
	if o.latency != nil {
		latency = o.latency()
	}
	time.AfterFunc(latency, func() {
		o.do(func() {
			if o.err == nil {
				o.waiting--
				o.confirmed[n] = o.confirmed[n] || refusal == nil
				o.feedback.Settle(send, send, refusal)
			}
		})
	})
}

// cut breaks the connection. The lock is held.
func (o *outlet) cut() {
	o.err = errCut
	o.feedback.Fail(errCut)
}

func (o *outlet) Close() { o.do(func() { o.err = errCut }) }
