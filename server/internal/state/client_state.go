package state

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Some client state outlives a connection: sessions, messages in flight, wills. Front ends store it in the virtual host as values or
// messages under keys, each key with a [schema.KeyPrefix]. The last write to a key wins.
//
// All of it is in one hidden queue of the default exchange. It therefore shares batches with messages and settlements, and is synced,
// checkpointed, compacted, backed up and recovered like them. The map of keys is in memory; a start rebuilds it from the records. A
// replaced value leaves the queue, and the log learns of that later. If a crash intervenes, the next start finds two values and keeps the
// newer. Forgetting a key writes a tombstone, which leaves the queue together with the old value.

// clientStateKey names the queue.
var clientStateKey = HoldingKey{Exchange: "", Purpose: queue.ForClientState}

// ClientKeys is a host's client state.
type ClientKeys struct {
	host  *Host                 // immutable
	route atomic.Pointer[Route] // to queue

	// Guarded by the state lock.
	queue *queue.Queue // nil until it is declared
	byKey map[string]segment.LSN
	peak  int // the most keys that byKey has had
	ends  keyDeadlines
}

// KeyBytes estimates the memory of a key with the given length, which counts towards [Memory.Objects]. It includes the entry that a front
// end may keep in an index of its own. Values stay in the log.
func KeyBytes(length int) int64 { return 112 + int64(length) }

// remove removes a key. A map never shrinks, so remove replaces one that is mostly empty.
func (s *ClientKeys) remove(key string) {
	const small = 1024
	s.peak = max(s.peak, len(s.byKey))
	delete(s.byKey, key)
	if s.peak > small && len(s.byKey) < s.peak/4 {
		s.byKey, s.peak = maps.Collect(maps.All(s.byKey)), 0
	}
}

// The first byte of a value's record.
const (
	stateForgotten = iota
	stateValue
)

// stateChange is a record in a batch that changes client state.
type stateChange struct {
	place     int // index among the batch's messages
	key       string
	forgotten bool
	deadline  int64 // of a message that expires, in ms, or 0
}

// InUse reports whether the queue for client state has been declared.
func (ck *ClientKeys) InUse() bool { return ck.route.Load() != nil }

// ClientStateChange returns the declaration of that queue.
func ClientStateChange() *Change {
	return &Change{Op: schema.DeclareHolding, holds: queue.ForClientState}
}

// Remember adds a value to be kept under a key of at most 255 bytes. The host must hold client state.
func (b *Batch) Remember(h *Host, key string, value []byte, now int64) {
	b.stateRecord(h, key, [2][]byte{{stateValue}, value}, segment.Link{}, now)
}

// RememberMessage is Remember for a value that has the content of the message in a record. It links the two, so that an erasure finds both.
func (b *Batch) RememberMessage(h *Host, key string, value []byte, original segment.LSN, now int64) {
	b.stateRecord(h, key, [2][]byte{{stateValue}, value}, segment.Link{Kind: segment.LinkTrace, Original: original}, now)
}

// Forget adds a tombstone for a key.
func (b *Batch) Forget(h *Host, key string, now int64) {
	b.stateRecord(h, key, [2][]byte{{stateForgotten}}, segment.Link{}, now)
}

func (b *Batch) stateRecord(h *Host, key string, body [2][]byte, link segment.Link, now int64) {
	size := len(body[0]) + len(body[1])
	p := message.Message{Keys: amqp.MakeKeys("", key), Body: body[:], Link: link, Time: now, Expiration: -1}
	p.Header.DeliveryMode = amqp.Persistent
	p.Header.Raw = amqp.AppendHeader(nil, uint64(size), &amqp.Properties{DeliveryMode: amqp.Persistent})
	b.Publish(h, &p, h.ClientKeys.route.Load())
	b.states = append(b.states, stateChange{place: len(b.publishes) - 1, key: key, forgotten: body[0][0] == stateForgotten})
}

// apply applies a change of client state that record lsn holds. The state lock is held.
func (ck *ClientKeys) apply(c *stateChange, lsn segment.LSN) {
	if ck.queue == nil {
		return // the host was deleted after the batch was staged
	}
	if !c.forgotten {
		ck.set(c.key, lsn)
		if c.deadline != 0 {
			ck.ends.add(c.key, c.deadline)
			ck.host.Memory.Objects.Add(deadlineBytes)
			ck.host.leader.WakeAt(c.deadline)
		}
		return
	}
	ck.set(c.key, 0)
	ck.queue.Discard(lsn)
}

// set discards the key's old value and points the key at record lsn, or removes it if lsn is 0.
func (ck *ClientKeys) set(key string, lsn segment.LSN) {
	old, had := ck.byKey[key]
	if had {
		ck.queue.Discard(old)
		if ck.ends.remove(key) {
			ck.host.Memory.Objects.Add(-deadlineBytes)
		}
	}
	if lsn != 0 {
		if ck.byKey[key] = lsn; !had {
			ck.host.Memory.Objects.Add(KeyBytes(len(key)))
		}
	} else if had {
		ck.remove(key)
		ck.host.Memory.Objects.Add(-KeyBytes(len(key)))
	}
	ck.host.leader.ClientState(key, lsn)
}

