package mqtt

import "sync"

// input reads from a connection into a pooled buffer, so that an idle connection has none. It keeps only the start of
// an incomplete packet. It implements [frontend.ReadBuffer].
type input struct {
	kept   []byte
	buffer *readBuffer // borrowed while input is handled
	probe  bool        // the next read goes to first
	first  [1]byte
}

type readBuffer [32 << 10]byte

var readBuffers = sync.Pool{New: func() any { return new(readBuffer) }}

// read waits for input and returns all unhandled bytes. The bytes are valid until keep is called.
func (in *input) read(c *conn) ([]byte, error) {
	in.probe = !c.Direct() && len(in.kept) == 0 // TLS and WebSocket hold the buffer while they wait
	n, err := c.Read(in)
	if err != nil {
		in.Idle()
		return nil, err
	}
	c.server.received.bytes.Add(uint64(n))
	if len(in.kept) == 0 {
		return in.Room()[:n], nil
	}
	in.kept = append(in.kept, in.buffer[:n]...) // grows with the input, whatever length the packet claims
	return in.kept, nil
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
	switch {
	case len(rest) == 0:
		in.kept = nil
	case len(in.kept) > 0:
		in.kept = in.kept[:copy(in.kept, rest)]
	default:
		in.kept = append([]byte(nil), rest...)
	}
	in.Idle()
}
