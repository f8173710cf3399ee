package store

import (
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/claims"
)

// The history, its holds and the pins stay until publishers need their space. They yield in two ways:
//
//   - While a disk has less than its comfortable room, the complete history shrinks by twice what is appended. An idle broker loses nothing.
//   - Once it has less than its headroom, and compaction cannot free enough, they give up what is missing: see keptBytes.without.
//
// The second needs a survey of all files, so a pass of the compactor asks for it.

// yielding is what the floor remembers in order to give history up.
type yielding struct {
	asked     atomic.Int64 // bytes that the next logged floor must give up
	exhausted atomic.Bool  // the last pass found nothing to give up
	// The present period in which publishers are blocked, in ms.
	blockedSince, blockedUntil atomic.Int64

	written int64 // the log's appended bytes when the complete history last had to shrink, or had room; guarded by HistoryFloor.deciding
}

// keptBytes is the space that promises take.
type keptBytes struct {
	history int64 // the files from the floor on, except the newest, and those that only holds keep
	pins    int64
}

// historyShare is the part of the complete history that outlasts the pins.
func (k keptBytes) historyShare() int64 { return k.pins / 3 }

// without returns what is left after giving up some bytes. The complete history goes first, since most of it was consumed, but keeps a
// quarter of the total. Then the pins go, down to leastPins, and then the rest of the history.
func (k keptBytes) without(bytes, leastPins int64) keptBytes {
	fromPins := min(max(bytes-max(k.history-k.historyShare(), 0), 0), max(k.pins-leastPins, 0))
	return keptBytes{max(k.history-(bytes-fromPins), 0), k.pins - fromPins}
}

// leastPins returns what the pins may take even during a disk alarm. Giving up so little would not end it.
func (d diskSpace) leastPins() int64 { return max(min(1<<20, d.segment), d.log/100) }

// demand is what a decision on the floor must give up, in bytes.
type demand struct {
	disk      diskSpace
	gradual   int64 // from the complete history, as long as that is larger than half of the room
	immediate int64
}

// demand returns the demand on the next decision. The caller must hold h.deciding.
func (h *HistoryFloor) demand() demand {
	y, written := &h.yielding, h.log.Written()
	if h.cfg.Offline {
		return demand{}
	}
	d := demand{disk: h.disk.deciding(unlimited), immediate: y.asked.Load()}
	if h.disk.isStuck() {
		d.immediate = unlimited
	}
	lacking := d.disk.comfortable() - d.disk.room
	if lacking <= 0 || written-y.written >= d.disk.segment {
		d.gradual, y.written = max(min(lacking, 2*(written-y.written)), 0), written
	}
	return d
}

// leaves returns what may stay.
func (d demand) leaves(have keptBytes) keptBytes {
	left := have.without(d.immediate, d.disk.leastPins())
	left.history = min(left.history, max(have.history-d.gradual, d.disk.room/2, have.historyShare()))
	return left
}

// mustYield reports whether the store decides on the history, and the deciding disk is short of room at present.
func (h *HistoryFloor) mustYield() bool {
	return h.cfg.DecidesFloor && !h.cfg.Offline && h.disk.deciding(unlimited).isShort()
}

// DiskIsLow asks for a checkpoint if that can free space, and for a compaction pass. Call it after each check that finds the disk alarm on:
// publishers are blocked then, so nothing else may cause either. The last attempt may have come too early: before a file was sealed, or
// while a delivery, a backup or a follower still needed it.
func (h *HistoryFloor) DiskIsLow() {
	y, now := &h.yielding, h.cfg.Now()
	if y.blockedUntil.Swap(now+blockedGap.Milliseconds()) < now {
		y.blockedSince.Store(now)
	}
	if !h.cfg.DecidesFloor || time.Since(h.lowDiskScan) < h.cfg.CheckpointEvery {
		return
	}
	h.lowDiskScan = time.Now()
	kept := h.state.Protected()
	bounds := claims.BoundsOf(append(h.promisedClaims(&kept), claims.From(claims.Queue, h.queues.neededFrom(h.log))))
	if h.disk.isStuck() || h.log.CanRetire(bounds.RetireBelow) {
		h.freeDue.Store(true)
	}
	h.wakeCompactor()
}

const (
	// blockedGap is the pause between two calls of DiskIsLow that ends a period of blocked publishers.
	blockedGap = 3 * time.Second
	// blockedPatience is how long blocked publishers wait for space that has been given up, before more is. A member may be unable to free it.
	blockedPatience = time.Minute
)

// isOverdue reports whether publishers have been blocked for another blockedPatience.
func (h *HistoryFloor) isOverdue() bool {
	y, now := &h.yielding, h.cfg.Now()
	if now > y.blockedUntil.Load() || now-y.blockedSince.Load() < blockedPatience.Milliseconds() {
		return false
	}
	y.blockedSince.Store(now)
	return true
}

// wantsPass reports whether history must yield, and a pass of the compactor may find some.
func (h *HistoryFloor) wantsPass() bool { return h.mustYield() && !h.yielding.exhausted.Load() }

// giveUp raises the floor so as to free some bytes, and reports whether there was anything to give up.
func (h *HistoryFloor) giveUp(bytes int64) bool {
	h.yielding.asked.Add(bytes)
	_, gave := h.raise()
	h.yielding.exhausted.Store(!gave)
	return gave
}

// markFreeDue notes that a checkpoint can free space, even if the log does not grow.
func (h *HistoryFloor) markFreeDue() { h.freeDue.Store(true) }

func (h *HistoryFloor) isFreeDue() bool { return h.freeDue.Load() }
