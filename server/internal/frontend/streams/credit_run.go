package streams

import (
	"time"

	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// A replay is limited by its client, which returns one credit for each chunk. Each credit wakes the reader and then the writer, and that
// costs almost as much as sending the chunk. While the client has many large chunks to handle, the kernel therefore gathers its credits, as
// it does acks, until half of them are back.
const (
	creditFrameSize = wire.HeadSize + 3
	// gatherCreditsFor is the longest that input waits for more. It delays only a few small frames of a connection that does nothing else.
	gatherCreditsFor = 50 * time.Millisecond
	// Credits are gathered if the client holds at least minWindow chunks, and the last one had minGatherChunk bytes.
	minWindow      = 8
	minGatherChunk = 128 << 10
	maxGathered    = 8
	// A wait that brings a single credit may have left the client without work. No more are gathered until gatherPause credits have come.
	gatherPause = 256
)

// creditRun decides how many credits the next read waits for. The connection's reader owns it.
type creditRun struct {
	// Of the current read.
	credits int
	window  int64 // the client's credit, if it was used up on large chunks; otherwise 0
	other   bool  // there was a frame other than a single credit

	waited bool // for the current read
	pause  int
}

// add notes a credit frame. window is as in creditRun.
func (r *creditRun) add(chunks, window int64) {
	if r.credits++; r.credits == 1 {
		r.window = window
	}
	r.other = r.other || chunks != 1
}

// next ends a read, and returns how many credits the next one should wait for, or 0.
func (r *creditRun) next() (want int) {
	pause := max(r.pause-r.credits, 0)
	if r.waited && r.credits == 1 {
		pause = gatherPause
	}
	if pause == 0 && !r.other && r.window >= minWindow {
		want = int(min(r.window/2, maxGathered))
	}
	*r = creditRun{waited: want > 0, pause: pause}
	return want
}

// fullWindow returns a subscription's credit if all of it is spent on large chunks, and nothing else uses the connection. Otherwise it is 0.
func (u *subscription) fullWindow() int64 {
	if c := u.conn; u.unspent.Load() > 0 || u.chunkSize.Load() < minGatherChunk || len(c.mu.subscriptions)+len(c.mu.publishers) > 1 {
		return 0
	}
	return u.initial
}
