package store

import (
	"context"
	"slices"
)

// No index knows the pinned records, so a file full of them looks dead. Before such a file is rewritten, a dry run weighs them.

// weighedPerPass is how many segments' worth of bytes a pass may read for that. Dead files must not wait for a whole purged backlog.
const weighedPerPass = 2

// weighPins weighs the files of some groups, newest first. The files that it does not get to are left to the next pass. Publishers cannot
// wait for that on a short disk, so a file is then taken to be like the last one that was weighed, if that explains its bytes.
func (p *pass) weighPins(ctx context.Context, groups []fileGroup) error {
	oldest := p.kept.Pins.OldestMessage()
	for _, v := range slices.Backward(groups) {
		files := within(p.files, max(v.from, min(oldest, v.to+1)), v.to)
		for i := len(files) - 1; i >= 0 && ctx.Err() == nil; i-- {
			f := &files[i]
			switch {
			case f.weighed || !p.picker.mostlyDead(f) || f.raw < p.picker.target/64:
			case p.short && p.guess(f):
			case p.weighed >= weighedPerPass*p.picker.target:
				f.kept = true
			default:
				if err := p.weigh(ctx, f); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// guess reports whether most of a file's dead bytes are likely to be pinned, and then counts them as needed.
func (p *pass) guess(f *logFile) bool {
	if p.lastWeighed == nil || len(f.notes.pinned) > 0 {
		return false
	}
	shares := p.reach.guess(f, p.lastWeighed)
	if 2*totalOf(shares) < f.size-f.needed {
		return false
	}
	f.guessed, f.needed, f.weighed, f.kept = shares, f.needed+totalOf(shares), true, true
	return true
}

// weigh measures the pinned records of a file, unless they are too few to matter.
func (p *pass) weigh(ctx context.Context, f *logFile) error {
	s := p.store
	f.weighed = true
	pinned := p.findPinned(&p.kept.Pins, f.records())
	if !pinned.candidates.Overlaps(pinned.Range) {
		return nil
	}
	if most, _ := s.Log.NeededSize(f.first, pinned.candidates.Has); most <= f.size/8 { // a compaction reports the error
		return nil
	}
	live, err := p.FindLive(f.first, f.last)
	if err != nil {
		return err
	}
	c := pinned.compaction(live)
	c.DryRun, c.Urgent = true, p.pressure.urgent()
	if got, err := s.Log.RunCompaction(ctx, c); err == nil { // likewise
		p.weighed += got.ReadBytes
		p.measurePins(f.notes, pinned)
		p.lastWeighed = f
		p.setNeeded(f, f.estimateOnDisk())
		p.weighedMore = p.weighedMore || !p.picker.mostlyDead(f)
	}
	return nil
}

// pinShares returns the known costs of the pins, in log order.
func (p *pass) pinShares() (shares []pinShare) {
	for i := range p.files {
		if notes := p.notes[p.files[i].first]; notes != nil {
			shares = append(p.reach.appendKept(shares, notes.pinned), p.files[i].guessed...)
		}
	}
	return shares
}
