package topology

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// commit appends changes to the log as one batch and applies them, unless they exceed the virtual host's memory. The caller holds the
// topology lock and has checked that they apply. commit returns the LSN of the last change.
func (h *Host) commit(changes ...*state.Change) (last segment.LSN, err error) {
	return h.commitIf(nil, changes...)
}

// commitIf is commit with a last check. may is called with the append lock held, and commitIf wraps its error.
func (h *Host) commitIf(may func() error, changes ...*state.Change) (last segment.LSN, err error) {
	return h.commitTo(h.of.cfg.Term, may, changes...)
}

func (h *Host) commitTo(log state.Log, may func() error, changes ...*state.Change) (last segment.LSN, err error) {
	if h.Topology.Deleted {
		return 0, Gone(h.Name)
	}
	if !h.unlimited {
		if err := h.CheckGrowth(changes...); err != nil {
			return 0, err
		}
	}
	events := h.of.cfg.Events.Changing(h.Host, changes)
	if last, err = h.Commit(log, may, changes...); err == nil {
		events.Done()
		for _, c := range changes {
			h.of.cfg.Changed(h.Host, c)
			switch c.Op {
			case schema.DeclareQueue:
				h.of.QueuesCreated.Add(1)
			case schema.DeleteQueue:
				h.of.QueuesDeleted.Add(1)
			case schema.RestoreQueue:
				h.of.Restored[c.Restore.Cause].Add(uint64(c.Restore.Messages.Count))
			}
		}
		err = h.reviewNewBindingsLocked(changes)
	}
	return last, err
}

// pause lets others have the topology lock, which the caller holds, and takes it again: between the parts of a change that may
// be of very much. A goroutine that waits for longer than a millisecond gets it.
func (h *Host) pause() {
	h.Topology.Unlock()
	h.Topology.Lock()
}

// sweep removes the bindings of what has been deleted, with others at the topology in between.
func (h *Host) sweep() {
	for h.Sweep() {
		h.pause()
	}
}

// changesAtOnce is how many changes of definitions make a batch of the log.
const changesAtOnce = 256

// commitMany commits changes, however many.
func (h *Host) commitMany(changes []*state.Change) (last segment.LSN, err error) {
	for some := range slices.Chunk(changes, changesAtOnce) {
		if last, err = h.commit(some...); err != nil {
			return 0, err
		}
	}
	return last, nil
}
