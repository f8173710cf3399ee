package amqp091

import "github.com/millrace-mq/millrace/server/internal/queue"

// outgoing is a sequence of items; frames holds the octets of those that are ready frames, blocks those that
// are too large to be copied.
type outgoing struct {
	items      []item
	frames     []byte
	blocks     [][]byte
	blockBytes int
}

// item is a delivery, or where frames is positive so many octets of ready frames, and where it is isBlock the
// next block of them.
type item struct {
	frames   int
	delivery queue.Delivery
}

const isBlock = -1

// add appends frames that encode writes to the end of a slice.
func (o *outgoing) add(encode func(dst []byte) []byte) {
	before := len(o.frames)
	o.frames = encode(o.frames)
	o.noteFrames(len(o.frames) - before)
}

// addContent appends frames that are encoded already: large ones as they are.
func (o *outgoing) addContent(frames []byte) {
	if len(frames) < spliceFrom {
		o.frames = append(o.frames, frames...)
		o.noteFrames(len(frames))
		return
	}
	o.items = append(o.items, item{frames: isBlock})
	o.blocks = append(o.blocks, frames)
	o.blockBytes += len(frames)
}

// noteFrames says that n octets were appended to the frames.
func (o *outgoing) noteFrames(n int) {
	if n == 0 {
		return
	}
	if last := len(o.items) - 1; last >= 0 && o.items[last].frames > 0 {
		o.items[last].frames += n
		return
	}
	o.items = append(o.items, item{frames: n})
}

// append appends all that another sequence holds, which has no deliveries.
func (o *outgoing) append(more *outgoing) {
	o.frames = append(o.frames, more.frames...)
	for _, it := range more.items {
		if it.frames == isBlock {
			o.items = append(o.items, it)
		} else {
			o.noteFrames(it.frames)
		}
	}
	o.blocks = append(o.blocks, more.blocks...)
	o.blockBytes += more.blockBytes
}

// clear empties the sequence and keeps its memory.
func (o *outgoing) clear() {
	clear(o.items)
	clear(o.blocks)
	o.items, o.frames, o.blocks, o.blockBytes = o.items[:0], o.frames[:0], o.blocks[:0], 0
}
