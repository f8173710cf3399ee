package relay

import (
	"math/bits"
	"net"
	"os"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// The window is the most that a stream may have sent and the other node not read. That node holds those bytes on its heap. Yamux's own
// windows are at least 256 KiB and never shrink, so the sender keeps to this one, and yamux's are too large to matter.
//
// A stream is busy while more than minWindow is unread. The busy streams of a session divide sharedWindow, so the nth that blocks holds
// at most an nth of it. All together hold under 40 MiB plus minWindow each, and an idle stream takes nothing from the others.
const (
	minWindow    = 16 << 10
	maxWindow    = 2 << 20
	sharedWindow = 8 << 20
)

// window is the window of all streams that one node writes to in a session.
type window struct {
	notices *noticeQueue

	mu   sync.Mutex // also guards each stream's credit
	busy int        // streams
}

// sizeLocked returns a power of two, so that the size seldom changes.
func (w *window) sizeLocked() int {
	return min(max(sharedWindow>>bits.Len(uint(w.busy)), minWindow), maxWindow)
}

// credit is one stream's use of a window.
type credit struct {
	window  *window
	changed chan struct{} // capacity 1; wakes the writer

	unread   int
	read     uint64
	deadline time.Time
	closed   bool
}

func (c *credit) setUnreadLocked(unread int) {
	w, before := c.window, c.window.sizeLocked()
	if c.unread > minWindow {
		w.busy--
	}
	if c.unread = unread; unread > minWindow {
		w.busy++
	}
	if size := w.sizeLocked(); size != before {
		w.notices.send(notice{kind: noticeWindow, value: uint32(size)})
	}
}

// take waits until the stream may send, and returns how many of the wanted bytes.
func (c *credit) take(want int, sessionEnded <-chan struct{}) (int, error) {
	for {
		n, deadline, err := c.tryTake(want)
		if n > 0 || err != nil {
			return n, err
		}
		var expired <-chan time.Time
		if !deadline.IsZero() {
			expired = time.After(time.Until(deadline))
		}
		select {
		case <-c.changed:
		case <-expired:
			return 0, os.ErrDeadlineExceeded
		case <-sessionEnded:
			return 0, net.ErrClosed
		}
	}
}

func (c *credit) tryTake(want int) (n int, deadline time.Time, err error) {
	c.window.mu.Lock()
	defer c.window.mu.Unlock()
	if c.closed {
		return 0, time.Time{}, net.ErrClosed
	}
	n = min(want, max(c.window.sizeLocked()-c.unread, 0))
	c.setUnreadLocked(c.unread + n)
	return n, c.deadline, nil
}

// update changes the credit under its lock, and wakes the writer.
func (c *credit) update(change func()) {
	c.window.mu.Lock()
	change()
	c.window.mu.Unlock()
	chans.Signal(c.changed)
}

// giveBack returns credit for bytes that were not sent.
func (c *credit) giveBack(n int) { c.update(func() { c.setUnreadLocked(c.unread - n) }) }

// markRead returns credit for bytes that the other node has read.
func (c *credit) markRead(n int) {
	c.update(func() {
		c.read += uint64(n)
		c.setUnreadLocked(c.unread - n)
	})
}

func (c *credit) totalRead() uint64 {
	c.window.mu.Lock()
	defer c.window.mu.Unlock()
	return c.read
}

func (c *credit) setDeadline(t time.Time) { c.update(func() { c.deadline = t }) }

// close fails all writes, and leaves the window to the other streams.
func (c *credit) close() {
	c.update(func() {
		c.closed = true
		c.setUnreadLocked(0)
	})
}
