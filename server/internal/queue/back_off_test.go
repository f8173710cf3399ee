package queue_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// outage is a queue whose consumers share one channel, and requeue its messages.
type outage struct {
	*fixture
	q    *queue.Queue
	s    *queue.Session
	out  *outlet
	held []queue.Delivery
	seen []string
}

func newOutage(t *testing.T, change func(*queue.Rules), prefetches ...int) *outage {
	o := &outage{fixture: newFixture(t), out: newOutlet()}
	o.s = queue.NewSession(1, o.out)
	o.q = o.ruled(func(r *queue.Rules) {
		r.BacksOff = true
		change(r)
	})
	for i, limit := range prefetches {
		o.consume(o.q, queue.Consumer{Tag: fmt.Sprint("c", i), Session: o.s, Limit: limit})
	}
	return o
}

func plainRules(*queue.Rules) {}

// collect takes the new deliveries, and reports whether the consumers hold any.
func (o *outage) collect() bool {
	for _, d := range o.out.take() {
		o.held, o.seen = append(o.held, d), append(o.seen, fmt.Sprint(d.LSN))
	}
	return len(o.held) > 0
}

// answer settles the oldest delivery. If there is none, it first waits for the end of the pause.
func (o *outage) answer(outcome queue.Outcome) {
	o.Helper()
	o.await()
	d := o.held[0]
	o.held = o.held[1:]
	o.settle(o.s, d.Tag, false, outcome)
	o.settleDown()
	o.collect()
}

func (o *outage) await() {
	o.Helper()
	for waited := 0; !o.collect(); waited++ {
		if waited > 51 {
			o.Fatalf("no delivery within 5 s after %v", o.seen)
		}
		o.pass(o.q, 100)
	}
}

// untilPause requeues every delivery until the queue has paused.
func (o *outage) untilPause() {
	o.Helper()
	for returns := 0; o.collect(); returns++ {
		if returns > 1000 {
			o.Fatal("the messages spin")
		}
		o.answer(queue.Returned)
	}
}

func TestBackOffKeepsTheOrderOfAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		rules      func(*queue.Rules)
		prefetches []int
	}{
		"one at a time":     {plainRules, []int{1}},
		"prefetch":          {plainRules, []int{3}},
		"no prefetch limit": {plainRules, []int{0}},
		"several consumers": {plainRules, []int{1, 2}},
		"counted returns":   {func(r *queue.Rules) { r.CountsReturns = true }, []int{2}},
		"single active":     {func(r *queue.Rules) { r.SingleActive = true }, []int{1, 1}},
		"priorities":        {func(r *queue.Rules) { r.MaxPriority = 2 }, []int{2}},
		"groups":            {func(r *queue.Rules) { r.KeyHeader, r.Groups = "group", true }, []int{5}},
	} {
		t.Run(name, func(t *testing.T) {
			run := func(backsOff bool) (seen []string, took int64) {
				o := newOutage(t, func(r *queue.Rules) { c.rules(r); r.BacksOff = backsOff }, c.prefetches...)
				random, began := rand.New(rand.NewPCG(1, 2)), o.now
				for range 8 {
					o.last++
					m := queue.Message{LSN: o.last, Size: 10, Time: o.now, Expiration: -1, Prioritized: true, Priority: uint8(random.IntN(3))}
					if o.q.Rules().Groups {
						o.q.PushKeyed(m, queue.Key('a'+random.IntN(2)))
					} else {
						o.q.Push(m)
					}
				}
				o.work(o.q)
				for range 240 { // whole rounds, whatever the prefetch
					o.answer(queue.Returned)
				}
				for range 8 {
					o.answer(queue.Acked)
				}
				wantCounts(t, o.q, 0, 0)
				return o.seen, o.now - began
			}
			unslowed, _ := run(false)
			slowed, took := run(true)
			if !slices.Equal(slowed, unslowed) || took < 1000 {
				t.Errorf("in %d ms the consumers saw\n%v, and without the back-off\n%v", took, slowed, unslowed)
			}
		})
	}
}

func TestFailingMessageDelaysNoOtherThatHasRoom(t *testing.T) {
	for name, c := range map[string]struct {
		groups     bool
		prefetches []int
	}{"prefetch": {false, []int{2}}, "two consumers": {false, []int{1, 1}}, "another group": {true, []int{1}}} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, func(r *queue.Rules) {
				if r.Groups = c.groups; c.groups {
					r.KeyHeader = "group"
				}
			}, c.prefetches...)
			push := func(letters string) {
				if c.groups {
					o.pushGroups(o.q, letters)
				} else {
					o.push(o.q, len(letters))
				}
			}
			push("a")
			o.untilPause()
			push("bbbbbbbbbb")
			for answers := 0; o.q.Ready()+o.q.Unsettled() > 1; answers++ {
				if !o.collect() || answers > 200 {
					t.Fatalf("the other messages wait: %v", o.seen)
				}
				if o.held[0].LSN == 1 {
					o.answer(queue.Returned)
				} else {
					o.answer(queue.Acked)
				}
			}
			o.untilPause()
		})
	}
}

func TestWhatEndsThePauseOfAFailingMessage(t *testing.T) {
	for name, c := range map[string]struct {
		event func(*outage)
		want  string
	}{
		"a message that must wait behind it": {func(o *outage) { o.push(o.q, 1) }, ""},
		"its time":                           {func(o *outage) { o.pass(o.q, 101) }, "c0:1+"},
		"a higher priority": {func(o *outage) {
			o.q.Push(queue.Message{LSN: 3, Expiration: -1, Prioritized: true, Priority: 1})
		}, "c0:3"},
		"a new consumer": {func(o *outage) { o.consume(o.q, queue.Consumer{Tag: "new", Session: o.s, Limit: 1, Priority: 1}) }, "new:1+ c0:2"},
		"a length limit": {func(o *outage) { o.push(o.q, 2) }, "c0:1+"},
		"a get": {func(o *outage) {
			if _, err := o.get(o.q, o.s, false); err != nil {
				o.Fatal(err)
			}
		}, "get:1+ c0:2"},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, func(r *queue.Rules) { r.MaxPriority, r.MaxLength = 1, 3 }, 1)
			o.push(o.q, 2)
			o.untilPause()
			wantCounts(t, o.q, 2, 0)
			want(t, "reported", o.q.Waiting(), queue.Waiting{BackingOff: true})
			c.event(o)
			o.dispatch()
			want(t, "deliveries", o.out.words(), c.want)
		})
	}
}

func TestBackOffLogsNoWait(t *testing.T) { // so a restart or a new leader finds the message ready at its place
	o := newOutage(t, plainRules, 1)
	o.push(o.q, 2)
	o.untilPause()
	o.settleDown()
	if told := o.told[o.q.ID]; len(told) == 0 || slices.ContainsFunc(told, func(s string) bool { return s != "c0: return 1-1" }) {
		t.Errorf("the log was told %q", told)
	}
}

func TestGetIsNeverSlowed(t *testing.T) {
	o := newOutage(t, plainRules)
	o.push(o.q, 2)
	for range 30 {
		if found, err := o.get(o.q, o.s, false); !found || err != nil || !o.collect() || o.held[0].LSN != 1 {
			t.Fatalf("after %v: found %t, %v", o.seen, found, err)
		}
		o.answer(queue.Returned)
	}
}
