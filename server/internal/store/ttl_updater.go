package store

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// TTLUpdater tells queues whose TTL a policy has changed when their messages entered (POL-04). That stands in the
// log, which is read without a lock, a chunk of the index at a time. What it has done is in the next checkpoint,
// and what it has not done is known by the topology snapshot (see queue.Queue.Untimed): a crash loses none of it.
// It writes no record, so leaders and followers each run their own.
type TTLUpdater struct {
	store *Store
	kick  chan struct{} // capacity 1

	// Owned by the goroutine.
	lsns    []segment.LSN
	entered []queue.Entered
	view    *wal.View
}

func newTTLUpdater(s *Store) *TTLUpdater {
	return &TTLUpdater{store: s, kick: make(chan struct{}, 1)}
}

// Wake tells the updater that a host has queues with outdated deadlines.
func (r *TTLUpdater) Wake() { chans.Signal(r.kick) }

// Run updates deadlines whenever it is woken, until stop is closed.
func (r *TTLUpdater) Run(stop <-chan struct{}) {
	r.view = r.store.Log.NewView()
	defer r.view.Release()
	for chans.Woken(r.kick, stop) {
		for _, h := range r.store.Hosts() {
			for r.step(h) {
				if chans.Closed(stop) {
					return
				}
			}
		}
	}
}

// step gives some messages of one queue of the host their deadlines. It returns false when there is nothing
// more to do.
func (r *TTLUpdater) step(h *state.Host) bool {
	h.LockQueues()
	retiming := h.Queues.Agenda.TakeUntimed()
	if retiming == nil {
		h.UnlockAndDispatch()
		return false
	}
	r.lsns = retiming.Next(r.lsns[:0])
	if len(r.lsns) == 0 {
		h.Retimed.Add(1)
		h.UnlockAndDispatch() // on a leader, what is over expires
		return true
	}
	h.UnlockQuiet()
	r.entered = r.entered[:0]
	for i, lsn := range r.lsns {
		r.view.Preload(r.lsns[i:])
		if e, ok := r.read(lsn); ok {
			r.entered = append(r.entered, e)
		}
	}
	r.view.Release()
	h.LockQueues()
	retiming.Update(r.entered)
	h.UnlockAndDispatch()
	return true
}

// read finds out when a message entered. One that has left its queue meanwhile may be gone. A damaged one keeps its deadline, and its
// delivery reports the damage. A message that the disk fails to read may be sound and must not expire by the old TTL, so it gets the
// latest deadline that it can have. So does a damaged one in a cluster, where other nodes have sound copies.
func (r *TTLUpdater) read(lsn segment.LSN) (e queue.Entered, ok bool) {
	err := r.view.Read(lsn, func(record segment.Record) (err error) {
		e, err = state.Entered(record)
		return err
	})
	if errors.Is(err, wal.ErrUnreadable) || errors.Is(err, segment.ErrCorrupt) && r.store.needsEveryRecord() {
		return queue.Entered{LSN: lsn, Time: r.store.LatestTimeOf(lsn), Expiration: -1}, true
	}
	return e, err == nil
}

// LatestTimeOf returns an upper bound for the time of a record, in ms, without reading it. Times never decrease in the log, so a
// later file serves if the record's own file is missing.
func (s *Store) LatestTimeOf(lsn segment.LSN) int64 {
	for file := range s.Log.SegmentsFrom(lsn) {
		if file.Last >= lsn {
			return file.MaxTime.UnixMilli()
		}
	}
	return s.cfg.Now()
}
