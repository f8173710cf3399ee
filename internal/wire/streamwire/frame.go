package streamwire

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/bundle"
)

// Frame reads the fields of a frame in order. After a fault all fields are zero, and [Frame.Err] reports it.
type Frame struct {
	Key     Key
	Version uint16

	rest []byte // borrowed from the input
	bad  bool
}

// MaxItems limits the strings or properties in one array.
const MaxItems = 10_000

// ErrMalformed says that a frame's fields do not fit its size or exceed a limit.
var ErrMalformed = errors.New("malformed frame")

// Size returns the whole size of the frame that input begins with, or 0 if that is not known yet.
func Size(input []byte) int {
	if len(input) < 4 {
		return 0
	}
	return 4 + int(binary.BigEndian.Uint32(input))
}

// Parse begins to read a whole frame.
func Parse(frame []byte) Frame {
	f := Frame{rest: frame}
	f.take(4)
	f.Key, f.Version = Key(f.Uint16()), f.Uint16()
	return f
}

// Err returns [ErrMalformed] if a field could not be read. As in RabbitMQ, most commands may have further bytes.
func (f *Frame) Err() error {
	if f.bad {
		return ErrMalformed
	}
	return nil
}

// More reports whether bytes are left.
func (f *Frame) More() bool { return len(f.rest) > 0 }

func (f *Frame) fail() { f.rest, f.bad = nil, true }

func (f *Frame) take(n int) (taken []byte) {
	if n < 0 || n > len(f.rest) {
		f.fail()
		return nil
	}
	taken, f.rest = f.rest[:n], f.rest[n:]
	return taken
}

func (f *Frame) number(size int) (n uint64) {
	for _, b := range f.take(size) {
		n = n<<8 | uint64(b)
	}
	return n
}

// Uint8 reads one byte.
func (f *Frame) Uint8() uint8 { return uint8(f.number(1)) }

// Uint16 reads two bytes.
func (f *Frame) Uint16() uint16 { return uint16(f.number(2)) }

// Uint32 reads four bytes.
func (f *Frame) Uint32() uint32 { return uint32(f.number(4)) }

// Uint64 reads eight bytes.
func (f *Frame) Uint64() uint64 {
	if p := f.take(8); p != nil {
		return binary.BigEndian.Uint64(p)
	}
	return 0
}

// nullable reads n bytes. The length -1 stands for null.
func (f *Frame) nullable(n int) []byte {
	if n == -1 {
		return nil
	}
	return f.take(n)
}

// Text reads a string.
func (f *Frame) Text() string { return string(f.nullable(int(int16(f.Uint16())))) }

// Bytes reads a byte string, which borrows from the frame.
func (f *Frame) Bytes() []byte { return f.nullable(int(int32(f.Uint32()))) }

// Count reads the length of an array whose items take at least size bytes each.
func (f *Frame) Count(size, limit int) int {
	n := int(int32(f.Uint32()))
	if n < -1 || n > min(limit, len(f.rest)/size) {
		f.fail()
		return 0
	}
	return max(n, 0)
}

// Texts reads an array of strings.
func (f *Frame) Texts() []string {
	all := make([]string, f.Count(2, MaxItems))
	for i := range all {
		all[i] = f.Text()
	}
	return all
}

// Properties reads a map of strings. Clients may leave out an empty one at the end of a frame.
func (f *Frame) Properties() map[string]string {
	all := make(map[string]string)
	if f.More() {
		for range f.Count(4, MaxItems) {
			key := f.Text()
			all[key] = f.Text()
		}
	}
	return all
}

// Start reads an offset specification.
func (f *Frame) Start() Start {
	s := Start{Kind: f.Uint16()}
	if s.Kind > StartTime {
		f.fail()
	} else if s.Kind >= StartOffset {
		s.Value = f.Uint64()
	}
	return s
}

// AppendEntries reads the rest of a Publish frame, after the publisher's id. The entries borrow from the frame. After a fault it
// appends none.
func (f *Frame) AppendEntries(dst []bundle.Entry) []bundle.Entry {
	n := f.Count(8+bundle.MessageHead, math.MaxInt32)
	all := slices.Grow(dst, n)[:len(dst)+n]
	for i := len(dst); i < len(all); i++ {
		e := &all[i]
		if e.ID, e.Filter = f.Uint64(), nil; f.Version > 1 {
			e.Filter = f.nullable(int(int16(f.Uint16())))
		}
		if e.Data, f.rest = bundle.CutEntry(f.rest); e.Data == nil {
			f.fail()
		}
	}
	if f.More() || f.bad {
		f.fail()
		return dst
	}
	return all
}
