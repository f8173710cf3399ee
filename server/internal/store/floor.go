package store

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// HistoryFloor says which records must stay although no queue needs them, and decides when they may go.
//
// Every store obeys the applied [state.History]: it neither retires nor compacts a file of which that covers a record. Only a leader
// decides to give history up, from its settings and its disk, and it logs the decision before anyone acts on it.
type HistoryFloor struct {
	cfg                *Config
	state              *state.State
	log                *wal.Log
	disk               *Disk
	queues             queueScanner
	unfinishedErasures func(*state.History) []segment.LSN
	wakeCompactor      func()

	deciding sync.Mutex // held while the floor is decided and logged; taken after Store.compacting and Store.checkpointing
	// deadSince has the files that are kept only by holds, by their first records. Guarded by deciding.
	deadSince map[segment.LSN]deadFile

	keepsAll    atomic.Bool              // see KeepAll
	freeDue     atomic.Bool              // see markFreeDue
	pinCosts    atomic.Pointer[pinCosts] // see noteSurvey
	lowDiskScan time.Time                // when DiskIsLow last scanned the queues; owned by its caller
	yielding    yielding
	uploads     uploadMark // see SetUploaded
}

// freeze keeps the floor where it is until thaw is called.
func (h *HistoryFloor) freeze() (thaw func()) {
	h.deciding.Lock()
	return h.deciding.Unlock
}

// protected returns the history to obey. Call it after the journal has logged the removals that the caller has seen, and sync the log
// before removing anything. unlogged is the result of HistoryFloor.raise.
func (h *HistoryFloor) protected(unlogged state.Floor) state.History {
	kept := h.state.Protected()
	if h.keepsAll.Load() { // read second, so that no floor applied after KeepAll counts
		return state.History{}
	}
	kept.Raise(unlogged)
	return kept
}

// raise gives up the history that is too old or too large, if this store decides that. gave reports whether there was any.
//
// If the disk has no room even for that record, the decision is returned, and the caller frees space by it all the same. That is safe
// because a restore names only records that the log still has. The next call logs the decision. A cluster's leader hands over instead:
// a later leader could restore records that this node has removed.
func (h *HistoryFloor) raise() (unlogged state.Floor, gave bool) {
	if !h.cfg.DecidesFloor {
		return unlogged, false
	}
	h.cfg.Journal.Await(journalTimeout) // settlements add holds
	h.deciding.Lock()
	defer h.deciding.Unlock()
	h.freeDue.Store(false)
	d := h.demand()
	f, gave, err := h.commit(d)
	if errors.Is(err, state.ErrHeldAgain) {
		clear(h.deadSince) // so that no file is overdue
		f, gave, err = h.commit(d)
	}
	// Any other error means that the log or the term has ended, which the caller's next wait reports.
	if errors.Is(err, wal.ErrFull) {
		cluster := h.cfg.Term.Cluster()
		if cluster == nil {
			return f, false
		}
		cluster.OutOfSpace()
	}
	if d.immediate > 0 {
		h.yielding.asked.Store(0)
	}
	return unlogged, gave && err == nil
}

// commit decides on the floor, and logs it if it gives anything up. The caller must hold h.deciding.
func (h *HistoryFloor) commit(d demand) (f state.Floor, due bool, err error) {
	if f, due = h.decide(d); due {
		err = h.state.CommitFloor(h.cfg.Term, f)
	}
	return f, due, err
}

