package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Compactor replaces files of the log that are mostly dead by old-generation files, which hold only the live records. So the size of
// the log follows what is in the queues. Without it, one slow queue would keep everything since its oldest message.
//
// A compaction that fails or is interrupted does no harm: the new file replaces the others in one rename. Before that, the log has
// all acknowledgements from before the file's contents were chosen, and they are synced. So neither an older index nor one that is
// rebuilt from the log brings an acknowledged message back.
type Compactor struct {
	data *Store
	kick chan struct{} // capacity 1
	full chan struct{} // capacity 1: another segment is full

	pass sync.Mutex // one at a time
	// Guarded by pass. Keys are the first records of files: old-generation files made since the start, and files that could not
	// be compacted.
	files    map[segment.LSN]compactedFile
	suspects map[segment.LSN]suspicion

	mu struct {
		sync.Mutex
		stats CompactionStats
	}
}

// compactedFile describes an old-generation file made since the start.
type compactedFile struct {
	last, asOf segment.LSN // asOf as in cleanRange
	needed     int64       // live bytes, as estimated when it was made
}

// CompactionStats counts what the compactor has done since the start, and gives the present size of the log.
type CompactionStats struct {
	Runs, Files             int   // files replaced
	Read, Written, Returned int64 // bytes
	Records, Survivors      int
	// Disk is the size of the log's files. Needed is how much of it messages in queues take, as estimated by the last pass.
	Disk, Needed int64
	// Appended is how much was written to the log otherwise, in bytes.
	Appended int64
}

// Amplification is how many bytes were written for each that was appended.
func (r *CompactionStats) Amplification() float64 {
	return float64(r.Appended+r.Written) / float64(max(r.Appended, 1))
}

func newCompactor(d *Store) *Compactor {
	return &Compactor{
		data: d, kick: make(chan struct{}, 1), full: make(chan struct{}, 1),
		files: make(map[segment.LSN]compactedFile), suspects: make(map[segment.LSN]suspicion),
	}
}

func (r *Compactor) wake() { signal(r.kick) }

// signal wakes the goroutine behind a channel of capacity 1, unless it has been told already.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (r *Compactor) Run(stop <-chan struct{}) {
	ctx, cancel := contextUntil(context.Background(), stop)
	defer cancel()
	select {
	case <-r.full: // a start begins a segment, and has filled none
	default:
	}
	pause := time.Duration(0)
	for {
		select {
		case <-stop:
			return
		case <-r.kick:
		case <-r.full:
			if !sleep(gatherFull, stop) {
				return
			}
		}
		err := r.Compact(ctx)
		if ctx.Err() != nil {
			continue
		}
		if pause = r.pauseAfter(err, pause); pause > 0 && !sleep(pause, stop) {
			return
		}
	}
}

// sleep returns false if stop is closed before the time is over.
func sleep(d time.Duration, stop <-chan struct{}) bool {
	select {
	case <-stop:
		return false
	case <-time.After(d):
		return true
	}
}

// After a failed pass the next one waits, longer each time: the cause may last, and files fill up many times a second. The pause stays
// short, because compaction may be what frees a full disk.
const (
	compactionRetry    = time.Second
	compactionRetryMax = 10 * time.Second
)

// pauseAfter returns the pause before the next pass. It logs the first of several failures, and their end.
func (r *Compactor) pauseAfter(err error, pause time.Duration) time.Duration {
	switch {
	case err != nil && pause == 0:
		r.data.cfg.Logger.Warn("compaction of log files failed; it will be retried. Until then the log takes more disk space", "error", err)
	case err == nil && pause > 0:
		r.data.cfg.Logger.Info("compaction of log files works again")
	}
	if err == nil {
		return 0
	}
	return min(max(2*pause, compactionRetry), compactionRetryMax)
}

// gatherFull is the time in which segments that are full count as one: small ones may fill many times a second.
const gatherFull = 100 * time.Millisecond

