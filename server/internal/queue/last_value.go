package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A queue with a last-value key keeps only the newest ready message of each key. keys.newest has that message for every key, or one that
// has been delivered since. A scheduled message is as new as its due time.

// dropReplaced drops the messages that newer ones have replaced. Nothing may be delivered after an error, which is that of scan.
//
// A message that waits for a sync replaces nothing yet, unless the queue needs the room. Otherwise a key that changes faster than the log
// is synced would never be delivered.
func (k *keys) dropReplaced() error {
	for {
		l, e, state, key, err := k.scan(k.next, index.StatesAll)
		if l == nil {
			return err
		}
		if k.q.rules.AfterSync && e.LSN > k.q.agenda.syncing.synced && !k.q.beyondLimits() {
			k.q.awaitSync(e.LSN)
			return nil
		}
		if k.next = e.LSN + 1; state&(index.StateReady|index.StateDue) != 0 {
			k.keepNewest(l.entry(&e), key)
		}
	}
}

// keepNewest drops the older of a ready message and the one that was ready with its key before.
func (k *keys) keepNewest(e entry, key Key) {
	switch {
	case key == 0: // the index has lost it
		k.q.rescan()
		return
	case key == NoKey:
		return
	case k.newest == nil:
		k.newest = make(map[Key]segment.LSN)
	}
	var older entry
	if lsn := k.newest[key]; lsn != 0 && lsn != e.lsn {
		if l, other, state := k.q.lanes.lookup(lsn); state&(index.StateReady|index.StateDue) != 0 {
			older = l.entry(&other)
			if this, _ := k.q.lanes.of(e.level).Entry(e.position); precedes(&this, &other) {
				older, e = e, older
			}
		}
	}
	if k.newest[key] = e.lsn; older.lsn != 0 {
		k.q.remove(older, segment.RemovedReplaced, nil)
	}
	k.peak = max(k.peak, len(k.newest))
}
