package store

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// The compactor finds the live bytes of a file in two steps:
//
//  1. It estimates them for all files without reading anything, as a sum over the queues. The estimate is far off if messages differ in
//     size, come in bursts, have large headers or are in several queues.
//  2. It measures them: the index says which records are live, and the file's tables say how large they are. It does that before it
//     rewrites a file. The other files are measured a few at a time, because a high estimate may hide a dead file.

// overhead is roughly the size of a record without its body.
const overhead = 96

func bytesOf(share index.Share) int64 { return share.Bytes + overhead*share.Records }

// fileNotes is what the compactor has learned about a file since the start. A change of role keeps it: see Carryover.
type fileNotes struct {
	epoch     uint64      // identifies the file
	cleanAsOf segment.LSN // the file has no message that was settled up to this record; 0 unless it is compacted
	suspicion suspicion

	// The last measurement: the bytes on disk of the live messages, and the estimate at that time. The latter is 0 if there was none.
	messages, estimate int64
	// The bytes that had left their queues then, but were not sent yet. The end of a send changes no estimate, so they count for sendTime.
	sending  int64
	measured time.Time
	// The bytes of settlements and other records that compaction has had to keep. They count as needed for coldAge.
	others    int64
	compacted time.Time

	pinned []pinShare // the records that only pins keep, as of the last compaction or weighing

	// For the bound on the history: see wantExpired.
	expired bool  // the file was compacted for its age
	exact   bool  // it then had only queued messages
	entries int64 // of those, in all queues

	keepsNames bool // see pinnedRecords

	compressed int64 // the estimated size of a segment after compression, or 0

	// For regrouping: see scatteredPicker.
	peak         int64     // the estimate when it last grew
	grew         time.Time // by the log's clock
	scattered    bool      // regrouping the segment would pay
	checkpointed bool      // a checkpoint has been requested for it
	inRuns       int64     // it would not, unless the estimate exceeds this
}

// sendTime is how long a measurement counts unsent deliveries as needed.
const sendTime = 2 * time.Second

// measure sets the bytes of the messages in the file that begins with record first. After an error the notes are unchanged.
func (n *fileNotes) measure(log *wal.Log, first segment.LSN, live *liveRecords) (err error) {
	var queued int64
	if live.entries > 0 {
		queued, err = log.NeededSize(first, live.isQueued)
	}
	needed := queued
	if !live.sent.IsEmpty() && err == nil {
		needed, err = log.NeededSize(first, live.needs)
	}
	if err == nil {
		n.messages, n.sending, n.measured = queued, needed-queued, time.Now()
	}
	return err
}

// measurePins notes the bytes of the records that a filter has kept only for their pins. After an error there are none.
func (p *pass) measurePins(n *fileNotes, pinned *pinnedRecords) {
	n.pinned = nil
	if !pinned.tally.records.IsEmpty() {
		onDisk, _ := p.store.Log.NeededSize(pinned.From, pinned.tally.has)
		n.pinned = pinned.shares(onDisk, max(maxShares/len(p.files), leastSharesPerFile), p.accounts)
	}
}

// isMeasured reports whether the last measurement still holds. An estimate of 0 does not change when the last message leaves.
func (f *logFile) isMeasured() bool {
	return f.estimate > 0 && f.estimate == f.notes.estimate && f.notes.sending == 0
}

// isDoubtful reports whether much more of a file may be dead than its estimate suggests.
func (f *logFile) isDoubtful(urgent bool) bool {
	if f.kept || f.estimate == 0 || f.isMeasured() {
		return false
	}
	change := max(f.notes.estimate-f.estimate, f.estimate-f.notes.estimate)
	return f.notes.estimate == 0 || change > f.raw/8 || urgent && change > f.raw/64
}

// estimateOnDisk returns the estimated bytes that the live messages take in the file.
func (f *logFile) estimateOnDisk() int64 {
	onDisk, per := f.size, max(f.raw, 1)
	if f.notes != nil && f.notes.estimate > 0 {
		onDisk, per = f.notes.messages, f.notes.estimate
	}
	return int64(min(float64(f.size), float64(onDisk)*(float64(f.estimate)/float64(per))))
}

func endsOf(files []logFile) []segment.LSN {
	ends := make([]segment.LSN, len(files))
	for i := range files {
		ends[i] = files[i].last
	}
	return ends
}

