package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Compactor replaces mostly dead log files with old-generation files that hold only the live records. The log's size then follows the
// contents of the queues. Otherwise one slow queue would keep everything written since its oldest message. It also compresses the
// segments of old backlogs and streams: see coldPicker.
//
// A failed or interrupted compaction is harmless, because one rename installs the new file. Before that rename, the log has synced every
// acknowledgement made before the live records were chosen. So neither an older index nor a rebuilt one brings an acknowledged message
// back.
//
// Records keep their numbers, and queues hold numbers instead of file offsets. So a compaction changes no queue and no index entry, and
// runs beside publishers and consumers. The compactor's maps are not stored; losing them at a restart only costs extra work.
//
// Estimates choose the files, but never decide which records stay. For each group of files, replace takes these steps in order:
//
//  1. Take Store.compacting, so that no undo brings a dead record back. The live set can now only shrink.
//  2. Collect the live records from the queues and connections.
//  3. Wait until the journal has logged the settlements of all other messages.
//  4. Check the history again. A purge since the group was picked may need these files for its undo.
//  5. Write the new file. Give up if a live record is missing, because replacing the files would hide that damage.
//  6. Wait until the settlements are synced and safe, and rename. A sync alone is not enough in a cluster, where the next leader may
//     cut an uncommitted acknowledgement.
//
// Only files below compactableBelow are picked. The history, a replay from the last checkpoint and replication need every record.
type Compactor struct {
	store *Store
	kick  chan struct{} // capacity 1; requests a pass
	full  chan struct{} // capacity 1; a segment filled up. Most files to compact are far older than the last checkpoint.

	pass sync.Mutex // held during a pass
	// Guarded by pass, and keyed by a file's first record.
	files    map[segment.LSN]compactedFile
	measured map[segment.LSN]measurement
	suspects map[segment.LSN]suspicion

	cold coldState

	mu struct {
		sync.Mutex
		stats CompactionStats
	}
}

// compactedFile describes an old-generation file that was made, or found to hold nothing dead, since the start.
type compactedFile struct {
	last, asOf segment.LSN // the file's last record, and the record up to which it reflects settlements
	needed     int64       // live bytes at asOf
}

// CompactionStats holds the compactor's totals since the start, and the current size of the log.
type CompactionStats struct {
	Runs, Files             int   // compactions, and the files that they replaced
	Read, Written, Returned int64 // bytes
	Records, Survivors      int
	// Disk is the size of the log's files. Needed is the share that queued messages take, as the last pass estimated it.
	Disk, Needed int64
	// Appended counts the bytes written to the log other than by compaction.
	Appended int64
}

// Amplification returns the bytes written per byte appended.
func (r *CompactionStats) Amplification() float64 {
	return float64(r.Appended+r.Written) / float64(max(r.Appended, 1))
}

func newCompactor(s *Store) *Compactor {
	return &Compactor{
		store: s, kick: make(chan struct{}, 1), full: make(chan struct{}, 1),
		files: make(map[segment.LSN]compactedFile), suspects: make(map[segment.LSN]suspicion),
		cold: coldState{appraisals: make(map[segment.LSN]appraisal)},
	}
}

func (r *Compactor) wake() { chans.Signal(r.kick) }

func (r *Compactor) Run(stop <-chan struct{}) {
	ctx, cancel := contextUntil(context.Background(), stop)
	defer cancel()
	select {
	case <-r.full: // a start begins a segment without filling one
	default:
	}
	pause := time.Duration(0)
	var coldDue <-chan time.Time                                          // nil while no file is waiting to become cold
	if s := r.store; s.Follows() && s.Log.First() < s.Protected().Floor { // a follower's start causes no checkpoint
		coldDue = time.After(coldRetry)
	}
	for {
		select {
		case <-stop:
			return
		case <-r.kick:
		case <-coldDue:
		case <-r.full:
			if !chans.Sleep(ctx, fullSegmentDelay) {
				return
			}
		}
		coldDue = nil
		wait, err := r.compactAndCompress(ctx)
		if ctx.Err() != nil || r.store.handingOver() {
			continue
		}
		if wait != never {
			coldDue = time.After(wait)
		}
		if pause = r.pauseAfter(err, pause); pause > 0 && !chans.Sleep(ctx, pause) {
			return
		}
	}
}

// A failed pass is retried with backoff, because the cause may last and segments can fill many times a second. The limit is low, because
// compaction may be the only way to free a full disk.
const (
	compactionRetry    = time.Second
	compactionRetryMax = 10 * time.Second
)

