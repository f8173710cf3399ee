package queue

import "sync/atomic"

// Window limits the frames that a client takes on a session whose consumers use credit. A message without an ack leaves its queue when it
// is delivered, and would be lost if its consumer ended while it waited for the window. So it is delivered only if there is room.
//
// Only the front end knows how many frames a message takes. Each delivery claims the fewest that it can take, and the front end corrects that.
type Window struct {
	// FrameSize is the size of the largest frame. It must be set before the first delivery; 0 means that there is no window.
	FrameSize uint32

	end     atomic.Int64 // of claimed
	starved atomic.Bool
	claimed int64 // guarded by the state lock
}

// Claim returns the frames that a delivery with a body of the given size has claimed.
func (w *Window) Claim(size uint32) int64 { return 1 + int64(size/w.FrameSize) }

// Extend gives the window more frames, or takes some. It needs no lock. If it returns true, [Session.Resume] must follow.
func (w *Window) Extend(frames int64) (resume bool) {
	w.end.Add(frames)
	return frames > 0 && w.starved.Swap(false)
}

func (w *Window) claim(size uint32) {
	if w.FrameSize != 0 {
		w.claimed += w.Claim(size)
	}
}

func (w *Window) hasRoom() bool {
	if w.FrameSize == 0 || w.claimed < w.end.Load() {
		return true
	}
	w.starved.Store(true) // before the second look, or Extend could miss it
	return w.claimed < w.end.Load()
}
