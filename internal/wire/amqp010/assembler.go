package amqp010

import (
	"errors"
	"fmt"
	"math/bits"
	"sync"
)

// Assembly is a control or a command with all its segments.
type Assembly struct {
	Channel uint16
	Type    SegmentType // SegmentControl or SegmentCommand
	Method  []byte
	Header  []byte // nil if there is no such segment
	Body    []byte // likewise
	// TooLarge says that a segment passed its limit. Header and Body are then nil, and Method may be cut short. The assembler reports this
	// at once, and discards the assembly's remaining frames.
	TooLarge bool
}

func (a *Assembly) segment(t SegmentType) *[]byte {
	switch t {
	case SegmentHeader:
		return &a.Header
	case SegmentBody:
		return &a.Body
	}
	return &a.Method
}

// Assembler joins the frames of one connection into assemblies, for each channel and track. Its limits may change between calls.
type Assembler struct {
	MaxFrameSize   int // 0 means MaxFrameSize
	MaxSegmentSize int // of a control, command or header segment
	MaxBodySize    int
	MaxPending     int // bytes in all incomplete assemblies; a peer that sends more gets an error

	partials map[lane]*partial
	pending  int
	spare    *partial // the last one completed, whose buffer is used again
	result   Assembly
	lent     *[]byte // the pooled buffer that result borrows from, or nil
}

type lane struct {
	channel uint16
	track   uint8
}

// partial is an incomplete assembly.
type partial struct {
	data      []byte  // the segments, one after the other
	pooled    *[]byte // the buffer that holds data, or nil if that is small
	sizes     [SegmentBody + 1]int
	seen      [SegmentBody + 1]bool
	current   SegmentType
	inSegment bool // the last frame of the current segment has not arrived
	discard   bool
}

const (
	partialOverhead = 128      // counted as pending for each incomplete assembly, so that empty ones are bounded too
	maxSpareSize    = 16 << 10 // larger buffers are pooled
)

// bufferPools has a pool for each size that is a power of two. Allocating the buffer of each large message would cost more than all other
// work on it.
var bufferPools [bits.UintSize]sync.Pool

func recycle(buffer *[]byte) {
	if buffer != nil {
		bufferPools[bits.Len(uint(len(*buffer)-1))].Put(buffer)
	}
}

// grow moves the data to a pooled buffer if it needs a large one for n more bytes.
func (p *partial) grow(n int) {
	size := len(p.data) + n
	if size <= max(cap(p.data), maxSpareSize) {
		return
	}
	class := bits.Len(uint(size - 1))
	larger, ok := bufferPools[class].Get().(*[]byte)
	if !ok {
		larger = new(make([]byte, 1<<class))
	}
	p.data = append((*larger)[:0], p.data...)
	recycle(p.pooled)
	p.pooled = larger
}

var (
	errNoAssembly = errors.New("a frame continues an assembly that has not begun")
	errOrder      = errors.New("a frame is out of order in its assembly")
	errContent    = errors.New("only message.transfer can have a header or a body")
)

// Pending returns the number of bytes held for incomplete assemblies.
func (a *Assembler) Pending() int { return a.pending }

// Next consumes n bytes of whole frames from the start of input; n is 0 if the first frame is incomplete. It returns the assembly that
// those frames complete, or nil. The assembly may borrow from input, and is valid until the next call. After an error, framing is lost.
func (a *Assembler) Next(input []byte) (assembly *Assembly, n int, err error) {
	if a.lent != nil {
		recycle(a.lent)
		a.lent, a.result = nil, Assembly{}
	}
	f, n, err := ParseFrame(input, a.MaxFrameSize)
	if n == 0 {
		return nil, 0, err
	}
	if len(a.partials) == 0 {
		if more, ok := a.inPlace(f, input[n:]); ok {
			return &a.result, n + more, nil
		}
	}
	assembly, err = a.add(f)
	return assembly, n, err
}

