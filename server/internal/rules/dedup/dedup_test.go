package dedup

import (
	"bytes"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
)

const start = 1_800_000_000_000

func key(n int) Key { return Key{Fingerprint: Sum(binary.AppendUvarint(nil, uint64(n)))} }

// rig is a window with the log that its owner would keep.
type rig struct {
	Window
	t      testing.TB
	rule   Rule
	size   int
	queued map[segment.LSN]bool
	kept   map[segment.LSN]logged
	last   segment.LSN
}

type logged struct {
	data []byte
	at   int64
}

func newRig(t testing.TB, rule Rule, size int) *rig {
	r := &rig{t: t, rule: rule, size: size, queued: map[segment.LSN]bool{}, kept: map[segment.LSN]logged{}}
	r.Window = NewWindow(rule, r.release, r)
	return r
}

func (r *rig) CacheSize() int                    { return r.size }
func (r *rig) Contains(message segment.LSN) bool { return r.queued[message] }

func (r *rig) release(lsn segment.LSN) {
	if _, ok := r.kept[lsn]; !ok {
		r.t.Fatalf("record %d is released, but is not kept", lsn)
	}
	delete(r.kept, lsn)
}

// add logs a message for each key, and then their record. It returns the first message.
func (r *rig) add(now, lifetime int64, keys ...Key) (first segment.LSN) {
	first = r.last + 1
	for i := range keys {
		r.last++
		keys[i].Distance = uint32(len(keys) - i)
		r.queued[r.last] = true
	}
	r.last++
	record := Record{Rule: r.rule, Scope: 7, Lifetime: lifetime, Keys: keys}
	Consolidate(r.Window, &record, now)
	if record.Logged() {
		r.kept[r.last] = logged{record.AppendTo(nil), now}
	}
	r.Add(&record, r.last, now)
	return first
}

func (r *rig) sweep(now int64) (next int64) {
	for next = now; next == now; {
		next = r.Sweep(now)
	}
	return next
}

func (r *rig) restart() {
	r.Window = NewWindow(r.rule, r.release, r)
	var record Record
	for _, lsn := range slices.Sorted(maps.Keys(r.kept)) {
		if err := record.Decode(r.kept[lsn].data); err != nil {
			r.t.Fatal(err)
		}
		r.Add(&record, lsn, r.kept[lsn].at)
	}
}

// TestWindowsMatchAModel plays random batches, sweeps and restarts on each rule, and compares each answer with a plain map.
func TestWindowsMatchAModel(t *testing.T) {
	const lifetime = 3000 // short enough for ticks of a millisecond
	type entry struct {
		expires int64
		number  int
		message segment.LSN
	}
	for _, c := range []struct {
		rule Rule
		size int
	}{{ByMessageID, 0}, {ByCachedHeader, 0}, {ByCachedHeader, 50}, {ByQueuedHeader, 0}, {ByProducer, 0}} {
		for seed := range testsize.Pick(1, 2, 50) {
			random, r := rand.New(rand.NewPCG(uint64(seed), 1)), newRig(t, c.rule, c.size)
			model, added, now, silentFrom := map[int]entry{}, 0, int64(start), int64(0)
			for step := range 1500 {
				if now += random.Int64N(20); random.IntN(200) == 0 {
					now += lifetime
				}
				if c.rule == ByProducer && now >= silentFrom {
					clear(model)
				}
				var keys []Key
				for _, n := range random.Perm(600)[:1+random.IntN(8)] {
					k, ttl := key(n), int64(lifetime)
					e, want := model[n]
					switch c.rule {
					case ByProducer:
						k = Key{Fingerprint: key(0).Fingerprint, Value: int64(n)}
					case ByQueuedHeader:
						want = r.queued[e.message]
					case ByCachedHeader:
						ttl = 1 + random.Int64N(2*lifetime)
						k.Value = ttl
						fallthrough
					default:
						want = e.expires > now && (c.size == 0 || added-e.number < c.size)
					}
					if got := r.Has(k, now, len(keys)); got != want {
						t.Fatalf("%s, size %d, seed %d, step %d: key %d is known: %v", c.rule, c.size, seed, step, n, got)
					}
					if !want {
						added++
						keys = append(keys, k)
						model[n] = entry{now + ttl, added, r.last + segment.LSN(len(keys))}
					} else if random.IntN(2) == 0 {
						delete(r.queued, e.message)
					}
				}
				if len(keys) > 0 {
					r.add(now, lifetime, keys...)
					silentFrom = now + lifetime
				}
				if random.IntN(10) == 0 {
					r.Sweep(now)
				} else if random.IntN(100) == 0 {
					r.restart()
				}
			}
			clear(r.queued)
			if next := r.sweep(now + 10*lifetime); next != 0 || len(r.kept) > 0 {
				t.Errorf("%s: when all keys have ended, %d records are kept and the next sweep is at %d", c.rule, len(r.kept), next)
			}
		}
	}
}

