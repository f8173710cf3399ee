package state

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/dedup"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A virtual host remembers the keys of recent messages in windows, one for each queue or exchange and rule. New keys are logged in the batch
// of their messages, as publishes to one hidden queue. Checkpoints, compaction, backups and followers therefore treat them like messages.
// Only a leader has the windows: it builds them from that queue when it starts, and discards records that they no longer need.
//
// An exchange that deduplicates has a holding queue of its own. It stays empty, and gives the exchange an id that is never reused.

// keysKey names the hidden queue.
var keysKey = HoldingKey{Exchange: "", Purpose: queue.ForKeys}

// windows are a host's windows.
type windows struct {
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

// sweepDelay is the least time between two rounds of SweepWindows, in ms.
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
func (h *Host) addKeysLocked(id windowID, r *dedup.Record, lsn segment.LSN, at int64) {
	ws := &h.windows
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
	h.chargeWindow(w, w.Bytes())
	h.sweepWindowAt(w, at+sweepDelay)
}

func (h *Host) chargeWindow(w *window, bytes int64) {
	if bytes != w.charged {
		h.Memory.Objects.Add(bytes - w.charged)
		w.charged = bytes
	}
}

func (h *Host) sweepWindowAt(w *window, at int64) {
	w.sweepAt = min(w.sweepAt, at)
	if ws := &h.windows; ws.sweepAt == 0 || at < ws.sweepAt {
		if ws.sweepAt = at; ws.recovered {
			h.leader.WakeAt(at)
		}
	}
}

// reviewWindowsLocked closes the windows of a queue whose rules have ended, or that was deleted.
func (h *Host) reviewWindowsLocked(scope *queue.Queue) {
	if len(h.windows.byID) == 0 {
		return
	}
	now := h.of.cfg.Now()
	for _, rule := range dedup.Rules {
		w := h.windows.byID[windowID{scope, rule}]
		if w == nil {
			continue
		}
		if !w.applies() {
			delete(h.windows.byID, w.windowID)
			w.Close()
			w.Sweep(now)
			h.chargeWindow(w, w.Bytes())
		}
		h.sweepWindowAt(w, now)
	}
}

// closeWindowsLocked frees the windows of a deleted host.
func (h *Host) closeWindowsLocked() {
	ws := &h.windows
	for _, w := range ws.byID {
		w.Close()
	}
	ws.byID, ws.all, ws.swept, ws.sweepAt = nil, nil, 0, 0
}

// SweepWindows does a bounded part of the work of freeing keys and records that are no longer needed. It returns when to call it again,
// or 0. The state lock is held.
func (h *Host) SweepWindows(now int64) (next int64) {
	const visits, sweepCost = 4096, 1024
	ws := &h.windows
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
			h.chargeWindow(w, w.Bytes())
			continue
		}
		h.chargeWindow(w, 0)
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

// RecoverWindows builds the windows from the hidden queue. Call it once, before clients are served. Its arguments are those of
// [Host.RecoverClientState].
func (h *Host) RecoverWindows(read func(segment.LSN, func(segment.Record) error) error, unread func(segment.LSN, error) error) error {
	h.LockQueues()
	defer h.UnlockUnchecked() // the broker dispatches when it begins to serve
	if route := h.windows.route.Load(); route != nil {
		if err := h.readKeysLocked(route.Queues[0], read, unread); err != nil {
			return fmt.Errorf("deduplication keys of virtual host %q: %w", h.Name, err)
		}
	}
	if h.windows.recovered = true; h.windows.sweepAt != 0 {
		h.leader.WakeAt(h.windows.sweepAt)
	}
	h.windows.full.Store(len(h.windows.all) > 0) // the next publish checks
	return nil
}

func (h *Host) readKeysLocked(holder *queue.Queue, read func(segment.LSN, func(segment.Record) error) error, unread func(segment.LSN, error) error) error {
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
			h.of.cfg.Logger.Error("deduplication keys cannot be read and were discarded", "vhost", h.Name, "record", lsn, "error", err)
			holder.Discard(lsn)
		} else if scope := h.Queues.ByID[keys.Scope]; scope == nil {
			holder.Discard(lsn)
		} else {
			h.addKeysLocked(windowID{scope, keys.Rule}, &keys, lsn, at)
		}
		return nil
	})
}