// decide returns the floor that the settings and the disk call for, and whether it gives anything up. The floor is the first record
// of a file, so logging one does not call for the next. The caller must hold h.deciding.
func (h *HistoryFloor) decide(d demand) (f state.Floor, due bool) {
	kept, r, now := h.state.History(), h.retention(), time.UnixMilli(h.cfg.Now())
	pinned := h.beginPinDecision(&kept)
	r.maxLive = h.disk.pressure().maxLive()
	if h.cfg.Uploads {
		r.from = h.uploadsFrom()
	}
	floor, files := r.floorIn(h.log, &kept, now)
	if len(files) == 0 { // the log is closed
		return f, false
	}
	if d.gradual > 0 || d.immediate > 0 {
		newest := h.log.TotalsFrom(h.log.Last()).Bytes
		history, oldest := h.measureHistory(&r, floor, files)
		have := keptBytes{max(history-newest, 0), totalOf(pinned.costs)}
		left := d.leaves(have)
		if pinned.budget = left.pins; left.history < have.history { // only whole files can go
			r.most = newest + max(min(left.history, have.history-oldest), 0)
			floor, files = r.floorIn(h.log, &kept, now)
		}
	}
	if len(files) == 0 {
		return f, false
	}
	if bound := h.decideBound(&kept); bound != kept.Bound {
		f.Bound, floor = &bound, max(floor, bound.Expired)
	}
	f.Record = floor
	f.Pins, due = h.decidePins(pinned, kept.Floor, floor)
	due = due || f.Bound != nil || f.Record > max(kept.Floor, files[0].first)
	kept.Raise(f)
	markKept(files, &kept)
	// As long as whole files fit, it does not matter how much of them is live.
	if f.Released = r.release(files, f.Record, true); len(f.Released) > 0 && r.allowsHolds() {
		h.estimateDead(files)
		f.AsOf = h.markOverdue(files, f.Record)
		f.Released = r.release(files, f.Record, false)
	} else {
		clear(h.deadSince)
	}
	return f, due || len(f.Released) > 0
}

// measureHistory returns the bytes that the history from a floor on and its holds take, and the size of its oldest file. files is the
// result of floorIn.
func (h *HistoryFloor) measureHistory(r *retention, floor segment.LSN, files []logFile) (bytes, oldest int64) {
	kept := h.state.History()
	kept.Raise(state.Floor{Record: floor})
	markKept(files, &kept)
	if len(kept.Holds) > 0 {
		h.estimateDead(files)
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
func (h *HistoryFloor) estimateDead(files []logFile) {
	h.queues.estimateLive(files)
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
func (h *HistoryFloor) markOverdue(files []logFile, floor segment.LSN) (asOf segment.LSN) {
	isDead := func(f logFile) bool { return f.kept && f.last < floor && f.gain(maxLivePercentTight) > 0 }
	before, restored, began := h.deadSince, h.state.TakeOldestRestored(), h.log.Last()
	h.deadSince = make(map[segment.LSN]deadFile)
	first := slices.IndexFunc(files, isDead)
	if first < 0 {
		return 0
	}
	for files = files[first:]; !isDead(files[len(files)-1]); {
		files = files[:len(files)-1]
	}
	shares, err := h.queues.measureLive(files)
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
			dead = deadFile{entries: shares[i].Records, since: h.log.Last()}
		}
		if h.deadSince[f.first], f.overdue = dead, dead.since < floor; f.overdue && dead.entries > 0 {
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
func (h *HistoryFloor) retention() retention {
	return retention{bytes: h.cfg.RetainBytes, time: h.cfg.RetainTime, most: unlimited}
}

// decideBound returns the bound that the settings call for now.
func (h *HistoryFloor) decideBound(kept *state.History) state.Bound {
	switch {
	case h.cfg.Offline: // the settings are not known
		return kept.Bound
	case h.cfg.MaxHistoryTime == 0:
		return state.Bound{}
	}
	b := state.Bound{MaxAge: h.cfg.MaxHistoryTime.Milliseconds(), Expired: kept.Bound.Expired}
	for file := range h.log.SegmentsFrom(b.Expired) {
		if b.Expired = max(b.Expired, file.Base); !file.Sealed || file.MaxTime.UnixMilli() > h.cfg.Now()-b.MaxAge {
			break
		}
	}
	return b
}

// KeepAll ends retirement and compaction for as long as the store is open, whatever history floors it applies later.
func (h *HistoryFloor) KeepAll() { h.keepsAll.Store(true) }
