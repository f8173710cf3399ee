package mqtt

import (
	"sync"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// input reads from a connection into a pooled buffer, so that an idle connection has none. It keeps only the start of
// an incomplete packet. It implements [frontend.ReadBuffer].
type input struct {
	kept   []byte
	buffer *readBuffer // borrowed while input is handled
	probe  bool        // the next read goes to first
	first  [1]byte

	// Client memory in bytes; see buffers.go.
	counted  int32 // for the reader's buffers
	reserved int32 // for the large packet in kept
}

type readBuffer [32 << 10]byte

var readBuffers = sync.Pool{New: func() any { return new(readBuffer) }}

// read waits for input and returns all unhandled bytes. The bytes are valid until keep is called.
func (in *input) read(c *conn) ([]byte, error) {
	in.probe = c.WaitsWithBuffer() && len(in.kept) == 0 // WebSocket holds the buffer while it waits
	n, err := c.Read(in)
	if err != nil {
		in.Idle()
		return nil, err
	}
	c.server.received.bytes.Add(uint64(n))
	if len(in.kept) == 0 {
		return in.Room()[:n], nil
	}
	in.grow(n)
	in.kept = append(in.kept, in.buffer[:n]...)
	return in.kept, nil
}

// grow makes room for n more bytes of a large packet. The room grows with the input, whatever length the packet claims, and ends one read
// behind the packet.
func (in *input) grow(n int) {
	if in.reserved > 0 && len(in.kept)+n > cap(in.kept) {
		size, _ := mqtt.PacketSize(in.kept)
		in.kept = append(make([]byte, 0, min(2*len(in.kept), size)+len(readBuffer{})), in.kept...)
	}
}

func (in *input) Room() []byte {
	if in.probe {
		return in.first[:]
	}
	if in.buffer == nil {
		in.buffer = readBuffers.Get().(*readBuffer)
	}
	return in.buffer[:]
}

func (in *input) Idle() {
	if in.buffer != nil {
		readBuffers.Put(in.buffer)
		in.buffer = nil
	}
}

// keep saves the start of an incomplete packet, and returns the buffer to the pool.
func (in *input) keep(rest []byte) {
	switch next, _ := mqtt.PacketSize(rest); {
	case len(rest) == 0:
		in.kept = nil
	case len(rest) == len(in.kept): // the packet is still incomplete
	case len(in.kept) > 0 && cap(in.kept) <= 2*max(next, len(readBuffer{})): // the next packet can use the buffer
		in.kept = in.kept[:copy(in.kept, rest)]
	default:
		in.kept = append([]byte(nil), rest...)
	}
	in.Idle()
}
