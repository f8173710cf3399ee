package amqp10

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/amqp1client"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

const (
	// flushSize is how many bytes Send buffers.
	flushSize = 256 << 10
	// blockedAfter is how long a wait for credit lasts before it is reported. Shorter ones are ordinary flow control.
	blockedAfter = time.Second
)

// DestinationConfig says where a destination sends.
type DestinationConfig struct {
	Address string
	Settled bool // the broker is not asked for outcomes
	Edits   Edits
}

// destination implements [forward.Destination]. Send number n has the delivery id n-1.
type destination struct {
	*link
	cfg      DestinationConfig
	feedback forward.Feedback

	// Owned by the goroutine that sends.
	converter converter
	editor    editor
	sends     uint64
	out       []byte // frames that are not written yet
	frames    []bool // for each of them, whether it begins a message

	mu struct {
		sync.Mutex
		transfers, windowEnd uint32 // the session's next-outgoing-id, and the id at which the broker's window ends
		count                uint64 // messages whose first frame has been written
		limit                uint32 // the count at which the credit is used up
	}
	closing atomic.Bool
	flowed  chan struct{} // signals that the credit or the window has changed
	done    chan struct{} // closed when the reader has returned
	err     error         // why it has; set before done is closed
}

// Send logs in and attaches a sending link. It takes over the socket, also if it fails.
func Send(ctx context.Context, socket net.Conn, uri spec.URI, feedback forward.Feedback, cfg DestinationConfig) (forward.Destination, error) {
	a := &wire.Attach{
		Role: wire.Sender, Source: &wire.Source{}, Target: &wire.Target{Terminus: wire.Terminus{Address: cfg.Address}},
		InitialDeliveryCount: wire.Some[uint32](0),
	}
	if cfg.Settled {
		a.SenderSettleMode = wire.Settled
	}
	l, err := openLink(ctx, socket, uri, a)
	if err != nil {
		return nil, err
	}
	d := &destination{link: l, cfg: cfg, feedback: feedback, flowed: make(chan struct{}, 1), done: make(chan struct{})}
	d.editor = editor{Edits: cfg.Edits, followsCopies: strings.HasPrefix(cfg.Address, "/exchange")}
	if d.mu.windowEnd = min(l.begin.IncomingWindow, amqp1client.Window); l.flow != nil {
		d.takeFlow(l.flow)
	}
	go d.read()
	return d, nil
}

// Send implements [forward.Destination].
func (d *destination) Send(m *forward.Message) (err error) {
	payload := m.Native
	if len(payload) == 0 {
		if payload, err = d.converter.encode(m); err != nil {
			return forward.Unsendable(err)
		}
	}
	d.prepareHop(m)
	if payload, err = d.editor.apply(payload); err != nil {
		return forward.Unsendable(err)
	}
	if limit := d.attach.MaxMessageSize; limit > 0 && uint64(len(payload)) > limit {
		return forward.Unsendable(fmt.Errorf("the message is larger than the broker's limit of %d bytes", limit))
	}
	// Millrace's limit is for the body, and what it announces to a shovel includes room for the other sections.
	if limit := int(d.attach.MaxMessageSize) - message.BridgedSections.Bytes; limit > 0 && len(payload) > limit && d.hasHops() && len(Stored(m).Body) > limit {
		return forward.Unsendable(fmt.Errorf("the body is larger than the broker's limit of %d bytes", limit))
	}
	var tag [8]byte
	binary.BigEndian.PutUint64(tag[:], d.sends)
	var frames uint32
	d.out, frames = d.AppendTransfers(d.out, 0, wire.Transfer{
		DeliveryID: wire.Some(uint32(d.sends)), DeliveryTag: tag[:], MessageFormat: wire.Some[uint32](0), Settled: wire.Some(d.cfg.Settled),
	}, payload)
	for i := range frames {
		d.frames = append(d.frames, i == 0)
	}
	if d.sends++; len(d.out) >= flushSize {
		return d.Flush()
	}
	return nil
}

