package broker

import (
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/chans"
)

// syncedDispatcher delivers the messages that waited until they were safe (Rules.AfterSync), or for a leader's lease. It is a goroutine of
// its own, because neither the log's syncer nor the cluster may wait for a state lock. It runs only while a virtual host is waiting.
type syncedDispatcher struct {
	broker *Broker
	kick   chan struct{} // capacity 1

	waits atomic.Bool // a host's awaitsSync has been set since the last round
}

func newSyncedDispatcher(b *Broker) *syncedDispatcher {
	return &syncedDispatcher{broker: b, kick: make(chan struct{}, 1)}
}

// wake is called after Safe has moved or the lease is back. It does not block.
func (f *syncedDispatcher) wake() {
	if f.waits.Load() {
		chans.Signal(f.kick)
	}
}

func (f *syncedDispatcher) run(stop <-chan struct{}) {
	for chans.Woken(f.kick, stop) {
		f.waits.Store(false)
		for vh := range f.broker.hosts {
			if vh.awaitsSync.Load() && vh.awaitsSync.Swap(false) {
				vh.LockQueues()
				// In a cluster every durable message passes here, so sending it inline saves a thread switch on each delivery.
				vh.unlockAndSend(f.broker.Now(), f.broker.cfg.Cluster != nil)
			}
		}
	}
}

// awaitDispatcher asks for a dispatch at the dispatcher's next wake-up. Call it before checking what the host waits for, so that a change
// just after the check is not missed.
func (vh *VHost) awaitDispatcher() {
	vh.awaitsSync.Store(true)
	vh.broker.syncedDispatcher.waits.Store(true)
}

// leasedLocked reports whether a cluster's leader may deliver. If not, the host's queues stay scheduled until the lease is back.
func (vh *VHost) leasedLocked() bool {
	if vh.broker.mayDeliver() {
		return true
	}
	vh.awaitDispatcher()
	return vh.broker.mayDeliver()
}

// dispatchSyncedLocked makes the deliveries that Safe allows, and asks for a sync for the others: their publishers may not have.
func (vh *VHost) dispatchSyncedLocked(now int64) {
	log, agenda := vh.broker.log, vh.Queues.Agenda
	vh.awaitDispatcher()
	agenda.SyncedTo(vh.broker.term.Safe())
	agenda.Dispatch(now)
	if lsn := agenda.AwaitsSync(); lsn > vh.serving.askedSync {
		vh.serving.askedSync = lsn
		log.SyncSoon()
	}
}
