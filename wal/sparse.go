package wal

import (
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal/internal/aio"
)

// Queues share the log, so the backlog of one queue in a hundred is a hundredth of each file. Reading ahead would then read a hundred
// times too much. Reading page by page costs several times more per byte. So a file is read page by page until its readers together
// want enough of it, and in bulk from then on.
const (
	// A range of a file is dense if one in denseShare of its pages is wanted.
	denseShare = 8
	// denseFrom is the fewest wanted bytes that make a range dense. Fewer may be one publisher's batch.
	denseFrom = 256 << 10
	// shortRun is how many adjacent bytes a reader must want before it is expected to want more.
	shortRun = 16 << 10
	// maxRereads is how many bulk reads may be repeated before readers of scattered records make no more.
	maxRereads = 4
	// demandMemory is how long the demand for a file is remembered after its last read.
	demandMemory = 2 * time.Second

	// Prefetch requests at most this much at once.
	prefetchRecords = aio.MaxParts
	prefetchBytes   = 2 << 20
)

// demand measures how much of a file its readers want.
type demand struct {
	mu       sync.Mutex // taken before that of the previous file
	last     time.Time
	from, to int64        // the range in which pages were wanted
	bytes    atomic.Int64 // in those pages
	inherits bool         // the previous file was dense when this one was begun
	bulk     atomic.Bool  // the last answer of add, since the file's pages were released
	brought  warmParts    // the parts that were read in bulk
	rereads  atomic.Int32 // how often one of them had to be read again
}

// add counts a wanted range, and reports whether the file should be read in bulk. previous may return nil.
func (d *demand) add(from, to int64, now time.Time, previous func() *demand) (bulk bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Sub(d.last) > demandMemory {
		d.from, d.to, d.inherits = from, to, previous().dense(now)
		d.bytes.Store(0)
		d.rereads.Store(0)
		d.brought.clear()
	}
	d.last, d.from, d.to = now, min(d.from, from), max(d.to, to)
	bulk = d.inherits || d.denseLocked() // without this range, or any large record would be dense
	d.bytes.Add(to - from)
	d.bulk.Store(bulk)
	return bulk
}

func (d *demand) dense(now time.Time) bool {
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return now.Sub(d.last) <= demandMemory && d.denseLocked()
}

// spans reports whether pages lie within the range in which others were wanted.
func (d *demand) spans(r pageRange, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return now.Sub(d.last) <= demandMemory && d.from <= r.from && r.to <= d.to
}

func (d *demand) denseLocked() bool {
	return d.bytes.Load() >= max((d.to-d.from)/denseShare, denseFrom)
}

// thrashes reports whether the file's pages are evicted before all its readers have come by. Bulk reads then serve one reader each.
func (d *demand) thrashes() bool { return d.rereads.Load() >= maxRereads }

// whole reports whether the demand makes all of a file dense.
func (d *demand) whole(size int64) bool { return d.bytes.Load() >= max(size/denseShare, denseFrom) }

// pageRange is a range of whole pages of a file. Its user must hold a lease. A failure to read it shows when the bytes are used.
type pageRange struct {
	file     *segmentFile
	from, to int64
}

func (s *segmentFile) pages(from, to int64) pageRange {
	mask := directPage - 1
	return pageRange{s, from &^ mask, min((to+mask)&^mask, s.size)}
}

// recordEnd returns an offset by which the record at another one ends, without reading it. It may fault.
func (s *segmentFile) recordEnd(lsn segment.LSN, at int64) int64 {
	if lsn == s.lastLSN() {
		return s.end.Load()
	}
	return min(max(s.places.Load().at(int(lsn+1-s.base)), at+1), s.end.Load()) // the next record may be lost
}

func (r pageRange) cached() bool { return r.file.mapping.Cached(r.from, r.to) }

// countMiss records that the pages are read from the disk by themselves.
func (r pageRange) countMiss() {
	r.file.coldFor.Store(coldRounds)
	r.file.readCold.Add(r.to - r.from)
	r.file.piecemeal.Add(r.to - r.from)
}

// request starts to read the pages, and no others.
func (r pageRange) request() {
	const step = 128 << 10 // the kernel reads no more for one call than the device's read-ahead, which is this by default
	for ; r.from < r.to; r.from += step {
		_ = unix.Madvise(r.file.mapping.Bytes()[r.from:min(r.from+step, r.to)], unix.MADV_WILLNEED)
	}
}

// await waits for the pages in a system call, and maps them.
func (r pageRange) await() {
	r.file.mapping.Populate(r.from, r.to)
}

