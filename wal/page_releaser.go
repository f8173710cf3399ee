package wal

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/segment"
)

// A page that was read through a mapping counts as the process's memory until it is unmapped. A broker that had read a large
// backlog would seem to hold all of it, to its operator and to the limits of a container. So the page releaser gives such pages
// back to the kernel soon after. They stay in the kernel's cache. Reading them again costs a page fault for each 64 KiB.

// releaseEvery bounds the memory: at most what is read in that time stays, and maxKept.
const releaseEvery = 100 * time.Millisecond

// The consumers of interleaved backlogs come back to the same pages for seconds, and would map all of them again in each round. So their
// files stay mapped.
const (
	maxKept      = 768 << 20 // bytes of files
	sharedRounds = 3         // after the last such read
)

// readFiles lists the files whose wasRead is set, so that the page releaser visits no others.
type readFiles struct {
	mu    sync.Mutex // a leaf lock
	files []*segmentFile
	spare []*segmentFile // the last result of take
}

func (r *readFiles) add(s *segmentFile) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.files = append(r.files, s)
}

// forget drops the references to the files of a closed log.
func (r *readFiles) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.files, r.spare = nil, nil
}

// take empties the list and returns its files, oldest first. The result is valid until the next call.
func (r *readFiles) take() []*segmentFile {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.spare)
	r.files, r.spare = r.spare[:0], r.files
	slices.SortFunc(r.spare, func(a, b *segmentFile) int { return cmp.Compare(a.base, b.base) })
	return r.spare
}

// markRead notes that a segment was read.
func (f *fileList) markRead(s *segmentFile) {
	if !s.wasRead.Load() && !s.wasRead.Swap(true) {
		f.read.add(s)
		wake(f.wakePageReleaser)
	}
	if s.readCold.Load() >= uncacheStep {
		s.readCold.Store(1) // uncacheDrained must still know that the file came from the disk
		wake(f.wakeUncacher)
	}
}

// pageReleaser gives the pages of consumed records back to the kernel.
type pageReleaser struct {
	log        *Log
	drainedTo  segment.LSN // see uncacheDrained; owned by the goroutine
	consumedTo segment.LSN // uncacheConsumed is done with the files before it; guarded by the log's retiring
}

// run is the page releaser's goroutine. It sleeps while the log is not being read.
func (pr *pageReleaser) run() {
	read, due := pr.log.wakePageReleaser, (<-chan time.Time)(nil)
	drained, rested := pr.log.wakeUncacher, (<-chan time.Time)(nil)
	for {
		select {
		case <-read:
			read, due = nil, time.After(releaseEvery)
		case <-due:
			read, due = pr.log.wakePageReleaser, nil
			pr.log.descriptors.closeAll(false)
			pr.log.releaseRead()
		case <-drained:
			start := time.Now()
			needed := pr.keepFrom(pr.log.cfg.UnreadFrom)
			drained, rested = nil, time.After(20*time.Since(start)) // the answer takes longer the more queues there are
			pr.uncacheDrained(needed)
		case <-rested:
			drained, rested = pr.log.wakeUncacher, nil
		case <-pr.log.backgroundCtx.Done():
			return
		}
	}
}

// releaseRead releases the pages of segments that were read since the last call. Retirement waits meanwhile: this function's lease
// must not keep it from reusing a file.
func (f *fileList) releaseRead() {
	f.retiring.Lock()
	defer f.retiring.Unlock()
	f.releaseReadLocked()
}

// tryReleaseRead is releaseRead for a reader, which must not wait: compaction and retirement hold the lock while they sync. Pages that
// it leaves are released by a later call.
func (f *fileList) tryReleaseRead() {
	if f.retiring.TryLock() {
		defer f.retiring.Unlock()
		f.releaseReadLocked()
	}
}

func (f *fileList) releaseReadLocked() {
	kept, faulted := int64(0), f.faultedSince()
	for _, s := range f.read.take() {
		if s.coldFor.Load() > 0 {
			s.coldFor.Add(-1)
		}
		if s.sharedFor.Load() > 0 && s.sharedFor.Add(-1) >= 0 && kept+s.size <= maxKept && f.wakePageReleaser != nil && !s.demand.thrashes() {
			if kept += s.size; faulted { // the kernel may be evicting pages that count as warm
				s.warmed.clear()
			}
			f.read.add(s)
			wake(f.wakePageReleaser)
			continue
		}
		s.wasRead.Store(false) // first: pages that are read from here on are for the next call
		if !s.mapping.Acquire() {
			s.farAhead.Store(false) // the advice went with the mapping
			s.forgetWarm()
			continue
		}
		s.forgetWarm()
		s.readFarAhead(false)
		if err := s.mapping.ReleasePages(); err != nil {
			f.logger.Warn("memory of a segment not released", "file", s.path, "cause", err)
		}
		s.mapping.Release()
	}
}

// faultedSince reports whether a page fault has read from a disk since the last call. The caller must hold retiring.
func (f *fileList) faultedSince() bool {
	before := f.usage.Majflt
	return unix.Getrusage(unix.RUSAGE_SELF, &f.usage) != nil || f.usage.Majflt != before
}
