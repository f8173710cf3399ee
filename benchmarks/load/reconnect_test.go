package load

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// ride returns a measurement of 1,000 confirmed messages that reconnects, with a queue of its own.
func ride(t *testing.T, a client.Address) *Measurement {
	w := Base()
	w.Name, w.Messages, w.Window, w.Prefetch, w.AckEvery, w.Reconnect = t.Name(), 1000, 50, 30, 10, true
	return &Measurement{Workload: w, Address: a}
}

// lastResult runs a measurement.
func lastResult(t *testing.T, m *Measurement) (Result, error) {
	t.Helper()
	results, err := m.Run(t.Context())
	if len(results) == 0 {
		t.Fatalf("no result: %v", err)
	}
	last := results[len(results)-1]
	t.Logf("faults: %s; %q; error: %v", last.Trouble(), last.Account(), err)
	return last, err
}

// sideBySide runs subtests that mostly wait all at once, however few CPUs there are.
func sideBySide[T any](t *testing.T, tests map[string]T, run func(*testing.T, T)) {
	var all sync.WaitGroup
	for name, test := range tests {
		all.Go(func() { t.Run(name, func(t *testing.T) { run(t, test) }) })
	}
	all.Wait()
}

func brokenConnections(r Result) (n int) {
	for _, o := range r.Outages {
		n += o.Connections
	}
	return n
}

func TestRunReportsExactlyWhatAProxyDid(t *testing.T) {
	t.Parallel()
	broker := startServer(t, smallSegment)
	type (
		at      = map[uint64]trick
		methods = map[amqp.MethodID]trick
		test    struct {
			at      at
			methods methods
			change  func(*Workload)
			want    Faults
			broken  int
			repeats bool          // some messages must be redelivered
			length  time.Duration // of the outage, at least
			stalls  bool
		}
	)
	once := func(w *Workload) { w.Reconnect = false }
	sideBySide(t, map[string]test{
		"nothing": {},
		"faults": {
			at:   at{103: dropIt, 203: dropIt, 303: doubleIt, 404: delayIt},
			want: Faults{Lost: 2, Duplicated: 1, Reordered: 1}, change: once, stalls: true,
		},
		"faults and a cut": {
			at:   at{103: dropIt, 203: doubleIt, 304: delayIt, 505: cutHere, 603: dropIt, 703: doubleIt, 804: delayIt, 903: dropIt},
			want: Faults{Lost: 3, Duplicated: 2, Reordered: 2}, broken: 1, repeats: true,
		},
		"a drop without acks":       {at: at{7: dropIt}, change: func(w *Workload) { w.AutoAck = true }, want: Faults{Lost: 1}, stalls: true},
		"three cuts":                {at: at{205: cutHere, 505: cutHere, 999: cutHere}, broken: 3, repeats: true},
		"one of four consumers":     {at: at{505: cutHere}, change: func(w *Workload) { w.Consumers = 4 }, broken: 1},
		"silence":                   {at: at{505: muteHere}, broken: 1, repeats: true, length: silenceLimit},
		"a cancelled consumer":      {at: at{505: cancelHere}, broken: 1, repeats: true},
		"the producer":              {methods: methods{amqp.BasicAckID: cutHere}, change: func(w *Workload) { w.Rate = 500 }, broken: 1},
		"the drain of a backlog":    {at: at{505: cutHere}, change: func(w *Workload) { w.Mode = ModeBacklog }, broken: 1, repeats: true},
		"the drain after a prefill": {at: at{1305: cutHere}, change: func(w *Workload) { w.Prefill = 500 }, broken: 1, repeats: true},
		"the last acks":             {methods: methods{amqp.BasicCancelOkID: cutHere}, change: func(w *Workload) { w.Messages = 995 }, broken: 1},
		"the clean-up":              {methods: methods{amqp.QueueDeleteOkID: cutHere}},
		"a shared connection": {at: at{55: cutHere}, broken: 1, change: func(w *Workload) {
			w.Connections, w.Producers, w.Queues, w.Consumers, w.Exchange, w.Bindings, w.Rate = 1, 10, 3, 3, ExchangeTopic, 7, 2000
		}},
	}, func(t *testing.T, test test) {
		m, proxy := ride(t, broker), &tamperer{deliveries: test.at, methods: test.methods}
		m.Address.Host = proxy.start(t, broker.Host)
		if test.change != nil {
			test.change(&m.Workload)
		}
		if test.stalls {
			m.Patience = 3 * time.Second
		}
		r, err := lastResult(t, m)
		if err != nil && (!test.stalls || !errors.Is(err, errStalled)) {
			t.Fatalf("error %v", err)
		}
		// On a busy machine, a slow confirm counts as an outage. The run then ends as soon as its queues are empty.
		if err == nil && test.stalls && len(r.Outages) == 0 {
			t.Error("the run did not report the stall")
		}
		if r.Faults != test.want || r.Failed() != test.want.Any() || r.Queued+r.Unknown > 0 || test.repeats && r.Redelivered == 0 {
			t.Errorf("got %+v and %+v, want %+v", r.Faults, r.Fates, test.want)
		}
		long := slices.ContainsFunc(r.Outages, func(o Outage) bool { return o.Length >= test.length && !o.Ongoing })
		if brokenConnections(r) != test.broken || test.broken > 0 && !long {
			t.Errorf("outages %+v, want %d broken connections", r.Outages, test.broken)
		}
		if !test.stalls && !gone(t, broker, &m.Workload) {
			t.Error("the queue was not deleted")
		}
	})
}

