package streams

import (
	"encoding/binary"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/bundle"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// confirms holds the PublishConfirm frames that wait for a sync. The reader adds to it, and the broker releases them.
type confirms struct {
	mu      sync.Mutex
	frames  []byte
	pending []pendingConfirm // oldest first
	last    uint64           // the session's number of the last message confirmed
}

type pendingConfirm struct {
	publisher *publisher
	seq       uint64 // the session's number of its last message
	size      int    // of its frames
}

func (cf *confirms) add(p *publisher, entries []bundle.Entry, seq uint64, frameMax int) {
	cf.mu.Lock()
	defer cf.mu.Unlock()
	before := len(cf.frames)
	cf.frames = appendOutcomes(cf.frames, p.id, entries, wire.OK, frameMax)
	cf.pending = append(cf.pending, pendingConfirm{p, seq, len(cf.frames) - before})
}

func (cf *confirms) memory() int {
	cf.mu.Lock()
	defer cf.mu.Unlock()
	return cap(cf.frames)
}

// appendOutcomes appends the frames that confirm entries, or refuse them with a code.
func appendOutcomes(dst []byte, publisher uint8, entries []bundle.Entry, code wire.Code, frameMax int) []byte {
	const head, perEntry = wire.HeadSize + 5, 10
	key := wire.PublishConfirm
	if code != wire.OK {
		key = wire.PublishError
	}
	for some := range slices.Chunk(entries, (frameMax-head)/perEntry) {
		start := len(dst)
		dst = binary.BigEndian.AppendUint32(append(wire.Begin(dst, key, 1), publisher), uint32(len(some)))
		for i := range some {
			if dst = binary.BigEndian.AppendUint64(dst, some[i].ID); code != wire.OK {
				dst = binary.BigEndian.AppendUint16(dst, uint16(code))
			}
		}
		dst = wire.End(dst, start)
	}
	return dst
}

// Confirm implements [broker.Sink].
func (c *conn) Confirm(_ uint16, seq uint64, _ bool) {
	cf := &c.confirms
	cf.mu.Lock()
	defer cf.mu.Unlock()
	n, size := 0, 0
	for ; n < len(cf.pending) && cf.pending[n].seq <= seq; n++ {
		one := cf.pending[n]
		one.publisher.confirmed.Add(one.seq - cf.last)
		cf.last, size = one.seq, size+one.size
	}
	if n == 0 {
		return
	}
	// This is the promise. The term's Safe has passed these bundles, and the originals of their duplicates: an fdatasync has covered them.
	c.Out.AddConfirms(cf.frames[:size])
	cf.frames, cf.pending = cf.frames[:copy(cf.frames, cf.frames[size:])], slices.Delete(cf.pending, 0, n)
}

// Refuse implements [broker.Sink]. A stream is never full.
func (c *conn) Refuse(uint16, uint64) {}

// awaitConfirms adds all outstanding confirms to the outbox. It must precede a frame that frees a publisher's id, or the next publisher with
// that id would take them for its own.
func (c *conn) awaitConfirms() error {
	err := c.flush()
	seq := c.session.Confirms.Numbered()
	if err != nil || seq == 0 {
		return err
	}
	if err = c.Config.Broker.AwaitAllSafe(); err == nil { // the sync that justifies them
		c.Confirm(0, seq, true)
	}
	return err
}