func (a *Assembler) limit(t SegmentType) int {
	if t == SegmentBody {
		return a.MaxBodySize
	}
	return a.MaxSegmentSize
}

// inPlace handles the usual case without copying: each segment is one frame, and all have arrived. It returns the bytes used of rest.
func (a *Assembler) inPlace(f Frame, rest []byte) (used int, ok bool) {
	if f.Flags|LastSegment != wholeAssembly || f.Type > SegmentCommand || len(f.Payload) > a.MaxSegmentSize {
		return 0, false
	}
	a.result = Assembly{Channel: f.Channel, Type: f.Type, Method: f.Payload}
	for f.Flags&LastSegment == 0 {
		next, n, _ := ParseFrame(rest[used:], a.MaxFrameSize) // a later call reports the error
		if n == 0 || next.Flags&^LastSegment != wholeSegment || next.Channel != f.Channel || next.Type <= f.Type ||
			len(next.Payload) > a.limit(next.Type) || !a.result.IsTransfer() {
			return 0, false
		}
		*a.result.segment(next.Type) = next.Payload
		f, used = next, used+n
	}
	return used, true
}

func (a *Assembler) add(f Frame) (*Assembly, error) {
	key := lane{f.Channel, f.Type.track()}
	p, err := a.partialFor(key, f)
	if err != nil {
		return nil, err
	}
	p.current, p.seen[f.Type], p.inSegment = f.Type, true, f.Flags&LastFrame == 0
	last := f.Flags&(LastSegment|LastFrame) == LastSegment|LastFrame
	var result *Assembly
	if !p.discard {
		p.grow(len(f.Payload))
		p.data = append(p.data, f.Payload...)
		p.sizes[f.Type] += len(f.Payload)
		a.pending += len(f.Payload)
		p.discard = p.sizes[f.Type] > a.limit(f.Type)
		if last || p.discard {
			result = a.complete(key, p)
			if f.Type > SegmentCommand && !result.IsTransfer() {
				return nil, errContent
			}
		}
	}
	if last {
		delete(a.partials, key)
		a.pending -= partialOverhead
		a.spare = p
	}
	if a.pending > a.MaxPending {
		return nil, fmt.Errorf("incomplete commands hold more than %d bytes", a.MaxPending)
	}
	return result, nil
}

// partialFor returns the assembly that the frame begins or continues.
func (a *Assembler) partialFor(key lane, f Frame) (*partial, error) {
	if p := a.partials[key]; p != nil {
		begins, first := f.Flags&FirstFrame != 0, f.Flags&FirstSegment != 0
		if begins == p.inSegment || first != (f.Type <= SegmentCommand) || begins && f.Type <= p.current || !begins && f.Type != p.current {
			return nil, errOrder
		}
		return p, nil
	}
	if f.Flags&(FirstSegment|FirstFrame) != FirstSegment|FirstFrame || f.Type > SegmentCommand {
		return nil, errNoAssembly
	}
	p := a.spare
	if p == nil {
		p = new(partial)
	}
	*p, a.spare = partial{data: p.data[:0]}, nil
	if a.partials == nil {
		a.partials = make(map[lane]*partial)
	}
	a.partials[key] = p
	a.pending += partialOverhead
	return p, nil
}

// complete hands the partial's bytes to the result.
func (a *Assembler) complete(key lane, p *partial) *Assembly {
	a.result = Assembly{Channel: key.channel, Type: SegmentType(key.track), TooLarge: p.discard}
	rest := p.data
	for t, size := range p.sizes {
		if p.seen[t] {
			*a.result.segment(SegmentType(t)), rest = rest[:size:size], rest[size:]
		}
	}
	if p.discard {
		a.result.Header, a.result.Body = nil, nil
	}
	a.pending -= len(p.data)
	if p.discard || p.pooled != nil {
		a.lent, p.pooled, p.data = p.pooled, nil, nil
	}
	return &a.result
}