// Flush implements [forward.Destination]. It waits for the broker's credit and window.
func (d *destination) Flush() error {
	for out, frames := d.out, d.frames; len(frames) > 0; {
		n := d.claim(frames)
		if n == 0 {
			if err := d.awaitFlow(); err != nil {
				return err
			}
			continue
		}
		size := 0
		for range n {
			size += int(wire.FrameSize(out[size:]))
		}
		if err := d.Write(out[:size]); err != nil {
			<-d.done // the broker may have said why
			return d.err
		}
		out, frames = out[size:], frames[n:]
	}
	d.out, d.frames = emptied(d.out), d.frames[:0]
	return nil
}

// claim returns how many of the frames may be written now, and charges them to the window and the credit.
func (d *destination) claim(frames []bool) (n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for ; n < len(frames) && int32(d.mu.windowEnd-d.mu.transfers) > 0; n++ {
		if frames[n] {
			if int32(d.mu.limit-uint32(d.mu.count)) <= 0 {
				break
			}
			d.mu.count++
		}
		d.mu.transfers++
	}
	return n
}

// awaitFlow waits for the broker's next flow.
func (d *destination) awaitFlow() error {
	timer := time.NewTimer(blockedAfter)
	defer timer.Stop()
	for {
		select {
		case <-d.flowed:
			return nil
		case <-d.done:
			return d.err
		case <-timer.C:
			d.feedback.Blocked("the broker grants no credit")
			defer d.feedback.Blocked("")
		}
	}
}

func (d *destination) read() {
	defer close(d.done)
	for d.err == nil {
		d.err = forward.Contain(d.readFrame)
	}
	if !d.closing.Load() {
		d.feedback.Fail(d.err)
	}
	d.HangUp() // which ends a write
}

func (d *destination) readFrame() error {
	if err := d.next(); err != nil {
		return err
	}
	switch d.body.Code {
	case wire.CodeDisposition:
		var outcome wire.Disposition
		if err := d.body.Disposition(&outcome); err != nil {
			return err
		}
		return d.settle(&outcome)
	case wire.CodeFlow:
		p, err := d.body.Performative()
		if err == nil {
			d.takeFlow(p.(*wire.Flow))
		}
		return err
	}
	return markEnd(d.unexpected())
}

// takeFlow notes the broker's window and credit (part 2, 2.5.6 and 2.6.7). Both of our counts began at 0.
func (d *destination) takeFlow(f *wire.Flow) {
	const most = 1 << 30 // so that serial numbers can be compared
	d.mu.Lock()
	d.mu.windowEnd = f.NextIncomingID.Value + min(f.IncomingWindow, most)
	if f.Handle.Set && f.LinkCredit.Set {
		d.mu.limit = f.DeliveryCount.Value + min(f.LinkCredit.Value, most)
	}
	d.mu.Unlock()
	chans.Signal(d.flowed)
}

// settle passes the broker's outcome on.
func (d *destination) settle(o *wire.Disposition) error {
	if o.Role != wire.Receiver || d.cfg.Settled || !o.Settled && (o.State.Code == 0 || o.State.Code == wire.CodeReceived) {
		return nil
	}
	d.mu.Lock()
	count := d.mu.count
	d.mu.Unlock()
	// Ids wrap around, so they are read as distances from the newest.
	newest := uint32(count - 1)
	first, last := uint64(newest-o.First), uint64(newest-o.Last.Or(o.First))
	if first >= count || last > first {
		return errors.New("the broker settled a message that was not sent")
	}
	d.feedback.Settle(count-first, count-last, d.refusalOf(&o.State))
	return nil
}

// Close implements [forward.Destination]. It waits for the broker's close, so that messages that were sent settled are not cut off.
func (d *destination) Close() {
	d.closing.Store(true)
	d.closeWithin(func() {
		if d.Conn.Send(0, &wire.Close{}) != nil {
			d.HangUp()
		}
		<-d.done
	})
}