// beforeDrain returns a meter that calls do when a backlog is complete, and its consumers have subscribed.
func beforeDrain(do func()) Meter {
	phases := 0
	return hook{func() {
		if phases++; phases == 2 {
			do()
		}
	}}
}

func TestUnreadMessagesAreNotLost(t *testing.T) {
	t.Parallel()
	broker := startServer(t, smallSegment)
	type test struct {
		change func(*Workload)
		fail   func(*brokertest.Proxy)
		want   func(Fates) uint64 // all undelivered messages are of this kind
	}
	cut, down := (*brokertest.Proxy).Cut, (*brokertest.Proxy).Refuse
	queued, unknown := func(f Fates) uint64 { return f.Queued }, func(f Fates) uint64 { return f.Unknown }
	tests := map[string]test{
		"no confirms":                {func(w *Workload) { w.Window = 0 }, down, func(f Fates) uint64 { return f.Unconfirmed }},
		"no acks":                    {func(w *Workload) { w.AutoAck, w.Size = true, Bytes(32<<10) }, cut, func(f Fates) uint64 { return f.Queued + f.Unknown }},
		"held by a stale consumer":   {func(*Workload) {}, (*brokertest.Proxy).CutClients, func(f Fates) uint64 { return f.Queued + f.Unknown }},
		"the broker does not return": {func(w *Workload) { w.Reconnect = true }, down, unknown},
	}
	for name, change := range map[string]func(*Workload){
		"AMQP 0-9-1":   func(*Workload) {},
		"AMQP 1.0":     func(w *Workload) { w.AMQP1 = true },
		"AMQP 0-10":    func(w *Workload) { w.AMQP010 = true },
		"small bodies": func(w *Workload) { w.Size = Bytes(3) },
		"stream": func(w *Workload) {
			w.Arguments, w.ConsumerArguments = amqp.Table{"x-queue-type": "stream"}, amqp.Table{"x-stream-offset": "first"}
		},
		"fanout": func(w *Workload) { w.Exchange, w.Queues, w.Consumers = ExchangeFanout, 3, 3 },
	} {
		tests[name+" cut"], tests[name+" down"] = test{change, cut, queued}, test{change, down, unknown}
	}
	sideBySide(t, tests, func(t *testing.T, test test) {
		m, proxy := ride(t, broker), brokertest.StartProxy(t, broker.Host)
		w := &m.Workload
		m.Address.Host, w.Mode, w.Reconnect = proxy.Address, ModeBacklog, false
		m.Meter = beforeDrain(func() {
			m.Patience = time.Second
			test.fail(proxy)
		})
		test.change(w)
		r, err := lastResult(t, m)
		missing := uint64(w.Messages * w.Queues)
		for _, l := range slices.Concat(m.byQueue...) {
			missing -= l.messages
		}
		if w.keepsConsumed() && r.Unknown > 0 { // it could not be read again, so it may have lost the delivered messages too
			missing = uint64(w.Messages)
		}
		if err == nil || r.Faults.Any() || missing == 0 || test.want(r.Fates) != missing {
			t.Errorf("got %+v and %+v for %d undelivered messages", r.Faults, r.Fates, missing)
		}
		if w.Reconnect != (len(r.Outages) == 1 && r.Outages[0].Ongoing) {
			t.Errorf("outages %+v", r.Outages)
		}
	})
}

