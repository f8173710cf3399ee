package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A queue with a last-value key never delivers a value after a newer one of its key. keys.newest has the newest message of every key that
// the scan has passed. A scheduled message is as new as its due time, and takes no part until then.
//
// A superseded message is dropped at once, unless a consumer holds it. It is then dropped if it comes back. After a restart, the scan
// knows such a message by the newer one. So the older one is marked in the log if the newer one is transient, leaves first, or begins a
// wait, which overwrites the time by which the two are ordered.

// supersededAt is the time of the retry that marks a message as superseded. No real retry ends then.
const supersededAt = 1

func isMarkedSuperseded(e *index.Entry) bool {
	return e.Wait.Kind() == segment.WaitRetry && e.Wait.Until() == supersededAt
}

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
		if k.q.rules.AfterSync && e.LSN > k.q.agenda.syncing.synced && !k.q.limits.exceeded() {
			k.q.awaitSync(e.LSN)
			return nil
		}
		k.next = e.LSN + 1
		switch marked := isMarkedSuperseded(&e); {
		case marked && state != index.StateTaken:
			k.q.remove(l.entry(&e), segment.RemovedReplaced, nil)
		case !marked && state != index.StateScheduled:
			k.keepNewest(l.entry(&e), key)
		}
	}
}

// fallDue is called for a scheduled message whose time has come.
func (k *keys) fallDue(e entry) {
	if e.lsn < k.next {
		k.keepNewest(e, k.of(e))
	}
}

// keepNewest supersedes the older of a message and the one that was the newest of its key.
func (k *keys) keepNewest(e entry, key Key) {
	switch {
	case key == 0: // the index has lost the key
		k.q.rescan()
		return
	case key == NoKey:
		return
	case k.newest == nil:
		k.newest = make(map[Key]segment.LSN)
	}
	before := k.newest[key]
	k.newest[key] = e.lsn
	k.peak = max(k.peak, len(k.newest))
	if before == 0 || before == e.lsn {
		return
	}
	l, other, state := k.q.lanes.lookup(before)
	if state == 0 {
		return
	}
	if this, _ := k.q.lanes.of(e.level).Entry(e.position); precedes(&this, &other) {
		k.newest[key] = before
		_, _, state = k.q.lanes.lookup(e.lsn)
		k.supersede(e, state, l.entry(&other))
	} else {
		k.supersede(l.entry(&other), state, e)
	}
}

// supersede drops a message for a newer one, or notes that a consumer holds it.
func (k *keys) supersede(older entry, state index.States, newer entry) {
	held := older.lsn
	if state != index.StateTaken {
		held = k.supersedes[older.lsn] // the newer message takes its place
		delete(k.supersedes, older.lsn)
		k.q.remove(older, segment.RemovedReplaced, nil)
	}
	switch {
	case held == 0:
	case newer.transient || k.supersedes[newer.lsn] != 0:
		k.markSuperseded(held)
		k.markSupersededBy(held)
	case k.supersedes == nil:
		k.supersedes = map[segment.LSN]segment.LSN{newer.lsn: held}
	default:
		k.supersedes[newer.lsn] = held
	}
}

// markSupersededBy marks the held values that a message has superseded, directly or not.
func (k *keys) markSupersededBy(newer segment.LSN) {
	for older := k.supersedes[newer]; older != 0; newer, older = older, k.supersedes[older] {
		delete(k.supersedes, newer)
		k.markSuperseded(older)
	}
}

// markSuperseded records that a message must not be delivered again, if a consumer still holds it.
func (k *keys) markSuperseded(lsn segment.LSN) {
	if l, e, state := k.q.lanes.lookup(lsn); state == index.StateTaken {
		wait := e.Wait.Next(segment.WaitRetry, supersededAt, e.Wait.Attempts())
		l.SetWait(e.Position, wait)
		k.q.log(l.entry(&e), Settlement{Reason: segment.SettleWait, Wait: wait}, nil)
	}
}

// dropIfSuperseded drops a message that comes back after a newer value, and reports whether it did.
func (k *keys) dropIfSuperseded(e entry) bool {
	key := k.of(e)
	switch current, _ := k.q.lanes.of(e.level).Entry(e.position); {
	case e.lsn >= k.next || key == NoKey: // the scan decides, or nothing replaces it
		return false
	case key == 0: // the index has lost the key
		k.q.rescan()
		return false
	case k.newest[key] == e.lsn && !isMarkedSuperseded(&current):
		return false
	}
	k.q.remove(e, segment.RemovedReplaced, nil)
	return true
}

// markAllSuperseded is called before the maps are discarded. The next scan may miss a newer value, as after a purge.
func (k *keys) markAllSuperseded() {
	if k != nil {
		for _, older := range k.supersedes {
			k.markSuperseded(older)
		}
	}
}
