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
	// maxPostponed bounds the postponed bytes of a connection that consumes, and maxPostponedIdle those of any other.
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
	Content                      // waits for its turn, but settlements may overtake it
	Settlement                   // may overtake messages, but not commands
	Heartbeat                    // never waits
	Last                         // ends the connection, so it follows all other frames

	// Numbered is added to the class of a frame that the protocol identifies by its position in the channel: see [Conn.KeepPlace].
	Numbered FrameClass = 1 << 7
)

// Classifier is a protocol whose frames [Conn.NextInput] can postpone.
type Classifier interface {
	// Classify describes the first frame of input. size is 0 if the frame is incomplete or malformed.
	Classify(input []byte) (channel uint16, class FrameClass, size int)
}

type postponedFrame struct {
	data     []byte
	channel  uint16
	class    FrameClass
	numbered bool
}

// postponed holds the frames that wait for max-stored-bytes. The reader owns it.
type postponed struct {
	frames   []postponedFrame // oldest first
	bytes    int
	waiting  map[uint16]int // frames by channel
	commands map[uint16]int // those among them that no settlement may overtake
	numbered map[uint16]int // those among them that are Numbered
	overtook bool           // the frame that is being handled has overtaken some of its channel
	ending   bool           // no more input will be handled before them
	next     Input
}

// count adds a frame to the totals (1) or removes it (-1).
func (p *postponed) count(f postponedFrame, change int) {
	p.bytes += change * (len(f.data) + postponedOverhead)
	if p.waiting[f.channel] += change; f.class == Command || f.class == Settlement {
		p.commands[f.channel] += change
	}
	if f.numbered {
		p.numbered[f.channel] += change
	}
}

func (p *postponed) push(f postponedFrame) {
	p.frames = append(p.frames, f)
	p.count(f, 1)
}

func (p *postponed) pop() *Input {
	f := p.frames[0]
	p.frames[0], p.frames = postponedFrame{}, p.frames[1:]
	p.count(f, -1)
	p.next = Input{buf: f.data, end: len(f.data)}
	return &p.next
}

// Postponing reports whether the reader must take its next frame from NextInput. The client must have logged in.
func (c *Conn) Postponing() bool {
	return c.postponed != nil || c.limited && c.Client.Quota.StorageFull()
}

// PostponedBytes returns the memory of the postponed frames.
func (c *Conn) PostponedBytes() int {
	if c.postponed == nil {
		return 0
	}
	return c.postponed.bytes
}

// endInput says that nothing more will be read. If it returns true, the reader must still handle the frames of NextInput.
func (c *Conn) endInput() bool {
	if c.postponed != nil {
		c.postponed.ending = true
	}
	return c.postponed != nil
}

// NextInput returns the input that begins with the next frame to handle. That is a postponed frame, or else in, from which it has taken
// the frames that must wait. Read returns [ErrWoken] when it is time to call again. NextInput calls flush before it waits.
func (c *Conn) NextInput(in *Input, protocol Classifier, flush func() error) (*Input, error) {
	if c.postponed == nil {
		c.postponed = &postponed{waiting: map[uint16]int{}, commands: map[uint16]int{}, numbered: map[uint16]int{}}
	}
	p, full := c.postponed, c.Client.Quota.StorageFull()
	p.overtook = false
	for {
		switch {
		case len(p.frames) == 0:
		case !full || p.frames[0].class != Publish:
			return p.pop(), nil
		case p.ending || !c.MayPostpone(p.bytes):
			mayRead := false
			if err := c.AwaitStorage(flush, func() bool {
				mayRead = !p.ending && c.MayPostpone(p.bytes)
				return mayRead || p.ending && c.Client.HasUnacked() // to wait would keep those deliveries from other consumers
			}); err != nil {
				c.postponed = nil
				return nil, err
			}
			if !mayRead {
				return p.pop(), nil
			}
		}
		channel, class, size := protocol.Classify(in.Unread())
		class, numbered := class&^Numbered, class&Numbered != 0
		behind := p.waiting[channel] > 0 && (class != Settlement || p.commands[channel] > 0)
		switch {
		case class == Last && len(p.frames) > 0:
			p.ending = true
		case size > 0 && class != Heartbeat && (behind || class == Publish && full):
			p.push(postponedFrame{bytes.Clone(in.Unread()[:size]), channel, class, numbered})
			in.Advance(size)
		case len(p.frames) == 0:
			c.postponed = nil
			return in, nil
		default:
			p.overtook = p.waiting[channel] > 0
			c.PollStorage()
			return in, nil
		}
	}
}

// Overtook reports whether the frame that is being handled has overtaken postponed frames of its channel.
func (c *Conn) Overtook() bool { return c.postponed != nil && c.postponed.overtook }

// KeepPlace postpones a substitute for a Numbered frame that has overtaken others. It returns how many Numbered frames are before it.
func (c *Conn) KeepPlace(channel uint16, substitute []byte) int {
	c.postponed.push(postponedFrame{substitute, channel, Content, true})
	return c.postponed.numbered[channel] - 1
}

// MayPostpone reports whether a connection that has postponed that many bytes may read more.
func (c *Conn) MayPostpone(bytes int) bool {
	return bytes < firstInput || c.Client.Memory.HasSpare() && (bytes < maxPostponedIdle || bytes < maxPostponed && c.Client.Consumes())
}

// PollStorage shows the connection as throttled, and wakes the reader when it should check the limit again.
func (c *Conn) PollStorage() {
	c.waited = true
	c.noteHeldBack(RetryInterval)
	if !c.polling.Swap(true) {
		time.AfterFunc(RetryInterval, func() {
			c.polling.Store(false)
			c.Wake()
		})
	}
}

// AwaitStorage calls flush, and waits without reading while the virtual host is full and done returns false. A shutdown or a broken
// socket ends the wait without an error, so that the messages which have been read are stored.
func (c *Conn) AwaitStorage(flush func() error, done func() bool) error {
	err := flush()
	for err == nil && !c.leaving && c.Client.Quota.StorageFull() && !done() {
		c.noteHeldBack(RetryInterval)
		err = c.Wait(nil, RetryInterval)
	}
	if errors.Is(err, ErrShutdown) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
