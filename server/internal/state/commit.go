package state

import (
	"fmt"

	"github.com/millrace-mq/millrace/segment"
)

// Commit appends changes to the log as one batch and applies them. The caller holds the topology lock and
// has checked that they can be applied. It returns the number of the last one's record. may can be nil; the error of a Commit
// that it has refused matches its own.
func (h *Host) Commit(log Log, may func() error, changes ...*Change) (last segment.LSN, err error) {
	s := &h.Topology.scratch
	s.batch.Reset()
	s.batch.Vital = true
	now := h.of.cfg.Now()
	for _, c := range changes {
		c.VHost = h.ID
		s.encoded = c.AppendTo(s.encoded[:0])
		s.batch.Append(segment.KindTopology, 0, h.ID, now, s.encoded)
	}
	var restores []*Change
	for _, c := range changes {
		if c.Op == RestoreQueue {
			c.Restore.appendRecords(&s.batch, now, h.ID, c.Queue.ID)
			restores, s.batch.Vital = append(restores, c), false // it may be large
		}
	}
	err = log.AppendIf(&s.batch, may, func(first segment.LSN) {
		for i, c := range changes {
			last = first + segment.LSN(i)
			h.Apply(c, last, now) // under the append lock: see package broker's words on topology
			h.of.Snapshot.Change(c, last)
			h.of.changes.note(c, last)
		}
		h.Count()
		if restores != nil {
			h.Queues.Lock() // handed over, as in Batch.Commit
		}
	})
	if err != nil {
		return 0, fmt.Errorf("%s: %w", changes[0].Op, err)
	}
	if restores != nil {
		for _, c := range restores {
			c.Restore.applyLocked(h.Queues.ByID[c.Queue.ID])
		}
		h.Unlock()
		s.batch.Reset()
	}
	return last, nil
}
