package amqp010

import (
	"bytes"
	"encoding/binary"
	"fmt"
)

// ProtocolHeader is the first thing that each side sends.
const ProtocolHeader = "AMQP\x01\x01\x00\x0a"

const (
	// FrameHeaderSize is the size of a frame without a payload.
	FrameHeaderSize = 12
	// MinMaxFrameSize is the smallest limit that a peer may put on frames.
	MinMaxFrameSize = 4096
	// MaxFrameSize is the size of the largest frame, header included.
	MaxFrameSize = 0xffff
)

// Flags give the place of a frame in its segment, and of that segment in its assembly.
type Flags uint8

// The flags of a frame.
const (
	LastFrame Flags = 1 << iota
	FirstFrame
	LastSegment
	FirstSegment

	wholeSegment  = FirstFrame | LastFrame
	wholeAssembly = wholeSegment | FirstSegment | LastSegment
)

// SegmentType says what a segment holds.
type SegmentType uint8

// The types of segments.
const (
	SegmentControl SegmentType = iota
	SegmentCommand
	SegmentHeader
	SegmentBody
)

// track returns the track that the type of segment travels on.
func (t SegmentType) track() uint8 { return min(uint8(t), 1) }

// Frame is a frame. Its track follows from its type.
type Frame struct {
	Flags   Flags
	Type    SegmentType
	Channel uint16
	Payload []byte
}

// FrameSize returns the size of the frame at the start of b, or 0 if its header is incomplete.
func FrameSize(b []byte) int {
	if len(b) < FrameHeaderSize {
		return 0
	}
	return int(binary.BigEndian.Uint16(b[2:]))
}

// ParseFrame returns the frame at the start of b and its size, which is 0 if the frame is incomplete. The payload borrows from b.
// A maxSize of 0 means [MaxFrameSize].
func ParseFrame(b []byte, maxSize int) (f Frame, n int, err error) {
	if len(b) < FrameHeaderSize {
		return f, 0, nil
	}
	size := FrameSize(b)
	switch {
	case b[0] > byte(wholeAssembly):
		return f, 0, fmt.Errorf("unknown frame flags 0x%02x", b[0])
	case b[1] > byte(SegmentBody):
		return f, 0, fmt.Errorf("unknown segment type %d", b[1])
	case b[5] != SegmentType(b[1]).track():
		return f, 0, fmt.Errorf("a segment of type %d cannot be on track %d", b[1], b[5])
	case size < FrameHeaderSize:
		return f, 0, fmt.Errorf("frame size (%d bytes) < size of a frame header (%d bytes)", size, FrameHeaderSize)
	case maxSize > 0 && size > maxSize:
		return f, 0, fmt.Errorf("frame size (%d bytes) > maximum frame size (%d bytes)", size, maxSize)
	case size > len(b):
		return f, 0, nil
	}
	return Frame{Flags(b[0]), SegmentType(b[1]), binary.BigEndian.Uint16(b[6:]), b[FrameHeaderSize:size:size]}, size, nil
}

// Append appends the frame.
func (f Frame) Append(dst []byte) []byte {
	return append(AppendFrameHeader(dst, f.Flags, f.Type, f.Channel, len(f.Payload)), f.Payload...)
}

// AppendFrameHeader appends the header of a frame with a payload of the given size.
func AppendFrameHeader(dst []byte, flags Flags, t SegmentType, channel uint16, payloadSize int) []byte {
	size := FrameHeaderSize + payloadSize
	return append(dst, byte(flags), byte(t), byte(size>>8), byte(size), 0, t.track(), byte(channel>>8), byte(channel), 0, 0, 0, 0)
}

// Framer splits what is sent on a channel into frames.
type Framer struct {
	Channel      uint16
	MaxFrameSize int // 0 means MaxFrameSize
}

// MaxPayload returns the number of bytes of a segment that fit into a frame.
func (f Framer) MaxPayload() int {
	if f.MaxFrameSize <= FrameHeaderSize || f.MaxFrameSize > MaxFrameSize {
		return MaxFrameSize - FrameHeaderSize
	}
	return f.MaxFrameSize - FrameHeaderSize
}

// Append appends a control, or a command without the sync bit.
func (f Framer) Append(dst []byte, m Method) []byte { return f.appendMethod(dst, m, false) }

// AppendSync appends a command with the sync bit.
func (f Framer) AppendSync(dst []byte, m Method) []byte { return f.appendMethod(dst, m, true) }

func (f Framer) appendMethod(dst []byte, m Method, sync bool) []byte {
	t := SegmentCommand
	if m.Code().IsControl() {
		t = SegmentControl
	}
	c := encoder(beginMethod(BeginSegment(dst), m.Code(), sync))
	m.fields(&c)
	return f.EndSegment(c.finish(), len(dst), t, FirstSegment|LastSegment)
}

// AppendTransfer appends a message. A header or body that is nil gets no segment.
func (f Framer) AppendTransfer(dst []byte, t *MessageTransfer, sync bool, header, body []byte) []byte {
	dst = f.BeginTransfer(dst, t, sync, header == nil && body == nil)
	if body == nil && header != nil {
		return f.AppendSegment(dst, SegmentHeader, LastSegment, header)
	}
	if header != nil {
		dst = f.AppendSegment(dst, SegmentHeader, 0, header)
	}
	if body != nil {
		dst = f.AppendSegment(dst, SegmentBody, LastSegment, body)
	}
	return dst
}

// BeginTransfer appends the command segment of a message. Unless it is the last segment, the caller appends a header, a body or both.
func (f Framer) BeginTransfer(dst []byte, t *MessageTransfer, sync, last bool) []byte {
	place := FirstSegment
	if last {
		place |= LastSegment
	}
	c := encoder(beginMethod(BeginSegment(dst), CodeMessageTransfer, sync))
	t.fields(&c)
	return f.EndSegment(c.finish(), len(dst), SegmentCommand, place)
}

// AppendSegment appends a segment. Its place in the assembly is [FirstSegment], [LastSegment], both or neither.
func (f Framer) AppendSegment(dst []byte, t SegmentType, place Flags, segment []byte) []byte {
	flags := place | FirstFrame
	for limit := f.MaxPayload(); len(segment) > limit; segment = segment[limit:] {
		dst = Frame{flags, t, f.Channel, segment[:limit]}.Append(dst)
		flags = place
	}
	return Frame{flags | LastFrame, t, f.Channel, segment}.Append(dst)
}

// BeginSegment appends room for a frame header. The caller appends the segment and calls [Framer.EndSegment].
func BeginSegment(dst []byte) []byte { return append(dst, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0) }

// EndSegment frames a segment for which [BeginSegment] was called when dst had start bytes. It allocates only if the segment needs several
// frames.
func (f Framer) EndSegment(dst []byte, start int, t SegmentType, place Flags) []byte {
	segment := dst[start+FrameHeaderSize:]
	if len(segment) > f.MaxPayload() {
		return f.AppendSegment(dst[:start], t, place, bytes.Clone(segment))
	}
	AppendFrameHeader(dst[:start], place|wholeSegment, t, f.Channel, len(segment))
	return dst
}
