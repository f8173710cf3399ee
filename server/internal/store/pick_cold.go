package store

import (
	"slices"
	"time"
)

const (
	// coldAge is the age from which a live segment is compressed.
	coldAge = time.Hour
	// These limit the input of one compression. That bounds its memory, and how long it delays the compaction of dead files.
	maxColdBytes   = 512 << 20
	maxColdRecords = 1 << 20
	// never is a delay that needs no timer.
	never = time.Duration(1<<63 - 1)
)

// appraisal says what compression would do to a segment.
type appraisal struct {
	compressed int64 // estimated bytes
	shrinks    bool  // by half, or by as little as the pressure on the disk calls for
}

// coldPicker picks live segments to compress. A segment is rewritten only once, so it is merged with its neighbours at the same time.
//
// Members of a cluster can replace each other's files only if those have the same ranges. So the groups follow from the files' contents
// and the logged floor. Clocks and readers only delay a group, unless the disk is tight.
type coldPicker struct {
	now      time.Time
	tight    bool          // age does not matter
	target   int64         // approximate limit for the size of a new file, in bytes
	tailWait time.Duration // for which the newest group still waits for the floor to pass more files
	isBusy   func(logFile) bool
	appraise func(*logFile) (a appraisal, ok bool) // not ok: ask again after samplePause
}

// pick returns the oldest group to compress now, among files that all lie below the floor. Without one, it returns when to look again.
func (c *coldPicker) pick(files []logFile) (group []logFile, wait time.Duration) {
	wait = never
	for len(files) > 0 {
		n, pending := c.groupLength(files)
		switch {
		case pending > 0:
			return nil, min(wait, pending)
		case slices.ContainsFunc(files[:n], c.isBusy):
			wait = watchTime
		case n > 0:
			return files[:n], 0
		}
		files = files[max(n, 1):]
	}
	return nil, wait
}

// groupLength returns how many files the group has that begins with the first one, or how long it will take to know that.
func (c *coldPicker) groupLength(files []logFile) (n int, pending time.Duration) {
	var size, compressed int64
	for n := range files {
		f := &files[n]
		if f.old || f.kept || f.suspicion == damaged {
			return n, 0
		}
		if size += f.size; n > 0 && (size > maxColdBytes || f.last-files[0].first > maxColdRecords || f.suspicion != 0 || files[0].suspicion != 0) {
			return n, 0
		}
		if young := coldAge - c.now.Sub(f.newest); young > 0 && !c.tight {
			return 0, young
		}
		a, ok := c.appraise(f)
		if !ok {
			return 0, samplePause
		}
		filler := n > 0 && f.size <= c.target/16 // restarts and elections leave such files, which need not split a group
		if compressed += a.compressed; !a.shrinks && !filler || n > 0 && compressed > c.target {
			return n, 0
		}
	}
	if c.tailWait > 0 && !c.tight {
		return 0, c.tailWait
	}
	return len(files), 0
}
