package dedup

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// ids is the window of ByMessageID. It takes 14 to 16 bytes for each key, and about 3 for each record.
type ids struct {
	release func(segment.LSN)
	root    shard
	seed    uint64 // odd. It permutes fingerprints, so that clients cannot aim at one part of the table
	bytes   int64  // of the shards
	records ledger

	lifetime int64  // of the latest keys
	nextPass int64  // when a pass over the shards begins
	cursor   uint64 // the first hash that the current pass has not visited
	closed   bool
}

func newIDs(release func(segment.LSN)) *ids { return &ids{release: release, seed: rand.Uint64() | 1} }

// find returns the slot for a key, without its expiry, and the shard where it belongs.
func (w *ids) find(f Fingerprint) (slot, *shard) {
	hash := binary.LittleEndian.Uint64(f[:]) * w.seed
	return slot{high: uint32(hash >> 32), low: uint32(hash), extra: binary.LittleEndian.Uint16(f[8:])}, w.root.leaf(hash)
}

func (w *ids) Has(k Key, now int64, _ int) bool {
	return w.has(k.Fingerprint, now) || k.Transient && w.has(k.stored(), now)
}

func (w *ids) has(f Fingerprint, now int64) bool {
	e, s := w.find(f)
	i, found := s.search(e)
	return found && s.expiry(s.slots[i]) > now
}

func (w *ids) Grows(Key) bool { return true }

func (w *ids) Add(r *Record, lsn segment.LSN, at int64) {
	expires := at + r.Lifetime
	for i := range r.Keys {
		for {
			e, s := w.find(r.Keys[i].stored())
			if s.insert(e, expires, at) {
				break
			}
			w.bytes += s.rebuild(at, expires)
		}
	}
	if r.Logged() {
		w.records.push(lsn, expires)
	}
	if next := at + sweepInterval(r.Lifetime); w.nextPass == 0 || r.Lifetime < w.lifetime {
		w.nextPass = next
	}
	w.lifetime = r.Lifetime
}

func (w *ids) Sweep(now int64) int64 {
	for range sweepStep {
		lsn, ok := w.records.pop(now, w.closed)
		if !ok {
			return w.sweepShard(now)
		}
		w.release(lsn)
	}
	return now
}

// sweepShard frees the expired keys of one shard, if a pass is due.
func (w *ids) sweepShard(now int64) int64 {
	if w.closed {
		return 0
	}
	if now < w.nextPass {
		return w.nextPass
	}
	s := w.root.leaf(w.cursor)
	w.cursor += 1 << (64 - s.depth) // wraps to 0 after the last shard
	if live, _ := s.live(now); live < s.used-s.used/16 {
		w.bytes += s.rebuild(now, 0)
	}
	if w.cursor != 0 {
		return now
	}
	if w.bytes == 0 && w.records.empty() {
		w.root, w.nextPass = shard{}, 0
	} else {
		w.nextPass = now + sweepInterval(w.lifetime)
	}
	return w.nextPass
}

func (w *ids) Close() {
	w.root.free()
	w.root, w.bytes, w.closed = shard{}, 0, true
}

func (w *ids) Bytes() int64 { return windowBytes + w.bytes + int64(cap(w.records.deltas)) }

// ledger is a queue of records and their expiry times, stored as differences. A publisher that awaits each confirm causes a record for
// every key.
type ledger struct {
	deltas        []byte
	read          int // bytes of deltas that have been popped
	popped, added ledgerEntry
}

type ledgerEntry struct {
	lsn     segment.LSN
	expires int64
}

func (l *ledger) empty() bool { return l.read == len(l.deltas) }

func (l *ledger) push(lsn segment.LSN, expires int64) {
	l.deltas = binary.AppendUvarint(l.deltas, uint64(lsn-l.added.lsn))
	l.deltas = binary.AppendVarint(l.deltas, expires-l.added.expires)
	l.added = ledgerEntry{lsn, expires}
}

// pop removes the oldest record if it has expired, or if always is set.
func (l *ledger) pop(now int64, always bool) (segment.LSN, bool) {
	if l.empty() {
		return 0, false
	}
	distance, n := binary.Uvarint(l.deltas[l.read:])
	later, m := binary.Varint(l.deltas[l.read+n:])
	if l.popped.expires+later > now && !always {
		return 0, false
	}
	l.popped = ledgerEntry{l.popped.lsn + segment.LSN(distance), l.popped.expires + later}
	if l.read += n + m; l.read > len(l.deltas)/2 {
		l.deltas, l.read = slices.Clone(l.deltas[l.read:]), 0
	}
	return l.popped.lsn, true
}