// estimateNeeded estimates the space that each file needs, and returns the lowest live record.
func (p *pass) estimateNeeded() segment.LSN {
	lowest := p.store.queues.estimateLive(p.files)
	maps.DeleteFunc(p.notes, func(first segment.LSN, _ *fileNotes) bool { return first < p.files[0].first })
	var disk, needed int64
	for i := range p.files {
		f := &p.files[i]
		if f.notes = p.notes[f.first]; f.notes == nil || f.notes.epoch != f.epoch {
			f.notes = &fileNotes{epoch: f.epoch}
			if f.compacted { // from before the start
				f.notes.cleanAsOf = f.last
			}
			p.notes[f.first] = f.notes
		}
		f.suspicion = f.notes.suspicion
		p.setNeeded(f, f.estimateOnDisk())
		disk, needed = disk+f.size, needed+f.estimateOnDisk()
	}
	p.mu.Lock()
	p.mu.stats.Disk, p.mu.stats.Needed = disk, needed
	p.mu.Unlock()
	return lowest
}

// setNeeded sets the disk space that a file needs, given that of its messages. The header does not count, because merged files share one.
// Otherwise files with little more than a header would look fully live, and would pile up.
func (p *pass) setNeeded(f *logFile, messages int64) {
	if f.notes.others > 0 && !f.hasDeadTopology(p.picker.snapshot) && time.Since(f.notes.compacted) < coldAge {
		messages += f.notes.others
	}
	if f.notes.sending > 0 && time.Since(f.notes.measured) < sendTime {
		messages, p.awaitsSends = messages+f.notes.sending, true
	}
	messages += totalOf(p.reach.appendKept(nil, f.notes.pinned))
	f.needed = min(messages, f.size-segment.HeaderSize)
}

// measure makes the needed space of some neighbouring files exact. It returns how many entries of the index it has read.
func (p *pass) measure(files []logFile) (entries int, err error) {
	if !slices.ContainsFunc(files, func(f logFile) bool { return !f.isMeasured() }) {
		return 0, nil
	}
	live := &liveRecords{from: files[0].first, to: files[len(files)-1].last}
	if err := live.gather(p.store); err != nil {
		return 0, err
	}
	for i := range files {
		f := &files[i]
		if err := f.notes.measure(p.store.Log, f.first, live); err != nil {
			f.notes.messages = f.estimateOnDisk() // the file is gone, or a compaction or the scrubber will report it
		}
		f.notes.estimate = f.estimate
		p.setNeeded(f, f.notes.messages)
	}
	return live.entries, nil
}

// doubtChecks paces the measuring of files that look live, so that neither a start nor a wide fan-out causes a burst of reads.
type doubtChecks struct {
	notBefore time.Time
	segments  uint64      // that the log had begun at the last check
	resume    segment.LSN // the next check goes backwards from this record; 0 = from the newest file
}

const (
	checksPerPass = 8 // files, and two more for each new segment
	checkPause    = time.Second
	pausePerEntry = time.Microsecond // about fifty times as long as reading it
)

// measureDoubtful measures some of the doubtful files, and returns when to go on.
func (p *pass) measureDoubtful(ctx context.Context) (time.Duration, error) {
	c, urgent, files := &p.checks, p.pressure.urgent(), p.candidates()
	doubtful := func(f logFile) bool { return f.isDoubtful(urgent) }
	if !slices.ContainsFunc(files, doubtful) {
		return never, nil
	}
	if wait := time.Until(c.notBefore); wait > 0 && !urgent {
		return wait, nil
	}
	if older := within(files, 0, c.resume); slices.ContainsFunc(older, doubtful) {
		files = older
	}
	segments := uint64(p.store.Segments.Load())
	budget, pause := checksPerPass+2*int(min(segments-c.segments, maxGroupFiles)), time.Duration(0)
	for end := len(files); end > 0 && budget > 0 && ctx.Err() == nil; {
		begin := end
		for begin > 0 && end-begin < min(budget, segmentsPerGroup) && doubtful(files[begin-1]) {
			begin--
		}
		entries, err := p.measure(files[begin:end])
		if err != nil {
			return never, err
		}
		budget, pause = budget-(end-begin), pause+time.Duration(entries)*pausePerEntry
		end = min(begin, end-1)
		c.resume = files[end].first - 1
	}
	if budget <= 0 {
		pause = max(pause, checkPause)
	}
	c.segments, c.notBefore = segments, time.Now().Add(pause)
	if urgent {
		return 0, nil
	}
	return pause, nil
}