// pauseAfter returns the delay before the next pass. It logs the first of a series of failures, and the recovery.
func (r *Compactor) pauseAfter(err error, pause time.Duration) time.Duration {
	switch {
	case err != nil && pause == 0:
		r.store.cfg.Logger.Warn("compaction of log files failed; it will be retried. Until then the log takes more disk space", "error", err)
	case err == nil && pause > 0:
		r.store.cfg.Logger.Info("compaction of log files has resumed")
	}
	if err == nil {
		return 0
	}
	return min(max(2*pause, compactionRetry), compactionRetryMax)
}

// fullSegmentDelay lets one pass handle several full segments. Small ones can fill many times a second.
const fullSegmentDelay = 100 * time.Millisecond

// contextUntil returns a context that also ends when stop is closed.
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
func (s *Store) CompactionStats() CompactionStats {
	s.Compactor.mu.Lock()
	defer s.Compactor.mu.Unlock()
	stats := s.Compactor.mu.stats
	stats.Appended = s.Log.Written()
	return stats
}

// compactAndCompress makes one pass of Run, and returns when cold files call for the next.
func (r *Compactor) compactAndCompress(ctx context.Context) (time.Duration, error) {
	r.pass.Lock()
	defer r.pass.Unlock()
	unlogged := r.store.raiseFloor()
	err := r.compactDead(ctx, unlogged)
	if r.store.cfg.Offline || r.store.cfg.Failed() != nil || ctx.Err() != nil {
		return never, err
	}
	return r.compressCold(ctx, unlogged), err
}

// Compact makes one pass over the log's mostly dead files.
func (r *Compactor) Compact(ctx context.Context) error {
	r.pass.Lock()
	defer r.pass.Unlock()
	return r.compactDead(ctx, r.store.raiseFloor())
}

// compactableBelow returns the first record whose file must stay as it is. Files above the mark may still be replayed.
func (s *Store) compactableBelow(kept *state.History) segment.LSN {
	return min(kept.Floor, s.Index.Mark()+1, s.Log.KeptFrom())
}

func (r *Compactor) compactDead(ctx context.Context, unlogged state.Floor) error {
	s := r.store
	files, kept := s.logFiles(), s.protected(unlogged)
	markKept(files, &kept)
	_, tight := s.retention()
	picker := filePicker{
		below: s.compactableBelow(&kept), snapshot: s.Log.SnapshotLSN(),
		maxLive: maxLivePercent, target: s.cfg.SegmentSize, minGain: s.cfg.SegmentSize / 2,
	}
	if tight {
		picker.maxLive = maxLivePercentTight
	}
	if s.cfg.Offline { // there are no other writes, so write amplification does not matter
		picker.maxLive, picker.minGain = 100, 1
	}
	if len(files) == 0 || files[0].last >= picker.below { // a closed log has no files
		return nil
	}
	if files[len(files)-1].first != picker.snapshot {
		// The newest file may begin with a topology snapshot that is not synced yet. Once it is, older topology can go.
		if err := s.cfg.Term.AwaitSafeAndSynced(ctx, s.Log.Last()); err != nil {
			return err
		}
		picker.snapshot = s.Log.SnapshotLSN()
	}
	picker.from = min(r.estimateNeeded(files, picker.snapshot), kept.Oldest())
	r.cold.from = picker.from
	r.cold.watch.look(files, time.Now())
	groups, err := r.pickMeasured(&picker, files)
	if err != nil {
		return err
	}
	var faults []error
	for _, v := range groups {
		err := r.replace(ctx, files, v, unlogged, func() {})
		if ctx.Err() != nil {
			break
		}
		if errors.Is(err, errJournalBlocked) { // the next group would fail too
			return err
		}
		if !isOutdatedGroup(err) {
			faults = append(faults, err)
		}
	}
	return errors.Join(faults...)
}

// isOutdatedGroup reports whether a compaction met retired files, a newer topology snapshot or a follower that has returned. Those are not
// faults: the next pass forms new groups.
func isOutdatedGroup(err error) bool {
	return errors.Is(err, wal.ErrGone) || errors.Is(err, wal.ErrSnapshotInside) || errors.Is(err, wal.ErrKept)
}

// suspect prevents endless retries of damaged or unreadable files. After a group fails, each of its files is tried once on its own.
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

