package queue_test

import (
	"cmp"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// heap is how many bytes are in use.
func heap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// work lets the queues give up what they should, a turn at a time, and fails the test if one takes too much at once.
func (f *fixture) work(q *queue.Queue) {
	f.Helper()
	const most = 40 << 10 // a tick and what follows on it
	for {
		before := q.Ready()
		f.agenda.Tick(f.now)
		f.dispatch()
		f.write()
		if gone := before - q.Ready(); gone > most {
			f.Fatalf("%d messages given up at once: others wait for the lock meanwhile", gone)
		}
		if at, ok := f.agenda.NextTime(); !ok || at > f.now {
			return
		}
	}
}

// fill adds messages without dispatching for each, with the expiration that is given for each.
func (f *fixture) fill(q *queue.Queue, n int, wait func(i int) int64) {
	for i := range n {
		f.last++
		q.Push(queue.Message{LSN: f.last, Size: 10, Time: f.now, Expiration: wait(i), Delay: wait(i)})
	}
	f.dispatch()
}

func never(int) int64 { return -1 }

// What dies at once, however much it is, must not be listed message by message.
func TestMemoryDoesNotDependOnHowManyDieAtOnce(t *testing.T) {
	const n = 300_000
	dead := queue.NoRules
	dead.DeadLetters, dead.DeadLetterExchange = true, "x"
	short := dead
	short.MaxLength = 10
	later := queue.NoRules
	later.Holds = queue.ForLater
	for name, test := range map[string]struct {
		before, after queue.Rules
		wait          func(int) int64
		left          int // in the queue as clients see it
	}{
		"expired":                       {dead, dead, func(int) int64 { return 1000 }, 0},
		"expired without an exchange":   {queue.NoRules, queue.NoRules, func(int) int64 { return 1000 }, 0},
		"cut by a new limit":            {dead, short, never, 10},
		"due, at an exchange":           {later, later, func(int) int64 { return 1000 }, n},
		"due, at an exchange, no order": {later, later, func(i int) int64 { return int64(1 + i*7919%1000) }, n},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			q := f.durable()
			q.SetRules(test.before, f.now)
			f.fill(q, n, test.wait)
			f.write()
			before := heap()
			f.now += 2000
			q.SetRules(test.after, f.now)
			f.work(q)
			wantCounts(t, q, test.left, q.Unsettled())
			// A page of the index may have been copied.
			if grown := heap() - before; grown > 200_000 {
				t.Errorf("%d bytes for %d messages", grown, n)
			}
			runtime.KeepAlive(f)
		})
	}
}

// carry takes all dead messages as the dead-letter worker does, and returns them in that order.
func (f *fixture) carry(q *queue.Queue) (lsns []segment.LSN) {
	f.Helper()
	var deaths []queue.Death
	for f.agenda.HasDeaths() {
		if deaths = f.agenda.TakeDeaths(deaths[:0], f.now); len(deaths) > 16<<10 {
			f.Fatalf("%d dead messages at once", len(deaths))
		}
		for i := range deaths {
			lsns = append(lsns, deaths[i].LSN)
			deaths[i].Finish()
		}
		f.dispatch()
	}
	return lsns
}

// DLX-12, and TTL-03 while there is more to give up than one turn permits.
func TestSimultaneousDeathsAreDeadLetteredInOrder(t *testing.T) {
	const n = 100_000
	f := newFixture(t)
	q, out := f.durable(), newOutlet()
	r := queue.NoRules
	r.DeadLetters = true
	q.SetRules(r, f.now)
	f.fill(q, n, func(i int) int64 {
		if i%1000 == 999 {
			return -1
		}
		return 1000
	})
	f.now += 2000
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
	f.work(q)
	delivered := out.take()
	want(t, "delivered", len(delivered), n/1000)
	for i, d := range delivered {
		if d.LSN != segment.LSN(1000*(i+1)) {
			t.Fatalf("message %d was delivered, which has expired", d.LSN)
		}
	}
	carried := f.carry(q)
	want(t, "carried", len(carried), n-n/1000)
	if !slices.IsSorted(carried) {
		t.Error("dead messages are not in the order in which they died")
	}
	wantCounts(t, q, 0, n/1000)
}

