package store

import (
	"slices"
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

// yielding is what a store remembers in order to give history up.
type yielding struct {
	disks diskChooser

	asked     atomic.Int64 // bytes that the next logged floor must give up
	exhausted atomic.Bool  // the last pass found nothing to give up
	// The present period in which publishers are blocked, in ms.
	blockedSince, blockedUntil atomic.Int64

	written int64 // the log's appended bytes when the complete history last had to shrink, or had room; guarded by Store.deciding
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
func (d disk) leastPins() int64 { return max(min(1<<20, d.segment), d.log/100) }

// demand is what a decision on the floor must give up, in bytes.
type demand struct {
	disk      disk
	gradual   int64 // from the complete history, as long as that is larger than half of the room
	immediate int64
}

// demand returns the demand on the next decision. The caller must hold s.deciding.
func (s *Store) demand() demand {
	y, written := &s.yielding, s.Log.Written()
	if s.cfg.Offline {
		return demand{}
	}
	d := demand{disk: s.decidingDisk(unlimited), immediate: y.asked.Load()}
	if s.isStuck() {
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
func (s *Store) mustYield() bool {
	return s.cfg.DecidesFloor && !s.cfg.Offline && s.decidingDisk(unlimited).isShort()
}

// isStuck reports whether the disk is so full that neither acknowledgements nor a compaction can be written. Only retiring files helps then.
func (s *Store) isStuck() bool {
	return (s.Compactor.lacksSpace.Load() || s.cfg.Journal.Full()) && s.ownDisk().room <= 0
}

// DiskIsLow asks for a checkpoint if that can free space, and for a compaction pass. Call it after each check that finds the disk alarm on:
// publishers are blocked then, so nothing else may cause either. The last attempt may have come too early: before a file was sealed, or
// while a delivery, a backup or a follower still needed it.
func (s *Store) DiskIsLow() {
	y, now := &s.yielding, s.cfg.Now()
	if y.blockedUntil.Swap(now+blockedGap.Milliseconds()) < now {
		y.blockedSince.Store(now)
	}
	if !s.cfg.DecidesFloor || time.Since(s.lowDiskScan) < s.cfg.CheckpointEvery {
		return
	}
	s.lowDiskScan = time.Now()
	kept := s.Protected()
	bounds := claims.BoundsOf(append(s.promisedClaims(&kept), claims.From(claims.Queue, s.neededFrom())))
	if s.isStuck() || s.Log.CanRetire(bounds.RetireBelow) {
		s.freeDue.Store(true)
	}
	s.Compactor.wake()
}

const (
	// blockedGap is the pause between two calls of DiskIsLow that ends a period of blocked publishers.
	blockedGap = 3 * time.Second
	// blockedPatience is how long blocked publishers wait for space that has been given up, before more is. A member may be unable to free it.
	blockedPatience = time.Minute
)

// isOverdue reports whether publishers have been blocked for another blockedPatience.
func (y *yielding) isOverdue(now int64) bool {
	if now > y.blockedUntil.Load() || now-y.blockedSince.Load() < blockedPatience.Milliseconds() {
		return false
	}
	y.blockedSince.Store(now)
	return true
}

// yieldable estimates the bytes that giving up all promises would free.
func (p *pass) yieldable() (bytes int64) {
	for i := range p.files {
		if f := &p.files[i]; f.sealed() && p.kept.Covers(f.records()) {
			bytes += f.size - f.needed
		}
	}
	return bytes + max(totalOf(p.pinShares())-p.disk.leastPins(), 0)
}

// reclaimable estimates the bytes that have been given up and not freed yet. It includes files that a checkpoint, a follower or a backup
// keeps for now, since giving up more would free nothing sooner, and files whose pins are not weighed yet.
func (p *pass) reclaimable() (bytes int64) {
	files, picker := slices.Clone(p.files), p.picker
	markKept(files, &p.kept)
	picker.from, picker.below = 0, p.kept.Floor
	picker.setMaxLive(maxLiveBesidePromises)
	for _, group := range picker.pick(files) {
		for _, f := range within(files, group.from, group.to) {
			bytes += f.size - f.needed
		}
	}
	return bytes
}

// yieldIfShort gives up what the deciding disk lacks, and reports whether it did. It follows a pass that has found no cheap compaction.
func (p *pass) yieldIfShort() bool {
	s, y, logSize := p.store, &p.store.yielding, unlimited
	if len(p.faults) == 0 && !y.isOverdue(s.cfg.Now()) {
		logSize = p.disk.log - p.reclaimable()
	}
	d := s.decidingDisk(logSize)
	if !d.isShort() {
		if s.Log.CanRetire(p.picker.from) {
			s.freeDue.Store(true)
			s.CheckpointWanted.Store(true)
		}
		return false
	}
	y.asked.Add(d.lacks() + d.headroom()/4) // with a margin, so that steps are not tiny
	_, gave := s.raiseFloor()
	y.exhausted.Store(!gave)
	return gave
}
