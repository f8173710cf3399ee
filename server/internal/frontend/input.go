package frontend

// Input is a read buffer. It starts small, since most connections are idle, and grows while reads fill it, so that a
// busy connection is handled in large batches. The zero Input is ready to use.
type Input struct {
	buf        []byte
	start, end int // the bytes that are read and not yet handled
	need       int // size of the frame at start, if known
}

const (
	firstInput = 4 << 10
	maxInput   = 256 << 10 // exceeded only for a larger frame
)

// Unread returns the bytes that are not handled yet. They are valid until the next Fill.
func (in *Input) Unread() []byte { return in.buf[in.start:in.end] }

// Advance marks n bytes as handled.
func (in *Input) Advance(n int) { in.start += n }

// Expect sets the size of the frame that the unread bytes begin with. The caller must have checked it against a limit.
func (in *Input) Expect(size uint64) { in.need = int(size) }

// Size returns the size of the buffer.
func (in *Input) Size() int { return len(in.buf) }

// Shrink frees a large buffer, unless the frame at its start needs it.
func (in *Input) Shrink() {
	unread := in.Unread()
	if size := max(len(unread)+1, in.need, firstInput); size <= len(in.buf)/2 {
		in.buf = make([]byte, size)
		in.start, in.end = 0, copy(in.buf, unread)
	}
}

// Fill reads once from c. Before the client has logged in, or while its virtual host is short of memory, the buffer grows only to hold
// one frame.
func (in *Input) Fill(c *Conn) error {
	size, unread := len(in.buf), in.Unread()
	if in.end == size && size < maxInput && c.Client != nil && c.Client.HasSpareMemory() {
		size *= 2
	}
	if size = max(size, in.need, firstInput); size > len(in.buf) {
		in.buf = make([]byte, size)
	}
	in.start, in.end = 0, copy(in.buf, unread)
	n, err := c.Read(in)
	in.end += n
	return err
}

// Room implements [ReadBuffer].
func (in *Input) Room() []byte { return in.buf[in.end:] }

// Idle implements [ReadBuffer].
func (in *Input) Idle() {}
