package wal

import "github.com/millrace-mq/millrace/internal/sys/pace"

// readPlan brings parts of a file into memory for background work that knows all of them in advance. It reads in the job's steps, and
// leaves nothing to the kernel's read-ahead, which no job can pace. Its user must hold a lease.
type readPlan struct {
	file  *segmentFile
	job   *pace.Job
	parts []pageRange // ascending and disjoint; those not loaded yet
	bytes int64       // of all parts
	step  []pageRange // scratch
}

// add adds a range of the file. Pages before the end of the previous range are ignored.
func (p *readPlan) add(from, to int64) {
	r := p.file.pages(from, to)
	if r.from >= r.to { // a damaged table may name any place
		return
	}
	if n := len(p.parts); n > 0 {
		last := &p.parts[n-1]
		if r.to <= last.to {
			return
		}
		if r.from <= last.to {
			last.to, p.bytes = r.to, p.bytes+r.to-last.to
			return
		}
	}
	p.parts, p.bytes = append(p.parts, r), p.bytes+r.to-r.from
}

// loadTo loads at least the parts before an offset, and returns how many of their bytes it has loaded.
func (p *readPlan) loadTo(offset int64) (loaded int64) {
	for len(p.parts) > 0 && p.parts[0].from < offset {
		loaded += p.loadStep()
	}
	return loaded
}

// loadStep loads the first parts. A small one that is not cached costs the step as much as the disk could have read meanwhile.
func (p *readPlan) loadStep() (loaded int64) {
	cost := int64(0)
	p.step = p.step[:0]
	for size := p.job.StepSize(); len(p.parts) > 0 && cost < size; {
		r, wanted := p.take(size - cost)
		if p.step, loaded = append(p.step, r), loaded+wanted; r.cached() {
			cost += r.to - r.from
		} else {
			cost += max(r.to-r.from, pace.ReadBytes)
			r.request()
		}
	}
	for _, r := range p.step {
		r.await()
	}
	p.job.End(cost)
	return loaded
}

// take removes the next range of at most limit bytes from the plan, and says how much of it is wanted. If most of the file is wanted, the
// range includes gaps, because single pages cost several times more per byte.
func (p *readPlan) take(limit int64) (r pageRange, wanted int64) {
	r = p.parts[0]
	end := r.from + roundUp(limit, directPage)
	for inBulk := p.bytes > p.file.size/2; len(p.parts) > 0 && p.parts[0].from < end && (inBulk || wanted == 0); {
		part := &p.parts[0]
		r.to = min(part.to, end)
		wanted += r.to - part.from
		if part.from = r.to; part.from >= part.to {
			p.parts = p.parts[1:]
		}
	}
	return r, wanted
}
