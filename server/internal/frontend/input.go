package frontend

import (
	"math/bits"
	"sync"
)

// Input is a read buffer. It starts small, since most connections are idle, and grows while reads fill it, so that a
// busy connection is handled in large batches. A large buffer goes to a pool while there is no input. The zero Input is ready to use.
type Input struct {
	buf        []byte  // nil while it is in the pool
	size       int     // of buf, also while it is in the pool
	box        *[]byte // from the pool, kept so that Idle does not allocate
	start, end int     // the bytes that are read and not yet handled
	need       int     // size of the frame at start, if known
	counted    int     // see Conn.Recount
}

const (
	firstInput  = 4 << 10
	maxInput    = 256 << 10 // exceeded only for a larger frame
	pooledInput = 32 << 10  // the smallest buffer that is pooled
)

// inputPools has a pool for each size that is a power of two.
var inputPools [bits.UintSize]sync.Pool

func (in *Input) pool() *sync.Pool { return &inputPools[bits.Len(uint(in.size))] }

// Unread returns the bytes that are not handled yet. They are valid until the next Fill.
func (in *Input) Unread() []byte { return in.buf[in.start:in.end] }

// Advance marks n bytes as handled.
func (in *Input) Advance(n int) { in.start += n }

// Expect sets the size of the frame that the unread bytes begin with. The caller must have checked it against a limit.
func (in *Input) Expect(size uint64) { in.need = int(size) }

// Size returns the size of the buffer.
func (in *Input) Size() int { return in.size }

// Shrink frees a large buffer, unless the frame at its start needs it.
func (in *Input) Shrink() {
	unread := in.Unread()
	if size := max(len(unread)+1, in.need, firstInput); size <= in.size/2 {
		in.buf, in.size = make([]byte, size), size
		in.start, in.end = 0, copy(in.buf, unread)
	}
}

// Fill reads once from c. Before the client has logged in, or while its virtual host is short of memory, the buffer grows only to hold
// one frame.
func (in *Input) Fill(c *Conn) error {
	size, unread := in.size, in.Unread()
	if in.end == size && size < maxInput && c.Client != nil && c.Client.Memory.HasSpare() {
		size = 1 << bits.Len(uint(size))
	}
	if size = max(size, in.need, firstInput); size > in.size {
		in.buf, in.size = make([]byte, size), size
	}
	in.start, in.end = 0, copy(in.buf, unread)
	n, err := c.Read(in)
	in.end += n
	return err
}

// Room implements [ReadBuffer].
func (in *Input) Room() []byte {
	if in.buf == nil {
		if in.box, _ = in.pool().Get().(*[]byte); in.box == nil {
			in.box = new(make([]byte, in.size))
		}
		in.buf, *in.box = *in.box, nil
	}
	return in.buf[in.end:]
}

// Idle implements [ReadBuffer]. Size stays the same, because the next read takes the buffer again.
func (in *Input) Idle() {
	if in.end > 0 || len(in.buf) < pooledInput || in.size > maxInput || bits.OnesCount(uint(in.size)) != 1 {
		return
	}
	if in.box == nil {
		in.box = new([]byte)
	}
	*in.box = in.buf
	in.pool().Put(in.box)
	in.buf, in.box = nil, nil
}
