package amqp1

import "encoding/binary"

// The protocol headers.
const (
	HeaderAMQP = "AMQP\x00\x01\x00\x00"
	HeaderSASL = "AMQP\x03\x01\x00\x00"
)

// The types of frames.
const (
	FrameAMQP = 0
	FrameSASL = 1
)

const (
	// FrameHeaderSize is the size of a frame without a body.
	FrameHeaderSize = 8
	// MinMaxFrameSize is the smallest limit that a peer may put on frames.
	MinMaxFrameSize = 512
)

// Frame is a frame. One without a body is a heartbeat.
type Frame struct {
	Type    uint8
	Channel uint16
	Body    []byte
}

// FrameSize returns the size of the frame at the start of b, or 0 if its header is incomplete.
func FrameSize(b []byte) uint32 {
	if len(b) < FrameHeaderSize {
		return 0
	}
	return binary.BigEndian.Uint32(b)
}

// ParseFrame returns the frame at the start of b and its size, which is 0 if the frame is incomplete.
func ParseFrame(b []byte, maxSize uint32) (f Frame, n int, err error) {
	if len(b) < FrameHeaderSize {
		return f, 0, nil
	}
	size, offset := binary.BigEndian.Uint32(b), 4*uint32(b[4])
	switch {
	case size > maxSize:
		return f, 0, Errorf(FramingError, "frame size (%d bytes) > maximum frame size (%d bytes)", size, maxSize)
	case offset < FrameHeaderSize || offset > size:
		return f, 0, Errorf(FramingError, "a frame of %d bytes cannot have its body at offset %d", size, offset)
	case b[5] > FrameSASL:
		return f, 0, Errorf(FramingError, "unknown frame type %d", b[5])
	case uint64(size) > uint64(len(b)):
		return f, 0, nil
	}
	return Frame{Type: b[5], Channel: binary.BigEndian.Uint16(b[6:]), Body: b[offset:size:size]}, int(size), nil
}

// BeginFrame appends the header of an AMQP frame. The caller appends the body and calls [EndFrame].
func BeginFrame(dst []byte, channel uint16) []byte {
	return append(dst, 0, 0, 0, 0, 2, FrameAMQP, byte(channel>>8), byte(channel))
}

// EndFrame sets the size of the frame that begins at start. The frame ends with payload more bytes, which are not in dst yet.
func EndFrame(dst []byte, start, payload int) []byte {
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start+payload))
	return dst
}

// AppendHeartbeat appends an empty frame.
func AppendHeartbeat(dst []byte) []byte { return EndFrame(BeginFrame(dst, 0), len(dst), 0) }

// Performative is the body of a frame, apart from a transfer's payload.
type Performative interface {
	Code() Code
	// Append appends the encoded performative.
	Append(dst []byte) []byte
	decode(f *fields)
}

// AppendFrame appends a frame without a payload. Its type follows from the performative.
func AppendFrame(dst []byte, channel uint16, p Performative) []byte {
	start := len(dst)
	dst = EndFrame(p.Append(BeginFrame(dst, channel)), start, 0)
	if p.Code() >= CodeSASLMechanisms {
		dst[start+5] = FrameSASL
	}
	return dst
}

// Body is the body of a frame, cut into its parts.
type Body struct {
	Code    Code
	Payload []byte
	list    Value
}

// ParseBody cuts the body of a frame. It does not read the performative's fields.
func ParseBody(body []byte) (b Body, err error) {
	v, payload, err := Split(body)
	b.Code, b.list = v.Code()
	b.Payload = payload
	return b, err
}

// Transfer decodes a transfer into t.
func (b *Body) Transfer(t *Transfer) error {
	if t.decodePlain(b.list) {
		return nil
	}
	f := fieldsOf(CodeTransfer, b.list)
	t.decode(&f)
	return f.end()
}

// Disposition decodes a disposition into d.
func (b *Body) Disposition(d *Disposition) error {
	f := fieldsOf(CodeDisposition, b.list)
	d.decode(&f)
	return f.end()
}

// Performative decodes the performative. After an error with the condition [InvalidField], the result has the fields before the invalid one.
func (b *Body) Performative() (p Performative, err error) {
	switch b.Code {
	case CodeOpen:
		p = new(Open)
	case CodeBegin:
		p = new(Begin)
	case CodeAttach:
		p = new(Attach)
	case CodeFlow:
		p = new(Flow)
	case CodeTransfer:
		p = new(Transfer)
	case CodeDisposition:
		p = new(Disposition)
	case CodeDetach:
		p = new(Detach)
	case CodeEnd:
		p = new(End)
	case CodeClose:
		p = new(Close)
	case CodeSASLMechanisms:
		p = new(SASLMechanisms)
	case CodeSASLInit:
		p = new(SASLInit)
	case CodeSASLChallenge:
		p = new(SASLChallenge)
	case CodeSASLResponse:
		p = new(SASLResponse)
	case CodeSASLOutcome:
		p = new(SASLOutcome)
	default:
		return nil, Errorf(DecodeError, "the frame does not begin with a performative")
	}
	if err := b.list.Check(); err != nil {
		return nil, err
	}
	f := fieldsOf(b.Code, b.list)
	p.decode(&f)
	return p, f.end()
}

// Decode decodes the body of a frame.
func Decode(body []byte) (p Performative, payload []byte, err error) {
	b, err := ParseBody(body)
	if err == nil {
		p, err = b.Performative()
	}
	return p, b.Payload, err
}
