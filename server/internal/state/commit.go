package state

import (
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
)

// Commit appends changes to the log as one batch, applies them, and returns the last one's LSN. The caller holds the topology lock and has
// checked that they apply. If may is not nil, it can refuse the batch, and Commit wraps its error.
func (h *Host) Commit(log Log, may func() error, changes ...*Change) (last segment.LSN, err error) {
	s := &h.Topology.scratch
	s.batch.Reset()
	s.batch.Vital = true
	now := h.of.cfg.Now()
	for _, purge := range h.delayPurges(changes) {
		defer h.BeginPurge(purge.Removal)()
		changes = append(slices.Clip(changes), purge)
	}
	for _, c := range changes {
		c.VHost, c.Routine = h.ID, h.isRoutine(c)
		c.Bounded = c.Op == schema.DeleteQueue && c.Removal != nil && h.of.isBounded()
		c.Command = h.commands.numberOf(c, now)
		c.Definition = h.definitionOf(c)
		h.prepare(c)
		s.encoded = c.AppendTo(s.encoded[:0])
		s.batch.Append(segment.KindTopology, 0, h.ID, now, s.encoded)
	}
	var restores []*Change
	for _, c := range changes {
		if c.Op == schema.RestoreQueue {
			h.of.flagRepeats(c.Restore.Messages)
			c.Restore.appendRecords(&s.batch, now, h.ID, c.Queue.ID)
			restores, s.batch.Vital = append(restores, c), false // it may be large
		}
	}
	err = log.AppendIf(&s.batch, may, func(first segment.LSN) {
		h.commands.logged(first)
		last = h.ApplyCommitted(first, now, changes...)
		if restores != nil {
			h.LockQueues() // taken under the append lock, as in Batch.Commit
			h.holdSettledLocked(&s.batch, len(changes))
		}
	})
	if err != nil {
		return 0, fmt.Errorf("%s: %w", changes[0].Op, err)
	}
	if restores != nil {
		for _, c := range restores {
			c.Restore.applyLocked(h.Queues.ByID[c.Queue.ID])
			h.of.noteRestored(c.Restore.Messages)
			h.IndexMemory.add(entryBytes * int64(c.Restore.Messages.Records))
		}
		h.UnlockAndDispatch()
		s.batch.Reset()
	}
	return last, nil
}

// ApplyCommitted applies changes that the log holds in consecutive records from first on, and returns the last of these records. It
// also notes them for the next topology snapshot and the next checkpoint. The caller holds the topology lock and the append lock.
func (h *Host) ApplyCommitted(first segment.LSN, at int64, changes ...*Change) (last segment.LSN) {
	for i, c := range changes {
		last = first + segment.LSN(i)
		_ = h.applyLogged(c, last, at) // checked before the append
	}
	h.Count()
	return last
}

// applyLogged applies the change in record lsn and notes it. Leaders and followers share it.
func (h *Host) applyLogged(c *Change, lsn segment.LSN, at int64) error {
	err := h.apply(c, lsn, at)
	if schema.Operations[c.Op].InSnapshots {
		entry := c.asEntry(lsn)
		h.of.Snapshot.entry(entry.AppendTo)
		h.of.changes.note(&entry)
	}
	return err
}