func TestMessagesOfAQueueThatDidNotSurviveAreLost(t *testing.T) {
	t.Parallel()
	broker, empty := startServer(t, smallSegment), startServer(t, smallSegment)
	m, proxy := ride(t, broker), brokertest.StartProxy(t, broker.Host)
	m.Address.Host, m.Workload.Mode = proxy.Address, ModeBacklog
	m.Meter = beforeDrain(func() {
		proxy.Redirect(empty.Host)
		proxy.Cut()
	})
	r, err := lastResult(t, m)
	wantFault(t, err, "did not survive")
	if want := (Faults{Lost: 1000 - m.byQueue[0][0].messages}); r.Faults != want || r.Fates != (Fates{}) {
		t.Errorf("got %+v and %+v, want %+v", r.Faults, r.Fates, want)
	}
}

func TestRunMovesToTheNodeThatAnswers(t *testing.T) {
	t.Parallel()
	broker := startServer(t, smallSegment)
	first, second := brokertest.StartProxy(t, broker.Host), brokertest.StartProxy(t, broker.Host)
	m := ride(t, broker)
	m.Others = []client.Address{broker}
	m.Address.Host, m.Others[0].Host = first.Address, second.Address
	first.Refuse()
	m.Meter = hook{func() {
		second.Refuse()
		first.Resume()
	}}
	r, err := lastResult(t, m)
	if err != nil || r.Failed() || brokenConnections(r) != 2 || r.Unconfirmed == 0 || r.Published+r.Unconfirmed != 1000 || r.Delivered != r.Published {
		t.Errorf("%+v", r)
	}
}

func TestOutageWithoutConfirmsBeginsAtTheCut(t *testing.T) {
	t.Parallel()
	m, proxy := ride(t, startServer(t, smallSegment)), &tamperer{deliveries: map[uint64]trick{500: cutHere}}
	m.Address.Host = proxy.start(t, m.Address.Host)
	m.Workload.Window, m.Workload.Rate, m.Workload.Connections = 0, 1000, 1
	r, err := lastResult(t, m)
	if err != nil || r.Failed() || len(r.Outages) != 1 || r.Outages[0].At < 500*time.Millisecond {
		t.Errorf("%+v", r)
	}
}

func TestInterruptEndsAnOutage(t *testing.T) {
	t.Parallel()
	broker := startServer(t, smallSegment)
	m, proxy := ride(t, broker), brokertest.StartProxy(t, broker.Host)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m.Address.Host, m.Workload.Mode, m.Patience, m.Meter = proxy.Address, ModeBacklog, time.Hour, beforeDrain(proxy.Refuse)
	m.Ticks = func(tick Tick) {
		if tick.Phase == "drain" {
			cancel()
		}
	}
	results, err := m.Run(ctx)
	if !errors.Is(err, context.Canceled) || len(results) != 2 {
		t.Fatalf("%+v, %v", results, err)
	}
	if r := results[1]; r.Failed() || r.Unknown == 0 || len(r.Outages) != 1 || !r.Outages[0].Ongoing {
		t.Errorf("%+v", r)
	}
}

func TestAuditTellsTheFatesApart(t *testing.T) {
	t.Parallel()
	w := &Workload{Exchange: ExchangeDefault, Size: Bytes(stampSize), Producers: 1, Queues: 1, Consumers: 2, Window: 1}
	a, one, two, queued := newAccount(w.routing()), newLedger(w), newLedger(w), newLedger(w)
	a.sent[0], one.mayBeLate = 10, a.mayBeLate
	a.doubts[0].unconfirmed.add(2) // arrives late
	a.doubts[0].unconfirmed.add(6)
	a.doubts[0].refused.add(4) // arrives all the same, and must not hide a loss
	a.doubts[0].refused.add(7)
	for _, n := range []uint64{0, 1, 3, 2, 4} {
		one.note(body(0, n))
	}
	one.enter(body(0, 1), true)
	two.note(body(0, 3))
	two.note(body(0, 5))
	two.enter(body(0, 0), true)
	queued.note(body(0, 5)) // delivered but not acked, and must not hide a loss either
	queued.note(body(0, 8))
	for complete, want := range map[bool]findings{
		true:  {Faults{Lost: 1, Duplicated: 1}, Fates{Unconfirmed: 1, Queued: 1, Redelivered: 2}},
		false: {Faults{Duplicated: 1}, Fates{Unconfirmed: 1, Queued: 1, Redelivered: 2, Unknown: 1}},
	} {
		if got := a.auditQueue(0, []*ledger{one, two}, remains{queued: queued, complete: complete}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestAConsumersTimeIsNoOutage(t *testing.T) {
	t.Parallel()
	m := ride(t, startServer(t, smallSegment))
	m.Workload.Messages, m.Workload.ConsumerTime = 1, silenceLimit+quietTime
	if r, err := lastResult(t, m); err != nil || brokenConnections(r) > 0 || r.Redelivered > 0 {
		t.Errorf("outages %v, error %v", r.Outages, err)
	}
}
