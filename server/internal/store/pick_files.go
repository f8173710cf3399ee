package store

import (
	"slices"
	"sort"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// The choice of files to compact and of the history to keep. Both are pure functions.

// logFile describes a file of the log.
type logFile struct {
	first, last segment.LSN
	path        string
	epoch       uint64
	size        int64 // on disk
	written     int64 // bytes of batches or blocks
	raw         int64 // size before compression
	estimate    int64 // live bytes before compression
	entries     int64 // estimated messages in queues; one in several queues counts for each
	needed      int64 // the part of size that is live
	old         bool  // an old-generation file
	compacted   bool  // one that may lack records; the others were only regrouped
	messages    bool  // it has no topology records
	continues   bool  // it does not begin with a topology snapshot
	interleaved bool  // see wal.SegmentInfo.Scattered
	kept        bool  // the history covers some of it, or the pass is done with it
	weighed     bool  // this pass has looked at its pinned records
	overdue     bool  // it is held, but no message has left it since before the floor
	expired     bool  // the bound on the history wants it compacted
	newest      time.Time
	lastRead    segment.LSN // see wal.Log.LastRead
	quiet       bool        // see drainWatch
	suspicion   suspicion
	notes       *fileNotes // set by a pass
	guessed     []pinShare // see pass.guess
}

func (f *logFile) sealed() bool { return f.last != ^segment.LSN(0) }

func (f *logFile) records() segment.Range { return segment.Range{From: f.first, To: f.last} }

// hasDeadTopology reports whether the file has topology records that the snapshot at this record makes unnecessary.
func (f *logFile) hasDeadTopology(snapshot segment.LSN) bool { return !f.messages && f.last < snapshot }

// gain returns the space that compacting the file would free, or 0 if more than a percentage of it is live.
func (f *logFile) gain(maxLive int64) int64 {
	if f.needed*100 > f.size*maxLive {
		return 0
	}
	return f.size - f.needed
}

// isHalfDead reports whether at most maxLivePercentTight of the file's records are live. The unused end of a segment does not count,
// because its size differs between the members of a cluster.
func (f *logFile) isHalfDead() bool {
	if f.old {
		return f.needed*100 <= f.size*maxLivePercentTight
	}
	return f.needed*100 <= f.written*maxLivePercentTight
}

// work returns how many bytes a compaction of the file has to compress.
func (f *logFile) work() int64 {
	return int64(float64(f.needed) * max(1, float64(f.raw)/float64(max(f.size, 1))))
}

// within returns the part of files that holds the records from one to another.
func within(files []logFile, from, to segment.LSN) []logFile {
	first := sort.Search(len(files), func(i int) bool { return files[i].last >= from })
	end := sort.Search(len(files), func(i int) bool { return files[i].first > to })
	return files[first:end]
}

// suspicion is the result of earlier attempts to compact a file.
type suspicion int

const (
	suspected suspicion = 1 + iota // it, or another file of its group, is damaged
	damaged
)

// fileGroup is a run of neighbouring files, to be replaced by one old-generation file.
type fileGroup struct {
	from, to segment.LSN
	size     int64 // of the files, in bytes
}

// filePicker picks the files that are worth compacting.
type filePicker struct {
	from     segment.LSN // skip files entirely below this record: the next checkpoint retires them
	unneeded segment.LSN // only pins keep the files below this record from being retired
	below    segment.LSN // pick only files entirely below this record
	snapshot segment.LSN // the newest topology snapshot, which must begin a file
	maxLive  int64       // a file with at most this percentage of live bytes is mostly dead
	target   int64       // approximate limit for the size of a new file, in bytes
	maxInput int64       // limit for the size of a group, in bytes; 0 = none
	minGain  int64       // minimum bytes that a group must free
}

const (
	// segmentsPerGroup bounds the input of one compaction, so that space comes back in steps.
	segmentsPerGroup = 8
	// maxGroupFiles bounds its number of files, which are all mapped at once.
	maxGroupFiles = 256
)

// setMaxLive sets the percentage, and the gain that goes with it.
func (c *filePicker) setMaxLive(percent int64) {
	switch c.maxLive = percent; {
	case percent == anyPercent:
		c.minGain = 1
	case percent > maxLivePercentTight: // compressed files are smaller than segments
		c.minGain = 2*segment.HeaderSize + c.target*(100-percent)/1000
	default:
		c.minGain = c.target / 2
	}
}

// candidates returns the part of files that lies between from and below.
func (c *filePicker) candidates(files []logFile) []logFile {
	files = files[:sort.Search(len(files), func(i int) bool { return files[i].last >= c.below })]
	return within(files, c.from, ^segment.LSN(0))
}

// pick returns the groups of files worth compacting, oldest first. Each group includes a mostly dead file, and frees minGain or merges
// many small files.
//
// An old-generation file that is not mostly dead joins its newer neighbours on two conditions. It is not much larger than their live bytes,
// so old files merge like the levels of a merge tree. And the whole group stays within maxLivePercent, which keeps the bound on write
// amplification.
func (c *filePicker) pick(files []logFile) []fileGroup {
	files = c.candidates(files)
	var groups []fileGroup
	for i := len(files) - 1; i >= 0; i-- {
		if !c.mostlyDead(&files[i]) {
			continue
		}
		size, needed, newest, plain := files[i].size, files[i].needed, i, !files[i].compacted
		for i > 0 && newest-i+1 < maxGroupFiles && files[i].first != c.snapshot && files[newest].suspicion == 0 && c.joins(&files[i-1], size, needed) {
			i--
			size += files[i].size
			needed += files[i].needed
			plain = plain || !files[i].compacted
		}
		if size-needed >= c.minGain || newest-i+1 >= segmentsPerGroup || plain && (c.maxLive == anyPercent || files[newest].last < c.unneeded) {
			groups = append(groups, fileGroup{files[i].first, files[newest].last, size})
		}
	}
	slices.Reverse(groups)
	return groups
}

func (c *filePicker) mostlyDead(f *logFile) bool {
	switch {
	case f.suspicion == damaged || f.kept:
		return false
	case f.needed*100 <= f.size*maxLivePercent, f.quiet && f.isHalfDead():
		return true
	case c.maxLive < lastResortPercent: // a compressed file takes more CPU time for each byte that it frees
		return f.work()*100 <= (f.work()+f.size-f.needed)*c.maxLive
	}
	return f.needed*100 <= f.size*c.maxLive
}

// joins reports whether a file joins a group of newer ones.
func (c *filePicker) joins(f *logFile, size, needed int64) bool {
	if needed+f.needed > c.target || c.maxInput > 0 && size+f.size > c.maxInput || f.suspicion != 0 || f.kept {
		return false
	}
	if c.mostlyDead(f) {
		return true
	}
	const growth = 4
	little := c.target / 64
	return f.compacted && f.work() <= growth*max(needed, little) && (needed+f.work())*100 <= (size+f.size)*maxLivePercent
}

// retention says how much of the log is kept complete as history.
type retention struct {
	bytes int64         // keep this much of the log's tail
	time  time.Duration // and files younger than this; 0 = none
	from  segment.LSN   // and the files from this record on; 0 = none
	most  int64         // but no more than this many bytes, with the holds

	maxLive int64 // of the pressure: a hold costs space if compaction would otherwise take its file
}

// floor returns the first record of the oldest file kept complete. The newest file is always kept.
//
// A history begins with a topology snapshot if the disk allows. Without one, the log could lose the declaration and bindings of a queue
// whose deletion can still be undone.
func (r *retention) floor(files []logFile, now time.Time) segment.LSN {
	floor, behind := segment.LSN(0), int64(0)
	for i, f := range slices.Backward(files) {
		young := r.time > 0 && f.newest.After(now.Add(-r.time)) || r.from > 0 && f.last >= r.from
		if i < len(files)-1 && (behind >= r.bytes && !young && !r.needsTopology(&files[i+1], &f) || behind >= r.most) {
			return floor
		}
		floor = f.first
		behind += f.size
	}
	return floor
}

// needsTopology reports whether a history that begins with one file must include the previous one, for lack of a snapshot.
func (r *retention) needsTopology(first, previous *logFile) bool {
	return first.continues && !previous.compacted && r.allowsHolds()
}

// allowsHolds reports whether any file may be kept for the messages that were removed from it.
func (r *retention) allowsHolds() bool { return r.most > 0 && (r.bytes > 0 || r.time > 0) }

// holdCost returns the space that the end of a file's holds would free.
func (r *retention) holdCost(f *logFile) int64 { return f.gain(max(r.maxLive, maxLivePercentTight)) }

// release returns the ranges of the files below the floor whose holds must end early, oldest first. Two limits apply, and newer files
// are served first:
//
//   - Held files and the files from the floor on may take r.most together.
//   - Overdue files may take as much space as the files from the floor on. Without that limit a few removals of scattered messages, again
//     and again, would stop compaction for good.
//
// With worstCase, all held files count as dead and overdue.
func (r *retention) release(files []logFile, floor segment.LSN, worstCase bool) (released []segment.Range) {
	room, overdueRoom := r.most, int64(0)
	for _, f := range slices.Backward(files) {
		if f.last >= floor {
			room, overdueRoom = room-f.size, overdueRoom+f.size
			continue
		}
		if !f.kept {
			continue
		}
		cost, overdue := r.holdCost(&f), f.overdue
		if worstCase || !r.allowsHolds() {
			cost, overdue = f.size, true
		}
		if !overdue || cost <= overdueRoom {
			if room -= cost; overdue {
				overdueRoom -= cost
			}
			if cost == 0 || room >= 0 && r.allowsHolds() {
				continue
			}
		}
		if n := len(released); n > 0 && released[n-1].From == f.last+1 {
			released[n-1].From = f.first
		} else {
			released = append(released, segment.Range{From: f.first, To: f.last})
		}
	}
	slices.Reverse(released)
	return released
}
