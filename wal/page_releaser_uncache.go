package wal

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// The kernel keeps the pages of a file until memory is short, and takes unused ones for each new file and each read from the disk. But
// consumed messages are history, which is hardly ever read. So the log drops their pages whenever it needs new ones. That also saves
// time. Where a virtual machine gives free memory back to its host, a page that was not in use costs 6 µs, and one that was 1 µs:
// make bench PKG=./wal BENCH=NewSegments.

// uncacheStep is how much of a file is read from the disk between two calls of uncacheDrained.
const uncacheStep = 8 << 20

// keepFrom returns the oldest record whose pages should stay cached. ask may be nil. The kernel has to keep what is not on disk yet.
func (pr *pageReleaser) keepFrom(ask func() segment.LSN) segment.LSN {
	if ask == nil {
		return 0
	}
	return min(ask(), pr.log.Durable()+1)
}

// uncacheConsumed makes room for a new file: it drops the pages of the oldest consumed segments, up to that many bytes.
func (pr *pageReleaser) uncacheConsumed(bytes int64) {
	needed := pr.keepFrom(pr.log.cfg.NeededFrom)
	pr.log.retiring.Lock()
	defer pr.log.retiring.Unlock()
	for _, s := range pr.log.listFrom(pr.consumedTo) {
		if bytes <= 0 || s.lastLSN() >= needed || !s.sealed() {
			return
		}
		pr.consumedTo = s.lastLSN() + 1
		if !s.uncached && s.old == nil {
			s.uncache(s.size)
			bytes -= s.size
		}
	}
}

// uncacheDrained makes room for a backlog that is read from the disk: it drops the pages of the records that were consumed since its
// last call. Readers of older history are not affected. A file is dropped only once, so a stream that is replayed again stays cached.
// Only the page releaser calls it.
func (pr *pageReleaser) uncacheDrained(needed segment.LSN) {
	pr.log.retiring.Lock()
	defer pr.log.retiring.Unlock()
	for _, s := range pr.log.listFrom(pr.drainedTo) {
		if s.base >= needed {
			break
		}
		read := s.readCold.Swap(0) > 0
		if s.old != nil || s.uncached || !read && s.base >= pr.drainedTo {
			continue
		}
		if s.lastLSN() < needed && s.sealed() {
			s.uncache(s.size)
			continue
		}
		if !s.mapping.Acquire() { // it is unmapped, so it has no reader
			continue
		}
		var at int64
		_ = s.guarded(func() error { at = s.places.Load().at(int(min(needed, s.lastLSN()) - s.base)); return nil })
		s.mapping.Release()
		s.uncache(roundDown(min(at, s.size), hugePage))
	}
	pr.drainedTo = needed
}

// uncache drops the cached pages of the segment before an offset. The caller holds retiring.
func (s *segmentFile) uncache(to int64) {
	if to == 0 {
		return
	}
	if err := s.dropPages(to); err != nil {
		s.logger.Warn("the kernel keeps a consumed segment in memory", "file", s.path, "cause", err)
	}
	s.uncached = to == s.size
}

func (s *segmentFile) dropPages(to int64) error {
	if s.mapping.Acquire() {
		defer s.mapping.Release()
		if err := unix.Madvise(s.mapping.Bytes()[:to], unix.MADV_DONTNEED); err != nil { // mapped pages would stay
			return fmt.Errorf("release pages: %w", err)
		}
	}
	file, err := os.Open(s.path)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := platform.DropCache(file, to); err != nil {
		return fmt.Errorf("fadvise: %w", err)
	}
	return nil
}
