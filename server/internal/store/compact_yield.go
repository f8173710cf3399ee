package store

import (
	"slices"
)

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
	s, logSize := p.store, unlimited
	if (p.outcomes[toCompact] == nil || p.stopped) && !s.Floor.isOverdue() {
		logSize = p.disk.log - p.reclaimable()
	}
	d := s.Disk.deciding(logSize)
	if !d.isShort() {
		if s.Log.CanRetire(p.picker.from) {
			s.Floor.markFreeDue()
			s.CheckpointWanted.Store(true)
		}
		return false
	}
	return s.Floor.giveUp(d.lacks() + d.headroom()/4) // with a margin, so that steps are not tiny
}
