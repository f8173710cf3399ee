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
	before   pins.Set
	costs    []pinShare
	accounts accounts
	budget   int64
}

// noteSurvey takes the pins' costs from a pass of the compactor. The pass may have found more to give up.
func (h *HistoryFloor) noteSurvey(costs *pinCosts) {
	h.pinCosts.Store(costs)
	h.yielding.exhausted.Store(false)
}

// knownAccounts returns the accounts of the last survey, or nil.
func (h *HistoryFloor) knownAccounts() accounts {
	if measured := h.pinCosts.Load(); measured != nil {
		return measured.accounts
	}
	return nil
}

// pinShares returns the known costs of a history's pins, in log order.
func (h *HistoryFloor) pinShares(kept *state.History) []pinShare {
	return h.beginPinDecision(kept).costs
}

func (h *HistoryFloor) beginPinDecision(kept *state.History) *pinDecision {
	d := &pinDecision{before: kept.Pins, budget: unlimited}
	if measured := h.pinCosts.Load(); measured != nil {
		d.accounts = measured.accounts
		d.costs = reachOf(&kept.Pins, d.accounts).appendKept(nil, measured.shares)
	}
	return d
}

// decidePins returns the change that goes with a rise of the floor, and whether it is worth a record of its own: it frees space, or a queue
// gains or loses its pin. The rest can wait, because nothing is compacted until the floor rises.
func (h *HistoryFloor) decidePins(d *pinDecision, oldFloor, floor segment.LSN) (c *pins.Change, due bool) {
	p := pinPicker{
		now: h.cfg.Now(), wanted: h.state.HistoryTimes(), erases: h.cfg.Offline && h.cfg.UndoTime == 0, costs: d.costs, accounts: d.accounts, budget: d.budget, last: h.log.Last(),
		oldest: fileEdge(h.log, 0), complete: fileEdge(h.log, max(oldFloor, h.log.TotalsFrom(0).LastCompacted+1)), floor: fileEdge(h.log, floor),
	}
	if h.cfg.KeepsAudit || h.cfg.Offline {
		p.auditTime = AuditTime.Milliseconds()
	}
	if h.cfg.RetainBytes > 0 || h.cfg.RetainTime > 0 || h.cfg.Offline {
		p.undoTime = h.cfg.UndoTime.Milliseconds()
	}
	if p.longest = h.cfg.MaxHistoryTime.Milliseconds(); p.longest > 0 {
		p.undoTime = min(p.undoTime, p.longest)
	}
	p.connect(h.state.Hosts(), h.log)
	if c = p.pick(&d.before); c == nil {
		return nil, false
	}
	after := d.before
	after.Apply(c)
	after.Expire(floor, nil)
	frees := len(c.Cuts) > 0 || len(after.Losses) < len(d.before.Losses) || totalOf(reachOf(&after, d.accounts).appendKept(nil, d.costs)) < totalOf(d.costs)
	sameQueues := slices.EqualFunc(after.Queues, d.before.Queues, func(a, b pins.Queue) bool { return a.ID == b.ID && a.Keep == b.Keep && a.Deleted == b.Deleted })
	return c, frees || !sameQueues || p.longest > 0 || h.cfg.Offline && oldFloor > 0
}

// connect sets the picker's functions.
func (p *pinPicker) connect(all []*state.Host, log *wal.Log) {
	hosts := make(map[uint32]*state.Host)
	for _, h := range all {
		hosts[h.ID] = h
	}
	p.hasHost = func(id uint32) bool { return hosts[id] != nil }
	p.hasQueue = func(vhost uint32, id segment.QueueID) bool { return hosts[vhost].QueueWithID(id) != nil }
	found := make(map[int64]segment.LSN) // the queues of one policy all ask for the same time
	p.recordAt = func(ms int64) segment.LSN {
		if _, known := found[ms]; !known {
			if lsn, err := log.FindExactly(time.UnixMilli(ms)); err == nil { // the scrubber reports an unreadable file
				found[ms] = lsn
			}
		}
		return found[ms]
	}
	p.timeOf = func(lsn segment.LSN) int64 {
		cursor := log.Cursor(lsn)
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