// reads returns how many small reads cost the disk as much as these pages.
func (r pageRange) reads() int { return int(roundUp(r.to-r.from, pace.ReadBytes) / pace.ReadBytes) }

// read reads the pages, and no others, in batches that the disk's limit allows.
func (r pageRange) read() {
	for disk := r.file.device(); r.from < r.to; {
		limit, _ := disk.ReadLimit()
		batch := pageRange{r.file, r.from, min(r.from+roundUp(int64(limit)*pace.ReadBytes, directPage), r.to)}
		disk.ReadUnless(batch.cached, batch.reads(), func() { batch.request(); batch.await() })
		r.from = batch.to
	}
}

// fetch reads the pages unless they are cached, and no others.
func (r pageRange) fetch() {
	if r.from < r.to && !r.cached() {
		r.read()
	}
}

// appendPages adds r to a batch of reads, as a part of the last read if it continues that one. It also returns how many bytes are new.
func appendPages(ranges []pageRange, r pageRange) (_ []pageRange, added int64) {
	n := len(ranges) - 1
	if n < 0 || ranges[n].file != r.file || r.from < ranges[n].from || r.from > ranges[n].to {
		return append(ranges, r), r.to - r.from
	}
	added = max(r.to-ranges[n].to, 0)
	ranges[n].to += added
	return ranges, added
}

// readTogether has the disk read scattered ranges at once, in batches that its limit allows. It waits for the ranges that the caller
// will use at once, which are the first, and for all if the disk must not be left busy.
func readTogether(ranges []pageRange, used int) {
	for len(ranges) > 0 {
		disk := ranges[0].file.device()
		limit, alone := disk.ReadLimit()
		if used < len(ranges) && !alone {
			requestAll(ranges)
			awaitAll(ranges[:used])
			return
		}
		n, reads := 0, 0
		for ; n < len(ranges) && reads+ranges[n].reads() <= limit; n++ {
			reads += ranges[n].reads()
		}
		if batch := ranges[:n]; n > 0 {
			cached := func() bool { return !slices.ContainsFunc(batch, func(r pageRange) bool { return !r.cached() }) }
			disk.ReadUnless(cached, reads, func() { requestAll(batch); awaitAll(batch) })
		} else {
			ranges[0].read()
			n = 1
		}
		ranges, used = ranges[n:], max(used-n, 0)
	}
}

func requestAll(ranges []pageRange) {
	for _, r := range ranges {
		r.request()
	}
}

func awaitAll(ranges []pageRange) {
	for i, r := range ranges {
		if i == len(ranges)-1 || r.to-r.from > maxCopied { // small records are copied, and will hardly arrive after the last one
			r.await()
		}
	}
}

// prefetcher is a view's state for reading page by page.
type prefetcher struct {
	loaded     pageRange     // the adjacent pages that were wanted last; reset by Release
	sparse     bool          // the previous record had to be read page by page
	prefetched []segment.LSN // the records of the last Prefetch
	taken      int           // how many of them have been read
}

// load brings the pages of a record into memory.
func (v *View) load(r pageRange) {
	if r, ok := v.missing(r); ok {
		r.read()
		v.waited()
	}
}

// missing returns those pages of a record that the caller must read. If the file is dense, it reads them itself, in bulk.
func (v *View) missing(r pageRange) (_ pageRange, ok bool) {
	s, run := r.file, &v.loaded
	switch {
	case run.file != s || r.from < run.from || r.from > run.to:
		*run = r
	case r.to <= run.to:
		return r, false
	default:
		if length := run.to - run.from; length >= shortRun && !v.sparse && !v.probes { // a long run is checked in ever longer steps
			r = s.pages(r.from, max(r.to, min(run.to+min(length, denseFrom), s.end.Load())))
		}
		r.from, run.to = run.to, r.to
	}
	v.sparse = false
	switch {
	case s.coldFor.Load() == 0 && s.cached(r.from, r.to):
	case v.probes && r.cached():
		if now := time.Now(); !s.demand.spans(r, now) { // a command reads a record twice, and a sparse file must not look dense then
			v.want(r, now)
		}
	case s.demand.whole(s.size) && !s.demand.thrashes() && s.warmed.has(r.from>>s.partShift()), v.want(r, time.Now()): // counting more would change nothing
		if s.warm(r.from, r.to-1) {
			v.waited()
		}
	case !r.cached():
		r.countMiss()
		v.sparse = true
	}
	return r, v.sparse
}