// Drop removes a key. The removal reaches the log later, so a crash can undo it. If record is not 0, the key is removed only if
// that record holds its value. The state lock is held.
func (ck *ClientKeys) Drop(key string, record segment.LSN) {
	if found := ck.byKey[key]; found != 0 && (record == 0 || record == found) {
		ck.set(key, 0)
	}
}

// StateValue decodes a record of client state. value is nil for a message, and forgotten is set for a tombstone. The results borrow from
// the record.
func StateValue(r segment.Record) (key, value []byte, forgotten bool, err error) {
	p, err := r.Publish()
	if err != nil {
		return nil, nil, false, err
	}
	if r.Flags()&segment.FlagNative != 0 {
		header, err := amqp.ParseHeader(p.Header)
		if err != nil {
			return nil, nil, false, err
		}
		native, _ := message.NativeOf(&header, r.Flags())
		return native.StateKey, nil, false, nil
	}
	if _, key, err = p.Names(); err != nil || len(p.Body) == 0 {
		return nil, nil, false, fmt.Errorf("client state in record %d: %w", r.LSN(), segment.ErrCorrupt)
	}
	return key, p.Body[1:], p.Body[0] == stateForgotten, nil
}

// Recover rebuilds the map of keys, using read to fetch records. Call it once, before clients are served. If a record
// cannot be read, unread returns the error with which the recovery fails, or nil to discard the record.
func (ck *ClientKeys) Recover(read func(segment.LSN, func(segment.Record) error) error, unread func(segment.LSN, error) error) error {
	ck.host.LockQueues()
	defer ck.host.UnlockUnchecked() // the broker dispatches when it begins to serve
	if ck.queue == nil {
		return nil
	}
	var lsns []segment.LSN
	if err := eachEntry(ck.queue, func(lsn segment.LSN) error {
		lsns = append(lsns, lsn)
		return nil
	}); err != nil {
		return err
	}
	slices.Sort(lsns)
	ck.byKey = make(map[string]segment.LSN, len(lsns)) // growing it would take longer than reading the records
	for _, lsn := range lsns {
		var c stateChange
		if err := read(lsn, func(r segment.Record) error {
			key, _, forgotten, err := StateValue(r)
			c.key, c.forgotten = string(key), forgotten
			if err == nil && r.Flags()&segment.FlagNative != 0 {
				m, _ := Entered(r) // StateValue has parsed the header
				c.deadline = deadlineOf(m.Time, m.Expiration)
			}
			return err
		}); errors.Is(err, segment.ErrErased) {
			ck.queue.Discard(lsn)
			continue
		} else if err != nil {
			if err := unread(lsn, err); err != nil {
				return fmt.Errorf("client state of virtual host %q: %w", ck.host.Name, err)
			}
			ck.host.of.cfg.Logger.Error("a client's stored state cannot be read and was discarded", "vhost", ck.host.Name, "record", lsn, "error", err)
			ck.queue.Discard(lsn)
			continue
		}
		ck.apply(&c, lsn)
	}
	return nil
}

// Record returns the record that holds the value of a key of client state, or 0.
func (ck *ClientKeys) Record(key string) segment.LSN {
	ck.host.LockQueues()
	defer ck.host.UnlockQuiet()
	return ck.byKey[key]
}

// Stored returns the keys of client state whose prefix is wanted, in log order. It releases the state lock now and then, because every
// publish needs it, so it may miss a key that is added meanwhile.
func (ck *ClientKeys) Stored(wanted func(schema.KeyPrefix) bool) (all []StoredKey) {
	const atOnce = 1024
	ck.host.LockQueues()
	for key, record := range ck.byKey {
		if !wanted(schema.PrefixOf(key)) {
			continue
		}
		if all = append(all, StoredKey{key, record}); len(all)%atOnce == 0 {
			ck.host.UnlockQuiet()
			ck.host.LockQueues()
		}
	}
	ck.host.UnlockQuiet()
	slices.SortFunc(all, func(a, b StoredKey) int { return cmp.Compare(a.Record, b.Record) })
	return all
}

func (ck *ClientKeys) setQueue(q *queue.Queue) {
	ck.queue, ck.byKey, ck.peak, ck.ends = q, make(map[string]segment.LSN), 0, keyDeadlines{}
	route := ck.host.newRoute([]*queue.Queue{q}, 0, 0)
	route.keeping = 1
	ck.route.Store(route)
}

// holder returns the hidden queue, which must have been declared. It needs no lock.
func (ck *ClientKeys) holder() *queue.Queue { return ck.route.Load().Queues[0] }

func (ck *ClientKeys) close() { ck.queue, ck.byKey, ck.peak, ck.ends = nil, nil, 0, keyDeadlines{} }

// dropRecords removes the keys whose messages are among some ascending records.
func (ck *ClientKeys) dropRecords(records []segment.LSN) {
	ck.host.LockQueues()
	defer ck.host.UnlockAndDispatch()
	if ck.queue == nil {
		return
	}
	if records = queuedAmong(ck.queue, records); len(records) == 0 {
		return
	}
	var keys []string
	for key, lsn := range ck.byKey {
		if _, listed := slices.BinarySearch(records, lsn); listed {
			keys = append(keys, key)
		}
	}
	for _, key := range keys {
		ck.set(key, 0)
	}
}
