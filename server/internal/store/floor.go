package store

import (
	"cmp"
	"errors"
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

// raiseFloor gives up the history that is too old or too large, if this store decides that. gave reports whether there was any.
//
// If the disk has no room even for that record, the decision is returned, and the caller frees space by it all the same. That is safe
// because a restore names only records that the log still has. The next call logs the decision. A cluster's leader hands over instead:
// a later leader could restore records that this node has removed.
func (s *Store) raiseFloor() (unlogged state.Floor, gave bool) {
	if !s.cfg.DecidesFloor {
		return unlogged, false
	}
	s.cfg.Journal.Await(journalTimeout) // settlements add holds
	s.deciding.Lock()
	defer s.deciding.Unlock()
	s.freeDue.Store(false)
	d := s.demand()
	f, gave, err := s.logFloor(d)
	if errors.Is(err, state.ErrHeldAgain) {
		clear(s.deadSince) // so that no file is overdue
		f, gave, err = s.logFloor(d)
	}
	// Any other error means that the log or the term has ended, which the caller's next wait reports.
	if errors.Is(err, wal.ErrFull) {
		cluster := s.cfg.Term.Cluster()
		if cluster == nil {
			return f, false
		}
		cluster.OutOfSpace()
	}
	if d.immediate > 0 {
		s.yielding.asked.Store(0)
	}
	return unlogged, gave && err == nil
}

// logFloor decides on the floor, and logs it if it gives anything up. The caller must hold s.deciding.
func (s *Store) logFloor(d demand) (f state.Floor, due bool, err error) {
	if f, due = s.decideFloor(d); due {
		err = s.CommitFloor(s.cfg.Term, f)
	}
	return f, due, err
}

// SetUploaded lets the floor rise to the last record that a continuous backup has. That record stays, so that the next term can compare it
// with the backup's. Before the first call, only a lack of space raises the floor.
func (s *Store) SetUploaded(last segment.LSN) {
	s.uploads.set(max(last, 1))
	s.freeDue.Store(true) // the log may not grow again
}

// Term returns the term that says when records are safe.
func (s *Store) Term() *group.Term { return s.cfg.Term }

// decideFloor returns the floor that the settings and the disk call for, and whether it gives anything up. The floor is the first record
// of a file, so logging one does not call for the next. The caller must hold s.deciding.
func (s *Store) decideFloor(d demand) (f state.Floor, due bool) {
	kept, r, now := s.History(), s.retention(), time.UnixMilli(s.cfg.Now())
	pinned := s.beginPinDecision(&kept)
	r.maxLive = s.pressure().maxLive()
	if s.cfg.Uploads {
		r.from = s.uploads.from()
	}
	floor, files := r.floorIn(s.Log, &kept, now)
	if len(files) == 0 { // the log is closed
		return f, false
	}
	if d.gradual > 0 || d.immediate > 0 {
		newest := s.Log.TotalsFrom(s.Log.Last()).Bytes
		history, oldest := s.measureHistory(&r, floor, files)
		have := keptBytes{max(history-newest, 0), totalOf(pinned.costs)}
		left := d.leaves(have)
		if pinned.budget = left.pins; left.history < have.history { // only whole files can go
			r.most = newest + max(min(left.history, have.history-oldest), 0)
			floor, files = r.floorIn(s.Log, &kept, now)
		}
	}
	if len(files) == 0 {
		return f, false
	}
	if bound := s.decideBound(&kept); bound != kept.Bound {
		f.Bound, floor = &bound, max(floor, bound.Expired)
	}
	f.Record = floor
	f.Pins, due = pinned.decide(kept.Floor, floor)
	due = due || f.Bound != nil || f.Record > max(kept.Floor, files[0].first)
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

// measureHistory returns the bytes that the history from a floor on and its holds take, and the size of its oldest file. files is the
// result of floorIn.
func (s *Store) measureHistory(r *retention, floor segment.LSN, files []logFile) (bytes, oldest int64) {
	kept := s.History()
	kept.Raise(state.Floor{Record: floor})
	markKept(files, &kept)
	if len(kept.Holds) > 0 {
		s.estimateDead(files)
	}
	for i := range files {
		if f := &files[i]; f.last >= floor {
			bytes, oldest = bytes+f.size, cmp.Or(oldest, f.size)
		} else if f.kept {
			bytes += r.holdCost(f)
		}
	}
	return bytes, oldest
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
		files[i].kept = kept.Covers(files[i].records())
	}
}

// retention returns how much history the settings ask for.
func (s *Store) retention() retention {
	return retention{bytes: s.cfg.RetainBytes, time: s.cfg.RetainTime, most: unlimited}
}