func TestManyIDsAreSmallAndExpire(t *testing.T) {
	const hour, batch = 3_600_000, 1000
	n := testsize.Pick(150_000, 150_000, 10_000_000)
	released := 0
	w := NewWindow(ByMessageID, func(segment.LSN) { released++ }, nil)
	record := Record{Rule: ByMessageID, Lifetime: hour}
	for i := range n {
		if record.Keys = append(record.Keys, key(i)); w.Has(key(i), start, 0) {
			t.Fatalf("new key %d is known", i)
		}
		if len(record.Keys) == batch {
			w.Add(&record, segment.LSN(i), start+int64(i/batch))
			record.Keys = record.Keys[:0]
		}
	}
	if perKey := float64(w.Bytes()) / float64(n); perKey > 16 {
		t.Errorf("%.1f bytes for each key", perKey)
	}
	for i := range n {
		added := start + int64(i/batch)
		if !w.Has(key(i), added+hour-1, 0) || w.Has(key(i), added+hour+hour/8192, 0) {
			t.Fatalf("key %d does not end after an hour", i)
		}
	}
	const later = start + 2*hour
	for w.Sweep(later) == later {
	}
	if released != n/batch || w.Bytes() != windowBytes {
		t.Errorf("%d records of %d are released, and %d bytes are left", released, n/batch, w.Bytes())
	}
}

func TestTransientKeysEndWithARestart(t *testing.T) {
	for _, rule := range Rules {
		r := newRig(t, rule, 0)
		keys := []Key{key(1), key(2), key(3)}
		for i := range keys {
			if keys[i].Transient = i > 0; rule == ByProducer {
				keys[i].Fingerprint, keys[i].Value = keys[0].Fingerprint, int64(i)
			}
		}
		r.add(start, 1000, keys[0], keys[1])
		r.add(start, 1000, keys[2])
		for _, restarted := range []bool{false, true} {
			for i, k := range keys {
				if want := !restarted || !k.Transient; r.Has(k, start, 0) != want {
					t.Errorf("%s, restarted %v: key %d is known: %v", rule, restarted, i, !want)
				}
			}
			r.restart()
		}
		r.Close()
		if r.sweep(start) != 0 || len(r.kept) > 0 {
			t.Errorf("%s: a closed window keeps %d records", rule, len(r.kept))
		}
	}
}

func TestOneQueuedMessageDoesNotKeepLaterKeys(t *testing.T) {
	r := newRig(t, ByQueuedHeader, 0)
	r.add(start, 0, key(0))
	for i := 1; i <= 3*sweepStep; i++ {
		delete(r.queued, r.add(start, 0, key(i)))
	}
	r.sweep(start)
	if len(r.kept) != 1 || !r.Has(key(0), start, 0) {
		t.Errorf("%d records are kept for one message", len(r.kept))
	}
}

func TestBusyProducerKeepsFewRecordsAndGaps(t *testing.T) {
	r := newRig(t, ByProducer, 0)
	numbered := func(n int) Key { return Key{Value: int64(n)} }
	for n := range 100 {
		r.add(start, 1000, numbered(n))
	}
	if len(r.kept) != 1 {
		t.Errorf("%d records are kept for a sequence without gaps", len(r.kept))
	}
	for gap := range MaxGaps + 1 {
		r.add(start, 1000, numbered(101+2*gap))
	}
	for range 2 {
		if !r.Has(numbered(100), start, 0) || r.Has(numbered(102), start, 0) || len(r.kept) > MaxGaps/4+2 {
			t.Errorf("want only the lowest gap closed, and few records; %d are kept", len(r.kept))
		}
		r.restart()
	}
}

func FuzzRecord(f *testing.F) {
	for _, rule := range Rules {
		f.Add((&Record{Rule: rule, Scope: 300, Lifetime: 1000, Keys: []Key{{Value: 5, Distance: 2}, {Value: 9, Distance: 1}}}).AppendTo(nil))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var r, again Record
		if r.Decode(data) != nil {
			return
		}
		encoded := r.AppendTo(nil)
		if err := again.Decode(encoded); err != nil || r.Rule != ByProducer && !bytes.Equal(again.AppendTo(nil), encoded) {
			t.Fatalf("%+v is decoded as %+v: %v", r, again, err)
		}
		w := NewWindow(r.Rule, func(segment.LSN) {}, newRig(t, r.Rule, 2))
		w.Add(&r, 1<<40, start)
		w.Sweep(start + 1)
	})
}
