package queue_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

const (
	anyWait   = queue.Scheduled | queue.Retrying | queue.Parked
	dayMillis = 86_400_000
)

// idOf returns the id of a record. Even records share three ids, and some have none.
func idOf(lsn segment.LSN) queue.Key {
	if lsn%2 == 0 {
		if lsn %= 8; lsn == 0 {
			return queue.NoKey
		}
	}
	return queue.IDKey(fmt.Append(nil, lsn))
}

func isNamed(names queue.WaiterNames, lsn segment.LSN) bool {
	return slices.Contains(names.IDs, idOf(lsn)) || slices.Contains(names.Records, lsn)
}

// named does a lookup as the broker does, and counts the records that it reads.
func (f *fixture) named(q *queue.Queue, names queue.WaiterNames, in queue.WaitStates, after segment.LSN) (found []queue.Waiter, reads int) {
	for after < f.last {
		some, reached, err := q.Waits().Candidates(nil, names, in, after, 7)
		if err != nil {
			f.Fatal(err)
		}
		for i, w := range some {
			if some[i].ID = idOf(w.LSN); isNamed(names, w.LSN) {
				found = append(found, queue.Waiter{LSN: w.LSN, Wait: w.Wait})
			}
		}
		q.Waits().NoteIDs(some)
		after, reads = reached, reads+len(some)
	}
	return found, reads
}

// cancelByID cancels an odd record, and returns how many records that reads.
func (f *fixture) cancelByID(q *queue.Queue, lsn segment.LSN) int {
	f.Helper()
	found, reads := f.named(q, queue.WaiterNames{IDs: []queue.Key{idOf(lsn)}}, anyWait, 0)
	if len(found) != 1 || !q.Waits().Drop(found[0]) {
		f.Fatalf("found %v for the id of record %d", found, lsn)
	}
	f.dispatch()
	return reads
}

func TestCancelByIDReadsOnlyNewAndNamedMessages(t *testing.T) {
	f := newFixture(t)
	q := f.parking(func(*queue.Rules) {})
	f.schedule(q, 0)
	f.schedule(q, slices.Repeat([]int64{dayMillis}, 3000)...)
	want(t, "memory before a lookup", queue.IDBytes(f.agenda), 0)
	want(t, "reads of the first cancel", f.cancelByID(q, 3), 3000)
	for lsn := segment.LSN(5); lsn < 3000; lsn += 2 {
		f.schedule(q, dayMillis)
		if reads := f.cancelByID(q, lsn); reads != 2 {
			t.Fatalf("the cancel of %d read %d records, want 2", lsn, reads)
		}
	}
	f.attempt(q, queue.Rejected)
	f.attempt(q, queue.Rejected)
	want(t, "reads for an old message that was parked since", f.cancelByID(q, 1), 1)
}

func TestIDIndexIsBoundedAndFreed(t *testing.T) {
	const limit = 32 << 10
	for name, end := range map[string]func(*fixture, *queue.Queue){
		"unused":  func(f *fixture, q *queue.Queue) { f.pass(q, dayMillis/12) },
		"due":     func(f *fixture, q *queue.Queue) { f.pass(q, 100) },
		"purged":  func(_ *fixture, q *queue.Queue) { q.Purge(queue.EveryRecord) },
		"deleted": func(_ *fixture, q *queue.Queue) { q.Delete() },
	} {
		t.Run(name, func(t *testing.T) {
			f, delay := newFixture(t), int64(dayMillis)
			if f.agenda.KeyLimit = func() int64 { return limit }; name == "due" {
				delay = 50
			}
			q := f.durable()
			f.schedule(q, slices.Repeat([]int64{delay}, 3000)...)
			f.cancelByID(q, 1)
			if reads, bytes := f.cancelByID(q, 2999), queue.IDBytes(f.agenda); reads > 2500 || bytes == 0 || bytes > limit {
				t.Errorf("%d reads with an index of %d bytes", reads, bytes)
			}
			end(f, q)
			want(t, "memory", queue.IDBytes(f.agenda), 0)
		})
	}
}

func TestLookupByIDFindsWhatAScanFinds(t *testing.T) {
	f, r := newFixture(t), rand.New(rand.NewPCG(1, 2))
	q := f.parking(func(*queue.Rules) {})
	f.schedule(q, slices.Repeat([]int64{dayMillis}, 600)...)
	record := func() segment.LSN { return 1 + segment.LSN(r.Uint64N(uint64(f.last))) }
	for step := range 400 {
		f.schedule(q, r.Int64N(3)*r.Int64N(100))
		for range 3 {
			s := queue.NewSession(1, newOutlet())
			if ok, _ := f.get(q, s, false); ok {
				f.settle(s, 1, false, queue.Rejected)
			}
		}
		f.pass(q, r.Int64N(4))
		names := queue.WaiterNames{IDs: []queue.Key{idOf(record() | 1), idOf(2)}, Records: []segment.LSN{record()}}
		in, after := queue.WaitStates(r.Uint32())&anyWait, record()*segment.LSN(r.IntN(2))
		all, _ := q.Waits().List(nil, in, after, int(f.last))
		all = slices.DeleteFunc(all, func(w queue.Waiter) bool { return !isNamed(names, w.LSN) })
		if found, _ := f.named(q, names, in, after); !slices.Equal(found, all) {
			t.Fatalf("step %d: found %v, want %v", step, found, all)
		}
		if len(all) > 0 && q.Waits().BeginRelease(&all[0], f.now) {
			q.Waits().EndRelease(all[0])
		}
	}
}
