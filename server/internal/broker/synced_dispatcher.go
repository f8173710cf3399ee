package broker

import "sync/atomic"

// syncedDispatcher hands out what queues hold back until the log is synced (Rules.AfterSync). It is a goroutine of its own
// because the log's syncer, which says how far that is, must not wait for a state lock; and it is asked only while a
// virtual host has a queue that waits.
type syncedDispatcher struct {
	broker *Broker
	kick   chan struct{} // capacity 1

	waits atomic.Bool // the same of a host has been set since the last round
}

func newSyncedDispatcher(b *Broker) *syncedDispatcher {
	return &syncedDispatcher{broker: b, kick: make(chan struct{}, 1)}
}

// synced says that the watermark has moved. The log's syncer calls it.
func (f *syncedDispatcher) synced() {
	if f.waits.Load() {
		signal(f.kick)
	}
}

func (f *syncedDispatcher) run(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-f.kick:
		}
		f.waits.Store(false)
		for vh := range f.broker.hosts {
			if vh.awaitsSync.Swap(false) {
				vh.Queues.Lock()
				vh.unlockState() // looks how far the log is
			}
		}
	}
}

// dispatchSyncedLocked makes the deliveries that the log's watermark allows by now, and sees to it that a sync comes for
// those that wait for one, whoever published them and however.
func (vh *VHost) dispatchSyncedLocked(now int64) {
	log, agenda := vh.broker.log, vh.Queues.Agenda
	// Said before the look: a watermark that the look misses is told to the dispatcher.
	vh.awaitsSync.Store(true)
	vh.broker.syncedDispatcher.waits.Store(true)
	agenda.SyncedTo(vh.broker.term.Safe())
	agenda.Dispatch(now)
	if lsn := agenda.AwaitsSync(); lsn > vh.serving.askedSync {
		vh.serving.askedSync = lsn
		log.SyncSoon()
	}
}
