package wal

import (
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal/internal/aio"
)

// A scattered record is read once. Bringing it into the page cache takes three system calls and one or two new pages. So a view fetches
// such records past the cache: whole sectors, and all with one call. If that fails in any way, it reads them as usual.
const (
	fetchSpace = 256 << 10
	maxFetched = fetchSpace / 8 // the largest record that is fetched
	maxSpaces  = 4              // of a view, between two calls of Release
	// One record in cacheCheckEvery is looked up in the page cache. Its neighbours in a queue are about as old.
	cacheCheckEvery = 8
	minSector       = 512
	// minAhead is the fewest records that are worth a call before they are needed.
	minAhead = 32
)

var fetchSpaces = sync.Pool{New: func() any { return new([fetchSpace]byte) }} // Go aligns such large objects to pages

// fetcher is a view's state for fetching.
type fetcher struct {
	fetched [][]byte            // for each prefetched record, or empty
	spaces  []*[fetchSpace]byte // that records given since Release may be in; the last has those of fetched
	ahead   *fetchBatch         // is read while the prefetched records are used, or nil
}

// fetchBatch is the records of one call. Reading it needs no lease: the parts name their files, and each copy is checked when it is used.
type fetchBatch struct {
	records []segment.LSN
	copies  [][]byte // for each record, in space
	space   *[fetchSpace]byte
	parts   []aio.Part
	sector  int64
	read    aio.Read
	started bool
}

var fetchBatches = sync.Pool{New: func() any { return new(fetchBatch) }}

// free must not be called while the batch is being read. An abandoned batch is left to the garbage collector.
func (b *fetchBatch) free() {
	if b.space != nil {
		fetchSpaces.Put(b.space)
	}
	clear(b.copies)
	clear(b.parts)
	*b = fetchBatch{records: b.records[:0], copies: b.copies[:0], parts: b.parts[:0]}
	fetchBatches.Put(b)
}

// FetchesAhead reports whether the view has begun to read the records of its next Prefetch.
func (v *View) FetchesAhead() bool { return v.ahead != nil }

// fetch reads the first of the prefetched records, and forgets the others. It reports false if it has read none.
func (v *View) fetch() bool {
	if b := v.ahead; b != nil {
		v.ahead = nil
		if v.adopt(b, v.await(b) && len(v.prefetched) > 0 && b.records[0] == v.prefetched[0]) {
			return true
		}
	}
	b := fetchBatches.Get().(*fetchBatch)
	b.records = append(b.records, v.prefetched...)
	return v.adopt(b, v.plan(b) && v.await(b))
}

// await waits for a planned batch, which it starts if necessary. It reports whether the read has succeeded.
func (v *View) await(b *fetchBatch) (ok bool) {
	v.log.Sharing.device.Read(len(b.parts), func() {
		b.start()
		ok = v.log.direct.awaitRead(&b.read, b.sector)
	})
	return ok
}

func (b *fetchBatch) start() {
	if !b.started {
		b.started = true
		b.read.Start(b.parts)
	}
}

// adopt frees a batch. If that is usable, its records become the prefetched ones.
func (v *View) adopt(b *fetchBatch, usable bool) bool {
	if usable {
		v.prefetched, v.fetched = append(v.prefetched[:0], b.records...), append(v.fetched, b.copies...)
		v.spaces, b.space = append(v.spaces, b.space), nil
	}
	b.free()
	return usable
}

// fetchAhead starts to read the records that follow the prefetched ones.
func (v *View) fetchAhead(records iter.Seq[segment.LSN]) {
	if _, alone := v.readLimit(); alone {
		return
	}
	b := fetchBatches.Get().(*fetchBatch)
	b.records = v.appendPrefetch(b.records, records, len(v.prefetched))
	if len(b.records) < minAhead || !v.plan(b) {
		b.free()
		return
	}
	b.start()
	v.ahead = b
}

// plan shortens a batch to the records that should be fetched, and reports whether there are any.
func (v *View) plan(b *fetchBatch) bool {
	if v.log == nil || len(v.spaces) == maxSpaces {
		return false
	}
	if b.sector = v.log.direct.sectorSize(); b.sector == 0 {
		return false
	}
	b.space = fetchSpaces.Get().(*[fetchSpace]byte)
	_ = v.use(nil, func(segment.Record) error { v.planParts(b); return nil })
	b.records = b.records[:len(b.copies)]
	return len(b.records) > 0
}

// planParts fills a batch's parts and copies. It may fault.
func (v *View) planParts(b *fetchBatch) {
	space, sector := b.space, b.sector
	var file *segmentFile
	var used, partFrom, partTo, wantedTo int64
	now := time.Now()
	for i, lsn := range b.records {
		s, at, end := v.locate(lsn)
		from, to := roundDown(at, sector), roundUp(end, sector)
		if s == nil || to-from > min(maxFetched, fetchSpace-used) {
			break
		}
		pages := s.pages(at, end)
		if (s != file || i%cacheCheckEvery == 0) && pages.cached() {
			break
		}
		extends := s == file && from >= partFrom && from <= partTo && to >= partTo
		if extends {
			pages.from = wantedTo
		}
		if v.want(pages, now) {
			break
		}
		s.coldFor.Store(coldRounds)
		if !extends {
			b.parts, partFrom, partTo = append(b.parts, aio.Part{Path: s.path, Offset: from, Into: space[used:used]}), from, from
		}
		part := &b.parts[len(b.parts)-1]
		part.Into = part.Into[:to-partFrom]
		b.copies = append(b.copies, part.Into[at-partFrom:end-partFrom])
		file, used, partTo, wantedTo = s, used+to-partTo, to, pages.to
	}
}

func (f *fetcher) forgetFetched() { f.fetched = slices.Delete(f.fetched, 0, len(f.fetched)) }

// releaseFetched frees the memory of the fetched records that have been read.
func (v *View) releaseFetched() {
	done := len(v.spaces)
	if v.taken < len(v.fetched) {
		done--
	} else {
		v.forgetFetched()
	}
	for _, space := range v.spaces[:done] {
		fetchSpaces.Put(space)
	}
	v.spaces = slices.Delete(v.spaces, 0, done)
}
