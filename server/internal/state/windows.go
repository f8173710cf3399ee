package state

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/dedup"
)

// A virtual host remembers the keys of recent messages in windows, one for each queue or exchange and rule. New keys are logged in the batch
// of their messages, as publishes to one hidden queue. Checkpoints, compaction, backups and followers therefore treat them like messages.
// Only a leader has the windows: it builds them from that queue when it starts, and discards records that they no longer need.
//
// An exchange that deduplicates has a holding queue of its own. It stays empty, and gives the exchange an id that is never reused.

// keysKey names the hidden queue.
var keysKey = HoldingKey{Exchange: "", Purpose: queue.ForKeys}

// Windows are a host's windows.
type Windows struct {
	host *Host // immutable

	route  atomic.Pointer[Route] // to the hidden queue; nil until that is declared
	wanted atomic.Bool           // some queue has had rules for duplicates
	full   atomic.Bool           // the host had no memory left when keys were last added

	// changes counts the batches that added keys. It is written under the append lock and the state lock, and read under either.
	changes uint64

	// Guarded by the state lock.
	byID      map[windowID]*window
	all       []*window // includes closed windows that still have records
	swept     int       // how many of all the current round has visited
	sweepAt   int64     // when the next round begins; 0 is never
	warnedAt  int64     // of a restarted counter
	recovered bool      // this is a leader, and byID is complete
}

// windowID names a window. scope is a queue, or the holding queue of an exchange.
type windowID struct {
	scope *queue.Queue
	rule  dedup.Rule
}

// window is a dedup.Window with its bookkeeping.
type window struct {
	dedup.Window
	windowID
	restart *CounterRestart // the latest, or nil
	charged int64           // to Memory.Objects
	sweepAt int64
}

// scopeOwner implements dedup.Owner.
type scopeOwner struct{ *queue.Queue }

func (o scopeOwner) Contains(lsn segment.LSN) bool { return o.OccupiesKey(lsn) }

func (o scopeOwner) CacheSize() int { return int(o.Deduplication().CacheSize) }

// sweepDelay is the least time between two rounds of Windows.Sweep, in ms.
const sweepDelay = 1000

// applies reports whether the rule is in force.
func (id windowID) applies() bool {
	d := id.scope.Deduplication()
	switch {
	case id.scope.Deleted():
		return false
	case id.rule == dedup.ByMessageID:
		return d.IDs > 0
	case id.rule == dedup.ByProducer:
		return true
	}
	return d.Header != "" && id.rule == headerRule(d)
}

func headerRule(d *queue.Deduplication) dedup.Rule {
	if d.CacheSize == 0 && d.CacheTTL == 0 {
		return dedup.ByQueuedHeader
	}
	return dedup.ByCachedHeader
}

// deduplicationRules converts a queue's settings.
func deduplicationRules(s *policy.Deduplication) queue.Deduplication {
	return queue.Deduplication{
		IDs: s.IDs.Value.Milliseconds(), ProducerTTL: s.ProducerTTL.Value.Milliseconds(),
		Header: s.KeyHeader(), CacheSize: s.CacheSize.Value, CacheTTL: s.CacheTTL.Value.Milliseconds(),
	}
}

// addKeysLocked adds a record to its window. If the record is logged, the hidden queue has it.
func (ws *Windows) addKeysLocked(id windowID, r *dedup.Record, lsn segment.LSN, at int64) {
	holder := ws.route.Load().Queues[0]
	if !id.applies() {
		if r.Logged() {
			holder.Discard(lsn)
		}
		return
	}
	w := ws.byID[id]
	if w == nil {
		if ws.byID == nil {
			ws.byID = make(map[windowID]*window)
		}
		w = &window{Window: dedup.NewWindow(id.rule, holder.Discard, scopeOwner{id.scope}), windowID: id, sweepAt: at + sweepDelay}
		ws.byID[id], ws.all = w, append(ws.all, w)
	}
	w.Add(r, lsn, at)
	ws.charge(w, w.Bytes())
	ws.sweepBy(w, at+sweepDelay)
}

func (ws *Windows) charge(w *window, bytes int64) {
	if bytes != w.charged {
		ws.host.Memory.Objects.Add(bytes - w.charged)
		w.charged = bytes
	}
}

func (ws *Windows) sweepBy(w *window, at int64) {
	w.sweepAt = min(w.sweepAt, at)
	if ws.sweepAt == 0 || at < ws.sweepAt {
		if ws.sweepAt = at; ws.recovered {
			ws.host.leader.WakeAt(at)
		}
	}
}