// logFiles lists the log's files, oldest first. An unsealed file gets the highest possible last record, so it is never picked.
func (s *Store) logFiles() []logFile {
	var files []logFile
	for _, info := range s.Log.Segments() {
		f := logFile{first: info.Base, last: info.Last, size: info.Size, needed: info.Size, old: info.Old, messages: info.MessagesOnly, newest: info.MaxTime}
		f.continues, f.written, f.lastRead = info.Continues, info.End-segment.HeaderSize, s.Log.LastRead(info.Base)
		if f.raw = info.Size; info.Old {
			f.raw = info.Bytes
		}
		if !info.Sealed {
			f.last = ^segment.LSN(0)
		}
		files = append(files, f)
	}
	return files
}

// replace compacts one group of files. unlogged is the result of raiseFloor. onRecord is called for each record, and may end ctx.
func (r *Compactor) replace(ctx context.Context, files []logFile, v fileGroup, unlogged state.Floor, onRecord func()) error {
	s := r.store
	s.compacting.Lock()
	defer s.compacting.Unlock()
	live, err := s.FindLive(v.from, v.to)
	if err != nil {
		return err
	}
	live.clean = r.cleanRanges(live)
	settled, err := s.AwaitSettlements()
	if err != nil {
		return err
	}
	// Messages may have been removed since the group was picked. Those that live lacks have their holds by now.
	if kept := s.protected(unlogged); kept.Covers(segment.Range{From: v.from, To: v.to}) || r.skipIfAllLive(files, live) {
		return nil
	}
	filter := func(record segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) {
		onRecord()
		return live.filter(record, queues)
	}
	got, err := s.Log.Compact(ctx, v.from, v.to, filter, func() error {
		if n := live.missing(); n > 0 {
			return fmt.Errorf("%d of %d: %w", n, live.entries, errMissing)
		}
		if live.droppedMarks {
			if settled, err = s.AwaitSettlements(); err != nil {
				return err
			}
		}
		return s.cfg.Term.AwaitSafeAndSynced(ctx, settled)
	})
	if errors.Is(err, segment.ErrCorrupt) || errors.Is(err, wal.ErrUnreadable) {
		r.suspect(files, v)
		if c := s.cfg.Term.Cluster(); c != nil && errors.Is(err, segment.ErrCorrupt) { // a read error may be temporary
			c.Damaged(err)
		}
	}
	if err != nil {
		return err
	}
	maps.DeleteFunc(r.files, func(first segment.LSN, _ compactedFile) bool { return v.from <= first && first <= v.to })
	r.files[v.from] = compactedFile{last: v.to, asOf: live.asOf, needed: live.needed}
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
	all := s.CompactionStats()
	s.cfg.Logger.Info("log files compacted", "from", uint64(v.from), "to", uint64(v.to), "returned_bytes", v.size-got.WrittenBytes,
		"log_bytes", all.Disk, "needed_bytes", all.Needed, "write_amplification", fmt.Sprintf("%.2f", all.Amplification()))
	return nil
}

// errMissing reports that the log lacks records that queues need.
var errMissing = fmt.Errorf("%w: records that queues need are missing; see 'millrace log verify'", segment.ErrCorrupt)

var errJournalBlocked = errors.New("acknowledgements cannot be written to the log")

// AwaitSettlements waits until the log has a settlement for every message that has left its queue, and returns the last record. That record
// must be synced before a compacted file is installed. Otherwise an older or rebuilt index could refer to messages that the file omits.
//
// The compactor calls it before writing the file rather than after, to avoid waiting for a sync of newer records.
func (s *Store) AwaitSettlements() (segment.LSN, error) {
	const timeout = time.Minute // the journal may be waiting for a sync
	if !s.cfg.Journal.Await(timeout) || s.cfg.Journal.Err() != nil {
		return 0, errJournalBlocked
	}
	return s.Log.Last(), nil
}

// cleanRanges returns the parts of the log from which compaction has removed the messages that left the queues: old-generation files,
// and the files that are being compacted. A file from before this start is clean at least as of its own last record.
func (r *Compactor) cleanRanges(live *liveRecords) []cleanRange {
	files := r.store.logFiles()
	always := ^segment.LSN(0)
	clean := []cleanRange{{segment.Range{From: 1, To: files[0].first - 1}, always}}
	for i, f := range files {
		switch was, ok := r.files[f.first]; {
		case live.from <= f.first && f.first <= live.to:
			if f.first == live.from {
				clean = append(clean, cleanRange{segment.Range{From: live.from, To: live.to}, live.asOf})
			}
		case ok && was.last == f.last:
			clean = append(clean, cleanRange{segment.Range{From: f.first, To: f.last}, was.asOf})
		case files[i].old:
			clean = append(clean, cleanRange{segment.Range{From: f.first, To: f.last}, f.last})
		}
	}
	return clean
}
