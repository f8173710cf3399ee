package store

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// pinDecision is the part of a history floor that concerns the pins.
type pinDecision struct {
	store    *Store
	before   pins.Set
	costs    []pinShare
	accounts accounts
	budget   int64
}

func (s *Store) beginPinDecision(kept *state.History) *pinDecision {
	d := &pinDecision{store: s, before: kept.Pins, budget: unlimited}
	if measured := s.Compactor.pinCosts.Load(); measured != nil {
		d.accounts = measured.accounts
		d.costs = reachOf(&kept.Pins, d.accounts).appendKept(nil, measured.shares)
	}
	return d
}

// decide returns the change that goes with a rise of the floor, and whether it is worth a record of its own: it frees space, or a queue
// gains or loses its pin. The rest can wait, because nothing is compacted until the floor rises.
func (d *pinDecision) decide(oldFloor, floor segment.LSN) (c *pins.Change, due bool) {
	s := d.store
	p := pinPicker{
		now: s.cfg.Now(), wanted: s.HistoryTimes(), erases: s.cfg.Offline, costs: d.costs, accounts: d.accounts, budget: d.budget, last: s.Log.Last(),
		oldest: fileEdge(s.Log, 0), complete: fileEdge(s.Log, max(oldFloor, s.Log.TotalsFrom(0).LastCompacted+1)), floor: fileEdge(s.Log, floor),
	}
	if s.cfg.KeepsAudit || s.cfg.Offline {
		p.auditTime = AuditTime.Milliseconds()
	}
	if s.cfg.RetainBytes > 0 || s.cfg.RetainTime > 0 {
		p.undoTime = s.cfg.UndoTime.Milliseconds()
	}
	if p.longest = s.cfg.MaxHistoryTime.Milliseconds(); p.longest > 0 {
		p.undoTime = min(p.undoTime, p.longest)
	}
	p.connect(s)
	if c = p.pick(&d.before); c == nil {
		return nil, false
	}
	after := d.before
	after.Apply(c)
	after.Expire(floor, nil)
	frees := len(c.Cuts) > 0 || len(after.Losses) < len(d.before.Losses) || totalOf(reachOf(&after, d.accounts).appendKept(nil, d.costs)) < totalOf(d.costs)
	sameQueues := slices.EqualFunc(after.Queues, d.before.Queues, func(a, b pins.Queue) bool { return a.ID == b.ID && a.Keep == b.Keep && a.Deleted == b.Deleted })
	return c, frees || !sameQueues || p.longest > 0 || s.cfg.Offline && oldFloor > 0
}

// connect sets the picker's functions.
func (p *pinPicker) connect(s *Store) {
	hosts := make(map[uint32]*state.Host)
	for _, h := range s.Hosts() {
		hosts[h.ID] = h
	}
	p.hasHost = func(id uint32) bool { return hosts[id] != nil }
	p.hasQueue = func(vhost uint32, id segment.QueueID) bool { return hosts[vhost].QueueWithID(id) != nil }
	found := make(map[int64]segment.LSN) // the queues of one policy all ask for the same time
	p.recordAt = func(ms int64) segment.LSN {
		if _, known := found[ms]; !known {
			if lsn, err := s.Log.FindExactly(time.UnixMilli(ms)); err == nil { // the scrubber reports an unreadable file
				found[ms] = lsn
			}
		}
		return found[ms]
	}
	p.timeOf = func(lsn segment.LSN) int64 {
		cursor := s.Log.Cursor(lsn)
		defer cursor.Close()
		if !cursor.Next() {
			return p.now
		}
		return cursor.Time().UnixMilli()
	}
}

// fileEdge returns the beginning of the file that has a record, or of the first file after it.
func fileEdge(log *wal.Log, lsn segment.LSN) pins.Edge {
	for info := range log.SegmentsFrom(lsn) {
		return pins.Edge{Record: max(info.Base, lsn), Time: info.MinTime.UnixMilli()}
	}
	return pins.Edge{Record: lsn}
}
