package store

import (
	"context"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// No index knows the pinned records, so a file full of them looks dead. Before such a file is rewritten, a dry run weighs them.

// weighedPerPass is how many segments' worth of bytes a pass may read for that. Dead files must not wait for a whole purged backlog.
const weighedPerPass = 2

// weighPins weighs the files of some groups, newest first: once their pins exceed the allowance, the older ones are given up unread.
// The files that it does not get to are left to the next pass.
func (p *pass) weighPins(ctx context.Context, groups []fileGroup) error {
	oldest := p.kept.Pins.OldestMessage()
	for _, v := range slices.Backward(groups) {
		files := within(p.files, max(v.from, min(oldest, v.to+1)), v.to)
		for i := len(files) - 1; i >= 0 && ctx.Err() == nil; i-- {
			f := &files[i]
			switch {
			case f.weighed || !p.picker.mostlyDead(f) || f.raw < p.picker.target/64:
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

// weigh measures the pinned records of a file, unless they are too few to matter.
func (p *pass) weigh(ctx context.Context, f *logFile) error {
	s := p.store
	f.weighed = true
	pinned := findPinned(s, &p.kept.Pins, segment.Range{From: f.first, To: f.last})
	if !pinned.candidates.overlaps(pinned.Range) {
		return nil
	}
	if most, _ := s.Log.NeededSize(f.first, pinned.candidates.has); most <= f.size/8 { // a compaction reports the error
		return nil
	}
	live, err := s.FindLive(f.first, f.last)
	if err != nil {
		return err
	}
	c := pinned.compaction(live)
	c.DryRun, c.Urgent = true, p.pressure.urgent()
	if got, err := s.Log.RunCompaction(ctx, c); err == nil { // likewise
		p.weighed += got.ReadBytes
		f.notes.measurePins(s.Log, pinned)
		p.setNeeded(f, f.estimateOnDisk())
		p.weighedMore = p.weighedMore || !p.picker.mostlyDead(f)
	}
	return nil
}

// publishPinCosts hands the known costs to the next decision on the floor, and returns them.
func (p *pass) publishPinCosts() (costs []pinShare) {
	for i := range p.files {
		if notes := p.notes[p.files[i].first]; notes != nil {
			costs = p.reach.appendKept(costs, notes.pinned)
		}
	}
	p.pinCosts.Store(&costs)
	return costs
}