// LEN-01: a consumer that comes while a queue is being shortened gets nothing of what is too much.
func TestMessagesBeyondALimitAreNotDelivered(t *testing.T) {
	const n = 100_000
	f := newFixture(t)
	q, out := f.durable(), newOutlet()
	f.fill(q, n, never)
	r := queue.NoRules
	r.MaxLength = 10
	q.SetRules(r, f.now)
	f.dispatch()
	want(t, "busy", q.Busy(), true)
	s := queue.NewSession(1, out)
	for found, err := f.get(q, s, false); !found; found, err = f.get(q, s, false) {
		if err != queue.ErrBusy {
			t.Fatal(found, err)
		}
	}
	want(t, "got", out.take()[0].LSN, segment.LSN(n-9))
	f.push(q, 1)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.work(q)
	want(t, "first of the rest", out.take()[0].LSN, segment.LSN(n-8))
}

// What an exchange held goes on in the order in which it is due.
func TestDueMessagesGoOnInOrder(t *testing.T) {
	const n = 50_000
	f := newFixture(t)
	q := f.durable()
	r := queue.NoRules
	r.Holds = queue.ForLater
	q.SetRules(r, f.now)
	random := rand.New(rand.NewPCG(1, 2))
	type held struct {
		lsn segment.LSN
		at  int64
	}
	var due []held
	for i := range n {
		delay := random.Int64N(3000)
		if delay < 2000 {
			due = append(due, held{segment.LSN(i + 1), delay})
		}
		f.last++
		q.Push(queue.Message{LSN: f.last, Time: f.now, Expiration: -1, Delay: delay})
	}
	f.dispatch()
	f.now += 2000
	f.work(q)
	carried := f.carry(q)
	slices.SortStableFunc(due, func(a, b held) int { return cmp.Compare(a.at, b.at) })
	want(t, "carried", len(carried), len(due))
	for i, lsn := range carried {
		if lsn != due[i].lsn {
			t.Fatalf("message %d went on as number %d, want %d", lsn, i, due[i].lsn)
		}
	}
	if at, ok := f.agenda.NextTime(); !ok || at <= f.now {
		t.Errorf("the next one is due at %d %v, now %d", at, ok, f.now)
	}
}

// DLX-11: messages that nobody takes wait for the next round, and each has its turn.
func TestRefusedLettersNeedLittleMemoryAndAllHaveTheirTurn(t *testing.T) {
	const n = 100_000
	f := newFixture(t)
	q := f.durable()
	r := queue.NoRules
	r.DeadLetters, r.LettersAtLeastOnce = true, true
	q.SetRules(r, f.now)
	f.fill(q, n, func(int) int64 { return 1000 })
	f.now += 2000
	f.work(q)
	before := heap()
	tried := make(map[segment.LSN]bool)
	var deaths []queue.Death
	for range 200 {
		for f.agenda.HasDeaths() {
			deaths = f.agenda.TakeDeaths(deaths[:0], f.now)
			for i := range deaths {
				tried[deaths[i].LSN] = true
				deaths[i].Refuse()
			}
		}
		want(t, "to be tried again", f.agenda.HasRefused(), true)
		f.agenda.RetryDeaths()
		f.dispatch()
	}
	want(t, "tried", len(tried), n)
	tried = nil
	if grown := heap() - before; grown > 6*n { // the index takes four to mark an entry as dead
		t.Errorf("%d bytes for %d messages", grown, n)
	}
	carried := f.carry(q)
	want(t, "carried in the end", len(carried), n)
	wantCounts(t, q, 0, 0)
}
