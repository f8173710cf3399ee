package wal

import "time"

// A page that was read through a mapping counts as the process's memory until it is unmapped. A broker that had read a large
// backlog would seem to hold all of it, to its operator and to the limits of a container. So the page releaser gives such pages
// back to the kernel soon after. They stay in the kernel's cache. Reading them again costs a page fault for each 64 KiB.

// releaseEvery bounds the memory: at most what is read in that time stays.
const releaseEvery = 100 * time.Millisecond

// markRead notes that a segment was read.
func (f *fileList) markRead(s *segmentFile) {
	if !s.wasRead.Load() {
		s.wasRead.Store(true)
		wake(f.wakePageReleaser)
	}
	if s.readCold.Load() >= uncacheStep {
		wake(f.wakeUncacher)
	}
}

// releasePages is the page releaser's goroutine. It sleeps while nobody reads.
func (l *Log) releasePages() {
	read, due := l.wakePageReleaser, (<-chan time.Time)(nil)
	drained, rested := l.wakeUncacher, (<-chan time.Time)(nil)
	for {
		select {
		case <-read:
			read, due = nil, time.After(releaseEvery)
		case <-due:
			read, due = l.wakePageReleaser, nil
			l.descriptors.closeAll(false)
			l.releaseRead()
		case <-drained:
			start := time.Now()
			needed := l.neededFrom()
			drained, rested = nil, time.After(20*time.Since(start)) // the answer takes longer the more queues there are
			l.uncacheDrained(needed)
		case <-rested:
			drained, rested = l.wakeUncacher, nil
		case <-l.backgroundCtx.Done():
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
	for _, s := range f.list() {
		if !s.wasRead.Load() || !s.mapping.Acquire() {
			continue
		}
		s.wasRead.Store(false) // first: pages that are read from here on are for the next call
		s.forgetWarm()
		if err := s.mapping.ReleasePages(); err != nil {
			f.logger.Warn("memory of a segment not released", "file", s.path, "cause", err)
		}
		s.mapping.Release()
	}
}
