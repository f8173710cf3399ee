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
func (q *Queue) dropReplaced() error {
	for k := q.keys; ; {
		l, e, state, key, err := q.scan(k.next, index.StatesAll)
		if l == nil {
			return err
		}
		if q.rules.AfterSync && e.LSN > q.agenda.syncing.synced && !q.beyondLimits() {
			q.awaitSync(e.LSN)
			return nil
		}
		if k.next = e.LSN + 1; state&(index.StateReady|index.StateDue) != 0 {
			q.keepNewest(l.entry(&e), key)
		}
	}
}

// keepNewest drops the older of a ready message and the one that was ready with its key before.
func (q *Queue) keepNewest(e entry, key Key) {
	k := q.keys
	switch {
	case key == 0: // the index has lost it
		q.rescan()
		return
	case key == NoKey:
		return
	case k.newest == nil:
		k.newest = make(map[Key]segment.LSN)
	}
	var older entry
	if lsn := k.newest[key]; lsn != 0 && lsn != e.lsn {
		if l, other, state := q.lanes.lookup(lsn); state&(index.StateReady|index.StateDue) != 0 {
			older = l.entry(&other)
			if this, _ := q.lanes.of(e.level).Entry(e.position); precedes(&this, &other) {
				older, e = e, older
			}
		}
	}
	if k.newest[key] = e.lsn; older.lsn != 0 {
		q.remove(older, segment.RemovedReplaced, nil)
	}
	k.peak = max(k.peak, len(k.newest))
}
