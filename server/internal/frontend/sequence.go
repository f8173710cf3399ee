package frontend

import (
	"unsafe"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// sequence is a list of items to send. frames holds the bytes of encoded items, and blocks those too large to copy.
type sequence struct {
	items      []item
	frames     []byte
	blocks     [][]byte
	blockBytes int
	calls      []func(*Output)
}

// item is a delivery if frames is 0, the next block or call if it is isBlock or isCall, and otherwise that many bytes of frames.
type item struct {
	frames   int
	delivery queue.Delivery
}

const (
	isBlock = -1
	isCall  = -2
)

func (s *sequence) add(encode func(dst []byte) []byte) {
	before := len(s.frames)
	s.frames = encode(s.frames)
	s.addItem(len(s.frames) - before)
}

func (s *sequence) addEncoded(frames []byte) {
	if len(frames) < SpliceFrom {
		s.frames = append(s.frames, frames...)
		s.addItem(len(frames))
		return
	}
	s.addItem(isBlock)
	s.blocks = append(s.blocks, frames)
	s.blockBytes += len(frames)
}

// addItem adds an item that is not a delivery. It merges adjacent frames.
func (s *sequence) addItem(frames int) {
	if last := len(s.items) - 1; frames > 0 && last >= 0 && s.items[last].frames > 0 {
		s.items[last].frames += frames
	} else if frames != 0 {
		s.items = append(s.items, item{frames: frames})
	}
}

// moveFrom appends the items of other, which must hold no deliveries or calls, and empties it.
func (s *sequence) moveFrom(other *sequence) {
	s.frames = append(s.frames, other.frames...)
	for _, it := range other.items {
		s.addItem(it.frames)
	}
	s.blocks = append(s.blocks, other.blocks...)
	s.blockBytes += other.blockBytes
	other.reset()
}

// memory returns the bytes that the sequence keeps.
func (s *sequence) memory() int {
	return cap(s.items)*int(unsafe.Sizeof(item{})) + cap(s.frames) + s.blockBytes
}

// reset empties the sequence and keeps its memory, unless a burst has made it large.
func (s *sequence) reset() {
	if cap(s.frames) > keepBuffer {
		s.frames = nil
	}
	clear(s.items)
	clear(s.blocks)
	clear(s.calls)
	s.calls = s.calls[:0]
	s.items, s.frames, s.blocks, s.blockBytes = s.items[:0], s.frames[:0], s.blocks[:0], 0
}
