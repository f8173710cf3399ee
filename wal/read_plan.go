package wal

// readPlan brings parts of a file into memory ahead of a reader that knows all of them in advance. Its user must hold a lease.
type readPlan struct {
	file  *segmentFile
	parts []pageRange // ascending and disjoint; those not loaded yet
	bytes int64       // of all parts
}

// planStep is about how much a readPlan requests at once.
const planStep = 1 << 20

// add adds a range of the file. Pages before the end of the previous range are ignored.
func (p *readPlan) add(from, to int64) {
	r := p.file.pages(from, to)
	if n := len(p.parts); n > 0 {
		last := &p.parts[n-1]
		if r.to <= last.to {
			return
		}
		r.from = max(r.from, last.to)
		if r.from == last.to && last.to-last.from < planStep {
			last.to, p.bytes = r.to, p.bytes+r.to-r.from
			return
		}
	}
	p.parts, p.bytes = append(p.parts, r), p.bytes+r.to-r.from
}

// loadTo loads at least the parts before an offset, and returns how many bytes it has loaded.
func (p *readPlan) loadTo(offset int64) (loaded int64) {
	if len(p.parts) == 0 || p.parts[0].from >= offset {
		return 0
	}
	inBulk, n := p.bytes > p.file.size/2, 0 // single pages cost several times more per byte
	for ; n < len(p.parts) && (p.parts[n].from < offset || loaded < planStep); n++ {
		r := p.parts[n]
		loaded += r.to - r.from
		if !inBulk {
			r.request()
		}
	}
	for _, r := range p.parts[:n] {
		if inBulk {
			p.file.warm(r.from, r.to-1)
		} else {
			r.await()
		}
	}
	p.parts = p.parts[n:]
	return loaded
}

// fetch reads the pages unless they are cached, and no others.
func (r pageRange) fetch() {
	if r.from < r.to && !r.cached() {
		r.request()
		r.await()
	}
}