// reviewLocked closes the windows of a queue whose rules have ended, or that was deleted.
func (ws *Windows) reviewLocked(scope *queue.Queue) {
	if len(ws.byID) == 0 {
		return
	}
	now := ws.host.of.cfg.Now()
	for _, rule := range dedup.Rules {
		w := ws.byID[windowID{scope, rule}]
		if w == nil {
			continue
		}
		if !w.applies() {
			delete(ws.byID, w.windowID)
			w.Close()
			w.Sweep(now)
			ws.charge(w, w.Bytes())
		}
		ws.sweepBy(w, now)
	}
}

// hasKeys reports whether any window is open.
func (ws *Windows) hasKeys() bool {
	ws.host.LockQueues()
	defer ws.host.UnlockQuiet()
	return len(ws.byID) > 0
}

// closeLocked frees the windows of a deleted host.
func (ws *Windows) closeLocked() {
	for _, w := range ws.byID {
		w.Close()
	}
	ws.byID, ws.all, ws.swept, ws.sweepAt = nil, nil, 0, 0
}

// Sweep does a bounded part of the work of freeing keys and records that are no longer needed. It returns when to call it again,
// or 0. The state lock is held.
func (ws *Windows) Sweep(now int64) (next int64) {
	const visits, sweepCost = 4096, 1024
	if ws.sweepAt == 0 || now < ws.sweepAt {
		return ws.sweepAt
	}
	for work := 0; ws.swept < len(ws.all); work++ {
		if work >= visits {
			return now
		}
		w := ws.all[ws.swept]
		if w.sweepAt > now {
			ws.swept++
			continue
		}
		if w.sweepAt = w.Sweep(now); w.sweepAt == now {
			work += sweepCost
		} else {
			work += sweepCost / 64
		}
		if w.sweepAt != 0 {
			ws.charge(w, w.Bytes())
			continue
		}
		ws.charge(w, 0)
		if ws.byID[w.windowID] == w {
			delete(ws.byID, w.windowID)
		}
		last := len(ws.all) - 1
		ws.all[ws.swept], ws.all[last] = ws.all[last], nil
		ws.all = ws.all[:last]
	}
	if ws.swept, ws.sweepAt = 0, 0; len(ws.all) > 0 {
		first := slices.MinFunc(ws.all, func(a, b *window) int { return cmp.Compare(a.sweepAt, b.sweepAt) })
		ws.sweepAt = max(first.sweepAt, now+sweepDelay)
	}
	return ws.sweepAt
}

// Recover builds the windows from the hidden queue. Call it once, before clients are served. Its arguments are those of
// [ClientKeys.Recover].
func (ws *Windows) Recover(read func(segment.LSN, func(segment.Record) error) error, unread func(segment.LSN, error) error) error {
	ws.host.LockQueues()
	defer ws.host.UnlockUnchecked() // the broker dispatches when it begins to serve
	if route := ws.route.Load(); route != nil {
		if err := ws.readKeysLocked(route.Queues[0], read, unread); err != nil {
			return fmt.Errorf("deduplication keys of virtual host %q: %w", ws.host.Name, err)
		}
	}
	if ws.recovered = true; ws.sweepAt != 0 {
		ws.host.leader.WakeAt(ws.sweepAt)
	}
	ws.full.Store(len(ws.all) > 0) // the next publish checks
	return nil
}

func (ws *Windows) readKeysLocked(holder *queue.Queue, read func(segment.LSN, func(segment.Record) error) error, unread func(segment.LSN, error) error) error {
	var keys dedup.Record
	var at int64
	decode := func(record segment.Record) error {
		p, err := record.Publish()
		if at = record.Time(); err != nil {
			return err
		}
		return keys.Decode(p.Body)
	}
	return eachEntry(holder, func(lsn segment.LSN) error {
		if err := read(lsn, decode); err != nil {
			if err := unread(lsn, err); err != nil {
				return err
			}
			ws.host.of.cfg.Logger.Error("deduplication keys cannot be read and were discarded", "vhost", ws.host.Name, "record", lsn, "error", err)
			holder.Discard(lsn)
		} else if scope := ws.host.Queues.ByID[keys.Scope]; scope == nil {
			holder.Discard(lsn)
		} else {
			ws.addKeysLocked(windowID{scope, keys.Rule}, &keys, lsn, at)
		}
		return nil
	})
}

func (ws *Windows) setQueue(q *queue.Queue) { ws.route.Store(ws.host.RouteTo(q)) }
func (ws *Windows) noteChangeLocked()       { ws.changes++ }
func (ws *Windows) want()                   { ws.wanted.Store(true) }
