package frontend

import (
	"bytes"
	"errors"
	"net"
	"time"
)

// At max-stored-bytes a connection is still read, because its acks and commits may be what frees the limit. AMQP 1.0 withdraws its
// publishers' credit. The other protocols cannot, so their publishes are postponed in memory, up to a bound. They are not confirmed yet.

const (
	// maxPostponed bounds the postponed bytes of a connection with unacked deliveries, and maxPostponedIdle those of any other.
	maxPostponed     = 64 << 20
	maxPostponedIdle = 1 << 20
	// postponedOverhead is the memory of a postponed frame besides its bytes.
	postponedOverhead = 64
)

// FrameClass says how a frame is treated while publishes are postponed.
type FrameClass uint8

// The classes of frames. Only a Settlement ever overtakes a frame of its own channel.
const (
	Command    FrameClass = iota // any frame of a channel that has no other class
	Publish                      // begins a message that takes space
	Content                      // continues a message
	Settlement                   // may overtake messages, but not commands
	Heartbeat                    // never waits
	Last                         // ends the connection, so it follows all other frames
)

// Classifier is a protocol whose frames [Conn.NextInput] can postpone.
type Classifier interface {
	// Classify describes the first frame of input. size is 0 if the frame is incomplete or malformed.
	Classify(input []byte) (channel uint16, class FrameClass, size int)
}

type postponedFrame struct {
	data    []byte
	channel uint16
	class   FrameClass
}

// postponed holds the frames that wait for max-stored-bytes. The reader owns it.
type postponed struct {
	frames   []postponedFrame // oldest first
	bytes    int
	waiting  map[uint16]int // frames by channel
	commands map[uint16]int // those among them that no settlement may overtake
	ending   bool           // no more input will be handled before them
	next     Input
}

// count adds a frame to the totals (1) or removes it (-1).
func (p *postponed) count(f postponedFrame, change int) {
	p.bytes += change * (len(f.data) + postponedOverhead)
	if p.waiting[f.channel] += change; f.class == Command || f.class == Settlement {
		p.commands[f.channel] += change
	}
}

func (p *postponed) pop() *Input {
	f := p.frames[0]
	p.frames[0], p.frames = postponedFrame{}, p.frames[1:]
	p.count(f, -1)
	p.next = Input{buf: f.data, end: len(f.data)}
	return &p.next
}

// Postponing reports whether the reader must take its next frame from NextInput. The client must have logged in.
func (c *Conn) Postponing() bool { return c.postponed != nil || c.limited && c.Client.StorageFull() }

// PostponedBytes returns the memory of the postponed frames.
func (c *Conn) PostponedBytes() int {
	if c.postponed == nil {
		return 0
	}
	return c.postponed.bytes
}

// EndInput says that nothing more will be read. If it returns true, the reader must still handle the frames of NextInput.
func (c *Conn) EndInput() bool {
	if c.postponed != nil {
		c.postponed.ending = true
	}
	return c.postponed != nil
}

// NextInput returns the input that begins with the next frame to handle. That is a postponed frame, or else in, from which it has taken
// the frames that must wait. Read returns [ErrWoken] when it is time to call again. NextInput calls flush before it waits.
func (c *Conn) NextInput(in *Input, protocol Classifier, flush func() error) (*Input, error) {
	if c.postponed == nil {
		c.postponed = &postponed{waiting: map[uint16]int{}, commands: map[uint16]int{}}
	}
	p, full := c.postponed, c.Client.StorageFull()
	for {
		switch {
		case len(p.frames) == 0:
		case !full || p.frames[0].class != Publish:
			return p.pop(), nil
		case p.ending && c.Client.HasUnacked(): // to wait would keep those deliveries from other consumers
			return p.pop(), nil
		case p.ending || !c.MayPostpone(p.bytes):
			if err := c.AwaitStorage(flush); err != nil {
				c.postponed = nil
				return nil, err
			}
			return p.pop(), nil
		}
		channel, class, size := protocol.Classify(in.Unread())
		behind := p.waiting[channel] > 0 && (class != Settlement || p.commands[channel] > 0)
		switch {
		case class == Last && len(p.frames) > 0:
			p.ending = true
		case size > 0 && class != Heartbeat && (behind || class == Publish && full):
			f := postponedFrame{bytes.Clone(in.Unread()[:size]), channel, class}
			p.frames = append(p.frames, f)
			p.count(f, 1)
			in.Advance(size)
		case len(p.frames) == 0:
			c.postponed = nil
			return in, nil
		default:
			c.PollStorage()
			return in, nil
		}
	}
}

// MayPostpone reports whether a connection that has postponed that many bytes may read more.
func (c *Conn) MayPostpone(bytes int) bool {
	return bytes < firstInput || c.Client.HasSpareMemory() && (bytes < maxPostponedIdle || bytes < maxPostponed && c.Client.HasUnacked())
}

// PollStorage shows the connection as throttled, and wakes the reader when it should check the limit again.
func (c *Conn) PollStorage() {
	c.waited = true
	if c.noteHeldBack(RetryInterval); !c.polling.Swap(true) {
		time.AfterFunc(RetryInterval, func() {
			c.polling.Store(false)
			c.Wake()
		})
	}
}

// AwaitStorage calls flush, and waits without reading while the virtual host is full. A shutdown or a broken socket ends the wait
// without an error, so that the messages which have been read are stored.
func (c *Conn) AwaitStorage(flush func() error) error {
	err := flush()
	for err == nil && !c.leaving && c.Client.StorageFull() {
		c.noteHeldBack(RetryInterval)
		err = c.Wait(nil, RetryInterval)
	}
	if errors.Is(err, ErrShutdown) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
