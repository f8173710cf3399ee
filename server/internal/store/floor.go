package store

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Every store obeys the applied [state.History]: it neither retires nor compacts a file of which that covers a record. Only a leader
// decides to give history up, from its settings and its disk, and it logs the decision before anyone acts on it.

// protected returns the history to obey. Call it after the journal has logged the removals that the caller has seen, and sync the log
// before removing anything. unlogged is the result of raiseFloor.
func (s *Store) protected(unlogged state.Floor) state.History {
	kept := s.Protected()
	if s.keepsAll.Load() { // read second, so that no floor applied after KeepAll counts
		return state.History{}
	}
	kept.Raise(unlogged)
	return kept
}

// raiseFloor gives up the history that is too old or too large, if this store decides that.
//
// If the disk has no room even for that record, the decision is returned, and the caller frees space by it all the same. That is safe
// because a restore names only records that the log still has. The next call logs the decision. A cluster's leader hands over instead:
// a later leader could restore records that this node has removed.
func (s *Store) raiseFloor() (unlogged state.Floor) {
	if !s.cfg.DecidesFloor {
		return unlogged
	}
	s.cfg.Journal.Await(journalTimeout) // settlements add holds
	s.deciding.Lock()
	defer s.deciding.Unlock()
	s.freeDue.Store(false)
	f, err := s.logFloor()
	if errors.Is(err, state.ErrHeldAgain) {
		clear(s.deadSince) // so that no file is overdue
		f, err = s.logFloor()
	}
	// Any other error means that the log or the term has ended, which the caller's next wait reports.
	if errors.Is(err, wal.ErrFull) {
		cluster := s.cfg.Term.Cluster()
		if cluster == nil {
			return f
		}
		cluster.HandOver("its disk is full")
	}
	return unlogged
}

// logFloor decides on the floor, and logs it if it gives anything up. s.deciding is held.
func (s *Store) logFloor() (state.Floor, error) {
	f, due := s.decideFloor()
	if !due {
		return f, nil
	}
	return f, s.CommitFloor(s.cfg.Term, f)
}

// DiskIsLow asks for a checkpoint if there is history to give up or a file to retire, and otherwise for a compaction pass. Call it after
// each check that finds the disk alarm on: publishers are blocked then, so nothing else may cause either. The last attempt may have come
// too early: before a file was sealed, or while a delivery, a backup or a follower still needed it.
func (s *Store) DiskIsLow() {
	if !s.cfg.DecidesFloor || !s.deciding.TryLock() { // a restore may take long
		return
	}
	defer s.deciding.Unlock()
	_, due := s.decideFloor()
	if !due && time.Since(s.lowDiskScan) < s.cfg.CheckpointEvery {
		return
	}
	s.lowDiskScan = time.Now()
	if kept := s.Protected(); due || s.Log.CanRetire(min(s.Compactor.retirableBelow(&kept), s.neededFrom())) {
		s.freeDue.Store(true)
	} else {
		s.Compactor.wake()
	}
}

// SetUploaded lets the floor rise to the last record that a continuous backup has. That record stays, so that the next term can compare it
// with the backup's. Before the first call, only the disk's allowance raises the floor.
func (s *Store) SetUploaded(last segment.LSN) {
	s.uploads.set(max(last, 1))
	s.freeDue.Store(true) // the log may not grow again
}

// Allowance returns the bytes of history that this disk allows.
func (s *Store) Allowance() int64 {
	r, _ := s.retention()
	return r.most
}

// Term returns the term that says when records are safe.
func (s *Store) Term() *group.Term { return s.cfg.Term }

// decideFloor returns the floor that the settings and the disk call for, and whether it gives anything up. The floor is the first record
// of a file, so logging one does not call for the next. s.deciding is held.
func (s *Store) decideFloor() (f state.Floor, due bool) {
	kept := s.History()
	r, _ := s.retention()
	if cluster := s.cfg.Term.Cluster(); cluster != nil { // every voter must keep what is above the floor
		r.most = min(r.most, HistoryAllowance(cluster.Room(), s.cfg.DiskFree()))
	}
	pinned := beginPinDecision(s, &kept, &r)
	r.maxLive = s.pressure().maxLive()
	if s.cfg.Uploads {
		r.from = s.uploads.from()
	}
	floor, files := r.floorIn(s.Log, &kept, time.UnixMilli(s.cfg.Now()))
	if len(files) == 0 { // the log is closed
		return f, false
	}
	f.Record = floor
	f.Pins, due = pinned.decide(kept.Floor, floor)
	due = due || f.Record > max(kept.Floor, files[0].first)
	kept.Raise(f)
	markKept(files, &kept)
	// As long as whole files fit, it does not matter how much of them is live.
	if f.Released = r.release(files, f.Record, true); len(f.Released) > 0 && r.allowsHolds() {
		s.estimateDead(files)
		f.AsOf = s.markOverdue(files, f.Record)
		f.Released = r.release(files, f.Record, false)
	} else {
		clear(s.deadSince)
	}
	return f, due || len(f.Released) > 0
}

// estimateDead estimates the space that each file would need without its holds.
func (s *Store) estimateDead(files []logFile) {
	s.estimateLive(files)
	for i := range files {
		files[i].needed = files[i].estimateOnDisk()
	}
}

// deadFile is a file that only holds keep from being compacted.
type deadFile struct {
	entries int64       // that queues have in it
	since   segment.LSN // none has left after this record
}

// markOverdue marks the held files from which no message has left since before the floor. No undo needs such a file: a hold covers it
// only because it lies between two removed messages. The result is for [state.Floor.AsOf].
func (s *Store) markOverdue(files []logFile, floor segment.LSN) (asOf segment.LSN) {
	isDead := func(f logFile) bool { return f.kept && f.last < floor && f.gain(maxLivePercentTight) > 0 }
	before, restored, began := s.deadSince, s.TakeOldestRestored(), s.Log.Last()
	s.deadSince = make(map[segment.LSN]deadFile)
	first := slices.IndexFunc(files, isDead)
	if first < 0 {
		return 0
	}
	for files = files[first:]; !isDead(files[len(files)-1]); {
		files = files[:len(files)-1]
	}
	shares, err := s.measureLive(files)
	if err != nil { // it has marked the index as damaged
		return 0
	}
	for i := range files {
		f := &files[i]
		if !isDead(*f) {
			continue
		}
		dead, known := before[f.first]
		// Messages that were restored and removed again leave the count as it was.
		if !known || dead.entries != shares[i].Records || restored != 0 && restored <= f.last {
			dead = deadFile{entries: shares[i].Records, since: s.Log.Last()}
		}
		if s.deadSince[f.first], f.overdue = dead, dead.since < floor; f.overdue && dead.entries > 0 {
			asOf = began
		}
	}
	return asOf
}

// markKept marks the files that must stay as they are.
func markKept(files []logFile, kept *state.History) {
	for i := range files {
		files[i].kept = kept.Covers(segment.Range{From: files[i].first, To: files[i].last})
	}
}

// retention returns how much history the settings and the disk allow, and whether disk space is tight.
func (s *Store) retention() (r retention, tight bool) {
	const room = 8 // segments
	r = retention{bytes: s.cfg.RetainBytes, time: s.cfg.RetainTime, most: math.MaxInt64}
	if free, err := s.cfg.Free(s.cfg.logDir()); err == nil {
		r.most = HistoryAllowance(free, s.cfg.DiskFree())
		tight = r.most < max(s.cfg.RetainBytes, room*s.cfg.SegmentSize)
	}
	return r, tight
}