// want adds pages to their file's demand, and reports whether the file should be read in bulk.
func (v *View) want(r pageRange, now time.Time) (bulk bool) {
	bulk = r.file.demand.add(r.from, r.to, now, func() *demand {
		if previous := v.files.find(r.file.base - 1); previous != nil && previous.base < r.file.base {
			return &previous.demand
		}
		return nil
	})
	return bulk && (v.run < scatteredRun || !r.file.demand.thrashes())
}

// WantsPrefetch reports whether the view is reading scattered records or blocks from the disk, and has used up those of the last Prefetch.
func (v *View) WantsPrefetch() bool { return v.missedBlock || v.sparse && v.taken == len(v.prefetched) }

// Prefetch has the disk read the first of these records together, and waits for them. The caller should then read them in this order.
// Errors are left to those reads. It may iterate a second time, to have the following records read meanwhile.
func (v *View) Prefetch(records iter.Seq[segment.LSN]) {
	if v.missedBlock {
		v.requestBlocks(records)
		return
	}
	v.forgetFetched()
	v.prefetched, v.taken = v.appendPrefetch(v.prefetched[:0], records, 0), 0
	if v.fetch() {
		v.fetchAhead(records)
		return
	}
	ranges := v.missingRanges()
	readTogether(ranges, len(ranges))
}

// appendPrefetch appends as many records as one Prefetch requests, after skipping some.
func (v *View) appendPrefetch(dst []segment.LSN, records iter.Seq[segment.LSN], skip int) []segment.LSN {
	limit, _ := v.readLimit()
	for lsn := range records {
		if skip > 0 {
			skip--
		} else if dst = append(dst, lsn); len(dst) == limit {
			break
		}
	}
	return dst
}

// readLimit returns how many records the view may read at once, and whether it must wait for all that it requests.
func (v *View) readLimit() (records int, alone bool) {
	if v.log == nil {
		return prefetchRecords, false
	}
	records, alone = v.log.Sharing.device.ReadLimit()
	return min(records, prefetchRecords), alone
}

// ReadAhead starts to bring the first of these records into the page cache, for whichever view will read them. It waits only for the
// first, unless the disk is slow and a light publisher needs it. They count as demand when they are read.
func (v *View) ReadAhead(records []segment.LSN) {
	if v.missedBlock {
		v.requestBlocks(slices.Values(records))
		return
	}
	limit, _ := v.readLimit()
	ranges := make([]pageRange, 0, min(len(records), limit))
	_ = v.use(nil, func(segment.Record) error {
		for i, bytes := 0, int64(0); i < len(records) && len(ranges) < limit && bytes < prefetchBytes; i++ {
			s, at, end := v.locate(records[i])
			if s == nil {
				break
			}
			if r := s.pages(at, min(end, at+prefetchBytes)); !r.cached() {
				r.countMiss()
				ranges = append(ranges, r)
			}
			bytes += end - at
		}
		return nil
	})
	v.sparse = false
	readTogether(ranges, 1)
}

// missingRanges returns the pages of the prefetched records that are not cached.
func (v *View) missingRanges() []pageRange {
	ranges, bytes := make([]pageRange, 0, len(v.prefetched)), int64(0)
	_ = v.use(nil, func(segment.Record) error {
		for i, lsn := range v.prefetched {
			if bytes >= prefetchBytes {
				v.prefetched = v.prefetched[:i]
				break
			}
			s, at, end := v.locate(lsn)
			if s == nil {
				continue
			}
			r, ok := v.missing(s.pages(at, end))
			if bytes += end - at; ok {
				ranges, _ = appendPages(ranges, r)
			}
		}
		return nil
	})
	v.sparse = len(ranges) > 0
	return ranges
}

// locate returns the place of a record that may have to be read from a segment on disk. For others the file is nil. It may fault.
func (v *View) locate(lsn segment.LSN) (_ *segmentFile, at, end int64) {
	s, err := v.at(lsn)
	if err != nil || s.old != nil {
		return nil, 0, 0
	}
	p := s.places.Load()
	if at = s.place(p, lsn); at == 0 || !s.onDisk(p, at) {
		return nil, 0, 0
	}
	return s, at, s.recordEnd(lsn, at)
}

// takePrefetched returns the next prefetched record if it was fetched, or reports that its pages were requested. If lsn is not the next,
// the rest are forgotten.
func (v *View) takePrefetched(lsn segment.LSN) (fetched segment.Record, requested bool) {
	if v.prefetched[v.taken] != lsn {
		v.taken, v.ahead = len(v.prefetched), nil
		return nil, false
	}
	if v.taken++; len(v.fetched) == 0 {
		return nil, true
	}
	return checkedCopy(v.fetched[v.taken-1], lsn), false
}