// contextUntil returns a context that ends with its parent or the channel, or with cancel at the latest.
func contextUntil(parent context.Context, stop <-chan struct{}) (ctx context.Context, cancel context.CancelFunc) {
	ctx, cancel = context.WithCancel(parent)
	go func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// CompactionStats returns the statistics so far.
func (d *Store) CompactionStats() CompactionStats {
	d.Compactor.mu.Lock()
	defer d.Compactor.mu.Unlock()
	stats := d.Compactor.mu.stats
	stats.Appended = d.Log.Written()
	return stats
}

// Compact makes one pass over the log.
func (r *Compactor) Compact(ctx context.Context) error {
	r.pass.Lock()
	defer r.pass.Unlock()
	d := r.data
	files := d.logFiles()
	below, tight := d.history(files)
	// Files above the mark may still be replayed, so they stay.
	picker := filePicker{
		below: min(below, d.Index.Mark()+1), snapshot: d.Log.SnapshotLSN(),
		maxLive: maxLivePercent, target: d.cfg.SegmentSize, minGain: d.cfg.SegmentSize / 2,
	}
	if tight {
		picker.maxLive = maxLivePercentTight
	}
	if d.cfg.Offline { // nobody else writes, so write amplification does not matter
		picker.maxLive, picker.minGain = 100, 1
	}
	if len(files) == 0 || files[0].last >= picker.below { // none: the log is closed
		return nil
	}
	if files[len(files)-1].first != picker.snapshot {
		// The newest file may begin with a topology snapshot that is not synced yet. Once it is, older topology can go.
		if err := d.Log.SyncTo(ctx, d.Log.Last()); err != nil {
			return err
		}
		picker.snapshot = d.Log.SnapshotLSN()
	}
	picker.from = r.estimateNeeded(files, picker.snapshot)
	var faults []error
	for _, v := range picker.pick(files) {
		err := r.replace(ctx, files, v)
		if ctx.Err() != nil {
			break
		}
		if errors.Is(err, errJournalBlocked) { // the next group would fail too
			return err
		}
		// The files were retired meanwhile, or there is a newer topology snapshot: the next pass makes other groups.
		if !errors.Is(err, wal.ErrGone) && !errors.Is(err, wal.ErrSnapshotInside) {
			faults = append(faults, err)
		}
	}
	return errors.Join(faults...)
}

// suspect keeps damaged and unreadable files from being tried for ever. After a failure each file of the group is tried alone, once.
func (r *Compactor) suspect(files []logFile, v fileGroup) {
	for _, f := range files {
		if v.from <= f.first && f.last <= v.to {
			r.suspects[f.first] = suspected
			if v.from == f.first && v.to == f.last {
				r.suspects[f.first] = damaged
			}
		}
	}
}

// logFiles lists the log's files, oldest first. The last record of an unsealed one counts as unknown, so it is never picked.
func (d *Store) logFiles() []logFile {
	var files []logFile
	for _, s := range d.Log.Segments() {
		f := logFile{first: s.Base, last: s.Last, size: s.Size, needed: s.Size, old: s.Old, messages: s.MessagesOnly, newest: s.MaxTime}
		if !s.Sealed {
			f.last = ^segment.LSN(0)
		}
		files = append(files, f)
	}
	return files
}

// history returns the record from which on the log is kept whole, and whether disk space is tight.
func (d *Store) history(files []logFile) (floor segment.LSN, tight bool) {
	const room = 8 // segments
	r := retention{bytes: d.cfg.RetainBytes, time: d.cfg.RetainTime, most: 1<<63 - 1}
	if free, err := d.cfg.Free(d.cfg.logDir()); err == nil {
		r.most = historyAllowance(free, d.cfg.DiskFree())
		tight = r.most < max(d.cfg.RetainBytes, room*d.cfg.SegmentSize)
	}
	return r.floor(files, time.UnixMilli(d.cfg.Now())), tight
}

// overhead is roughly the size of a record without its body.
const overhead = 96

// estimateNeeded estimates the live bytes of each file, and returns the lowest live record. In files before snapshot, the newest
// topology snapshot, only messages are live.
func (r *Compactor) estimateNeeded(files []logFile, snapshot segment.LSN) segment.LSN {
	ends, shares := make([]segment.LSN, len(files)), make([]index.Share, len(files))
	for i := range files {
		ends[i] = files[i].last
	}
	floor := r.data.scanQueues(^segment.LSN(0), func(_ *state.Host, q *queue.Queue) {
		for level := range q.Levels() {
			level.Spread(ends, shares)
		}
	})
	disk, all := int64(0), int64(0)
	known := make(map[segment.LSN]compactedFile)
	for i := range files {
		f, needed := &files[i], shares[i].Bytes+overhead*shares[i].Records
		f.suspicion = r.suspects[f.first]
		disk += f.size
		all += needed
		was, ok := r.files[f.first]
		switch {
		case ok && was.last == f.last:
			known[f.first] = was
			if !f.messages && f.last < snapshot { // its topology records are dead
				f.needed = min(needed, f.size)
			} else if was.needed > 0 { // else it holds no message
				f.needed = int64(float64(f.size) * min(1, float64(needed)/float64(was.needed)))
			}
		default:
			f.needed = min(needed, f.size)
		}
	}
	r.files = known
	r.mu.Lock()
	r.mu.stats.Disk, r.mu.stats.Needed = disk, all
	r.mu.Unlock()
	return floor
}

// replace compacts one group of files.
func (r *Compactor) replace(ctx context.Context, files []logFile, v fileGroup) error {
	d := r.data
	d.compacting.Lock()
	defer d.compacting.Unlock()
	s, err := d.FindLive(v.from, v.to)
	if err != nil {
		return err
	}
	s.clean = r.cleanRanges(s)
	settled, err := d.AwaitSettlements()
	if err != nil {
		return err
	}
	got, err := d.Log.Compact(ctx, v.from, v.to, s.filter, func() error {
		if n := s.missing(); n > 0 {
			return fmt.Errorf("%d of %d: %w", n, s.entries, errMissing)
		}
		return d.Log.SyncTo(ctx, settled)
	})
	if errors.Is(err, segment.ErrCorrupt) || errors.Is(err, wal.ErrUnreadable) {
		r.suspect(files, v)
	}
	if err != nil {
		return err
	}
	for first := range r.files {
		if v.from <= first && first <= v.to {
			delete(r.files, first)
		}
	}
	r.files[v.from] = compactedFile{last: v.to, asOf: s.asOf, needed: s.needed}
	r.mu.Lock()
	stats := &r.mu.stats
	stats.Runs++
	stats.Files += got.Files
	stats.Read += got.ReadBytes
	stats.Written += got.WrittenBytes
	stats.Returned += v.size - got.WrittenBytes
	stats.Records += got.Records
	stats.Survivors += got.Survivors
	r.mu.Unlock()
	all := d.CompactionStats()
	d.cfg.Logger.Info("log files compacted", "from", uint64(v.from), "to", uint64(v.to), "returned_bytes", v.size-got.WrittenBytes,
		"log_bytes", all.Disk, "needed_bytes", all.Needed, "write_amplification", fmt.Sprintf("%.2f", all.Amplification()))
	return nil
}

// errMissing means that records that queues need are missing in the log.
var errMissing = fmt.Errorf("%w: records that queues need are missing; see 'millrace log verify'", segment.ErrCorrupt)

var errJournalBlocked = errors.New("acknowledgements cannot be written to the log")

// AwaitSettlements waits until the log has everything that has left the queues by now, and returns the last record. That record must
// be synced before a new file replaces others. Else messages that the file leaves out could come back, from an older index or from
// one rebuilt from the log.
//
// It is called before the file is written, and not after, so that nobody waits for a sync of newer records.
func (d *Store) AwaitSettlements() (segment.LSN, error) {
	const patience = time.Minute // the journal may be waiting for a sync
	if !d.cfg.Journal.Await(patience) || d.cfg.Journal.Err() != nil {
		return 0, errJournalBlocked
	}
	return d.Log.Last(), nil
}

// cleanRanges returns the parts of the log from which compaction has removed the messages that left the queues: old-generation files,
// and the files that are being compacted. A file from before this start is clean at least as of its own last record.
func (r *Compactor) cleanRanges(s *liveRecords) []cleanRange {
	files := r.data.logFiles()
	always := ^segment.LSN(0)
	clean := []cleanRange{{segment.Range{From: 1, To: files[0].first - 1}, always}}
	for i, f := range files {
		switch was, ok := r.files[f.first]; {
		case s.from <= f.first && f.first <= s.to:
			if f.first == s.from {
				clean = append(clean, cleanRange{segment.Range{From: s.from, To: s.to}, s.asOf})
			}
		case ok && was.last == f.last:
			clean = append(clean, cleanRange{segment.Range{From: f.first, To: f.last}, was.asOf})
		case files[i].old:
			clean = append(clean, cleanRange{segment.Range{From: f.first, To: f.last}, f.last})
		}
	}
	return clean
}
