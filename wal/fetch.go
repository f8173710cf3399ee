package wal

import (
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
)

var fetchSpaces = sync.Pool{New: func() any { return new([fetchSpace]byte) }} // Go aligns such large objects to pages

// fetcher is a view's state for fetching.
type fetcher struct {
	fetched [][]byte            // for each prefetched record, or empty
	spaces  []*[fetchSpace]byte // that records given since Release may be in; the last has those of fetched
	parts   []aio.Part
}

// fetch reads the first of the prefetched records, and forgets the others. It reports false if it has read none.
func (v *View) fetch() bool {
	if v.log == nil || len(v.spaces) == maxSpaces {
		return false
	}
	sector := v.log.direct.sectorSize()
	if sector == 0 {
		return false
	}
	space := fetchSpaces.Get().(*[fetchSpace]byte)
	_ = v.use(nil, func(segment.Record) error { v.planFetch(space[:], sector); return nil })
	defer func() { v.parts = slices.Delete(v.parts, 0, len(v.parts)) }()
	if len(v.parts) == 0 || !v.log.direct.readParts(v.parts, sector) {
		v.forgetFetched()
		fetchSpaces.Put(space)
		return false
	}
	v.prefetched, v.spaces = v.prefetched[:len(v.fetched)], append(v.spaces, space)
	return true
}

// planFetch fills parts and fetched. It may fault.
func (v *View) planFetch(space []byte, sector int64) {
	var file *segmentFile
	var used, partFrom, partTo, wantedTo int64
	now := time.Now()
	for i, lsn := range v.prefetched {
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
		if s.coldFor.Store(coldRounds); !extends {
			v.parts, partFrom, partTo = append(v.parts, aio.Part{Path: s.path, Offset: from, Into: space[used:used]}), from, from
		}
		part := &v.parts[len(v.parts)-1]
		part.Into = part.Into[:to-partFrom]
		v.fetched = append(v.fetched, part.Into[at-partFrom:end-partFrom])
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
