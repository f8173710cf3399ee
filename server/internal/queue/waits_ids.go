package queue

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Message ids are only in the log. So that a lookup by id need not read every waiting message, the queue remembers hashes of the ids that
// lookups have read. Publishes and removals do not touch this id index: a lookup adds the new messages, and checks the entries that it finds.
// The index is not stored, and may be discarded at any time.

// idIndex lists every waiting message up to a record, except those that are known to have no id. A message's key is the [IDKey] of its id.
// Until the id has been read, the key is the message's state. Entries may outlast the wait.
type idIndex struct {
	records keyedRecords
	covered segment.LSN
	expires int64 // in ms
	full    bool  // memory was too short to cover all messages
	bytes   int64 // counted in Agenda.idBytes
}

const (
	// idIndexIdleMillis is how long an unused id index is kept.
	idIndexIdleMillis = 3_600_000
	// idIndexFullMillis is how long a full one is kept, because the messages that it covers may have left.
	idIndexFullMillis = 60_000
)

// IDKey returns the key of a message id.
func IDKey(id []byte) Key { return max(MakeKey(id), Key(index.StatesAll)+1) }

// WaiterNames selects the messages that have one of the ids, and those in one of the records.
type WaiterNames struct {
	IDs     []Key // from IDKey, without repeats
	Records []segment.LSN
}

// Candidates is like List, but leaves out messages that are known not to be named. The caller reads the ids of the others, and reports them
// to NoteIDs. The caller continues the search from reached, even if nothing was appended.
func (ws *Waits) Candidates(dst []Waiter, names WaiterNames, in WaitStates, after segment.LSN, limit int) (_ []Waiter, reached segment.LSN, _ error) {
	if n, _ := ws.count(in & index.StatesWaiting); n == 0 || ws.q.deleted {
		return dst, EveryRecord, ws.q.Err()
	}
	x := ws.useIDs()
	defer ws.q.agenda.setTimer(ws.q)
	if after >= x.covered && !ws.extendIDs(limit) {
		all, err := ws.List(dst, in, after, limit)
		if len(all) == len(dst) {
			return all, EveryRecord, err
		}
		return all, all[len(all)-1].LSN, err
	}
	found, reached := x.find(names, in, after, limit)
	for _, r := range found {
		switch _, e, state := ws.q.lanes.lookup(r.lsn); {
		case ws.q.Err() != nil:
			return dst, after, ws.q.Err()
		case state&index.StatesWaiting == 0, r.key <= Key(index.StatesAll) && r.key != Key(state) && r.key != 0:
			x.records.remove(r)
		case state&in != 0 && r.lsn > after:
			dst, after = append(dst, Waiter{LSN: r.lsn, Wait: e.Wait, state: state}), r.lsn
		}
	}
	ws.chargeIDs()
	return dst, max(reached, after), ws.q.Err()
}

// find returns the entries in (after, reached] that may be named, in log order. There are about limit of them unless the index ends sooner.
// Named records have the key 0.
func (x *idIndex) find(names WaiterNames, in WaitStates, after segment.LSN, limit int) (found []keyedRecord, reached segment.LSN) {
	reached = x.covered
	trim := func() {
		slices.SortFunc(found, func(a, b keyedRecord) int { return cmp.Compare(a.lsn, b.lsn) })
		if len(found) > limit {
			reached = found[limit-1].lsn
			found = slices.DeleteFunc(found, func(r keyedRecord) bool { return r.lsn > reached })
		}
	}
	for _, lsn := range names.Records {
		if after < lsn && lsn <= reached {
			found = append(found, keyedRecord{lsn: lsn})
		}
	}
	keys := slices.Clip(names.IDs)
	for rest := in; rest != 0; rest &= rest - 1 {
		keys = append(keys, Key(rest&-rest))
	}
	for _, key := range keys {
		for r := range x.records.after(key, after) {
			if r.lsn > reached {
				break
			}
			if found = append(found, r); len(found) > 2*limit {
				trim()
			}
		}
	}
	trim()
	return found, reached
}

// NoteIDs remembers the ID of each candidate that has it set.
func (ws *Waits) NoteIDs(candidates []Waiter) {
	if ws.ids == nil {
		return
	}
	for _, w := range candidates {
		if w.ID != 0 && ws.ids.records.remove(keyedRecord{Key(w.state), w.LSN}) && w.ID != NoKey {
			ws.ids.records.add(keyedRecord{w.ID, w.LSN})
		}
	}
	ws.chargeIDs()
}

// useIDs returns the id index, which it creates if necessary.
func (ws *Waits) useIDs() *idIndex {
	if ws.ids == nil {
		ws.ids = &idIndex{}
	}
	if !ws.ids.full {
		ws.ids.expires = ws.q.agenda.now() + idIndexIdleMillis
	}
	return ws.ids
}

// extendIDs makes the id index cover up to limit further messages, and reports whether it has grown.
func (ws *Waits) extendIDs(limit int) bool {
	x, before := ws.ids, ws.ids.covered
	if !ws.q.agenda.withinKeyLimit(ws.q.agenda.idBytes / 3 * 4) { // leaves room for older messages that begin to wait
		x.full, x.expires = true, min(x.expires, ws.q.agenda.now()+idIndexFullMillis)
		return false
	}
	for e, state := range ws.q.lanes.scan(x.covered+1, index.StatesWaiting, limit) {
		x.records.add(keyedRecord{Key(state), e.LSN})
		x.covered = e.LSN
	}
	ws.chargeIDs()
	return x.covered > before
}

// noteWaiter must be called for each message that begins to wait, unless it has just been pushed.
func (ws *Waits) noteWaiter(lsn segment.LSN) {
	if ws.ids == nil || lsn > ws.ids.covered {
		return
	}
	_, _, state := ws.q.lanes.lookup(lsn)
	ws.ids.records.add(keyedRecord{Key(state), lsn})
	ws.chargeIDs()
	if ws.q.Err() != nil || !ws.q.agenda.withinKeyLimit(ws.q.agenda.idBytes) {
		ws.discardIDs()
	}
}

func (ws *Waits) chargeIDs() {
	bytes := ws.ids.records.bytes()
	ws.q.agenda.idBytes += bytes - ws.ids.bytes
	ws.ids.bytes = bytes
}

// expireIDs discards an id index that has expired or is mostly stale. In the second case, the next lookup reads fewer messages than
// there were stale entries, so the cost per message stays constant.
func (ws *Waits) expireIDs(now int64) {
	if ws.ids == nil {
		return
	}
	if waiting, _ := ws.count(index.StatesWaiting); ws.ids.expires <= now || ws.ids.records.len > 2*waiting {
		ws.discardIDs()
	}
}

func (ws *Waits) discardIDs() {
	if ws.ids != nil {
		ws.q.agenda.idBytes -= ws.ids.bytes
		ws.ids = nil
	}
}
