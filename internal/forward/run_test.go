package forward

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

// inWorld runs a test in fake time, with the given number of messages at the source.
func inWorld(t *testing.T, messages int, test func(t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) { test(t, newWorld(t, messages)) })
}

func upTo(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// firstArrivals is the destination's queue without duplicates.
func (w *world) firstArrivals() (first []int) {
	seen := map[int]bool{}
	for _, n := range w.stored {
		if !seen[n] {
			seen[n], first = true, append(first, n)
		}
	}
	return first
}

func (w *world) wantStatus(state State, cause string) Status {
	w.t.Helper()
	s := w.meter.Status()
	if s.State != state || !strings.Contains(s.Cause, cause) || cause == "" && s.Cause != "" {
		w.t.Fatalf("state %d with cause %q; want %d with %q", s.State, s.Cause, state, cause)
	}
	return s
}

// wantAllMoved checks that every message has arrived in order and is acknowledged, and that the limits were kept.
func (w *world) wantAllMoved(duplicates, deliveries int) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := w.firstArrivals(); !slices.Equal(got, upTo(len(w.acked))) {
		w.t.Fatalf("first arrivals: %v", got)
	}
	if n := slices.Index(w.acked, false); n >= 0 {
		w.t.Fatalf("message %d is not acknowledged", n)
	}
	if got := len(w.stored) - len(w.acked); got > duplicates {
		w.t.Errorf("%d duplicates; want at most %d", got, duplicates)
	}
	if got := slices.Max(w.deliveries); got > deliveries {
		w.t.Errorf("a message was delivered %d times; want at most %d", got, deliveries)
	}
	if s := w.wantStatus(Running, ""); s.Pending != 0 || s.PendingBytes != 0 {
		w.t.Errorf("still pending: %+v", s)
	}
}

func TestEveryModeMovesAllMessagesInOrder(t *testing.T) {
	for _, mode := range []AckMode{OnConfirm, OnPublish, NoAck} {
		inWorld(t, 500, func(t *testing.T, w *world) {
			w.options.Ack = mode
			if mode != OnConfirm {
				w.latency = func() time.Duration { return time.Hour }
			}
			w.start()
			pass(20 * time.Millisecond) // 500 round trips would take far longer
			w.wantAllMoved(0, 1)
			if s := w.meter.Status(); s.Forwarded != 500 || mode == NoAck && w.acks > 0 {
				t.Errorf("mode %d: %+v after %d acknowledgements", mode, s, w.acks)
			}
		})
	}
}

func TestNothingIsConsumedWhileTheDestinationIsDown(t *testing.T) {
	inWorld(t, 100, func(t *testing.T, w *world) {
		dials := 0
		w.dial = func() error { dials++; return errors.New("connection refused") }
		w.start()
		pass(time.Minute)
		w.wantStatus(Down, "destination: connection refused")
		w.do(func() {
			if w.consumers > 0 || dials < 12 || dials > 20 {
				t.Errorf("%d consumers and %d dials in a minute", w.consumers, dials)
			}
			w.dial = nil
		})
		pass(DefaultDelay + time.Second)
		w.wantAllMoved(0, 1)
	})
}

// faults are the ways in which a destination takes nothing from message 10 on.
var faults = map[string]struct {
	answer func(o *outlet, n int) error
	cause  string
}{
	"refuses": {cause: "queue is full", answer: func(_ *outlet, n int) error {
		if n < 10 {
			return nil
		}
		return errFull
	}},
	"closes the connection": {cause: "connection cut", answer: func(o *outlet, n int) error {
		if n >= 10 {
			o.cut()
		}
		return nil
	}},
}

func TestATroubledDestinationCostsNoDelivery(t *testing.T) {
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 200, func(t *testing.T, w *world) {
				w.answer = fault.answer
				w.start()
				for range 100 {
					pass(7 * time.Second)
					if s := w.meter.Status(); s.State == Running || !strings.Contains(s.Cause, fault.cause) || s.Forwarded != 10 {
						t.Fatalf("status %+v", s)
					}
				}
				w.do(func() { w.answer = nil })
				pass(DefaultDelay + 2*time.Second)
				w.wantAllMoved(20, 1)
			})
		})
	}
}

func TestAConsumerTimeoutCostsOneDeliveryHoweverLongTheTroubleLasts(t *testing.T) {
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 200, func(t *testing.T, w *world) {
				w.answer = fault.answer
				w.start()
				for range 25 {
					pass(time.Minute)
					w.do(func() { w.inlet.err = errors.New("consumer timeout") })
				}
				if s := w.meter.Status(); !strings.Contains(s.Cause, fault.cause) || !strings.Contains(s.Cause, "source: consumer timeout") {
					t.Errorf("cause %q", s.Cause)
				}
				w.do(func() { w.answer = nil })
				pass(DefaultDelay + 2*time.Second)
				w.wantAllMoved(21, 2)
			})
		})
	}
}

func TestASlowDestinationDoesNotWearOutThePrefetchedMessages(t *testing.T) {
	inWorld(t, 300, func(t *testing.T, w *world) {
		room := 0
		w.answer = func(*outlet, int) error {
			if room == 0 {
				return errFull
			}
			room--
			return nil
		}
		w.start()
		for range 15 { // the destination takes three messages in each consumer timeout
			pass(time.Minute)
			w.do(func() { w.inlet.err = errors.New("consumer timeout") })
			pass(time.Second)
			w.do(func() { room = 3 })
		}
		w.do(func() { w.answer = nil })
		pass(time.Minute)
		w.wantAllMoved(15, 3)
		if w.inlet.prefetch != w.options.Prefetch {
			t.Errorf("the prefetch count stays at %d", w.inlet.prefetch)
		}
	})
}

func TestAFullQueueGetsOneMessageAtATimeUntilItHasRoom(t *testing.T) {
	inWorld(t, 5000, func(t *testing.T, w *world) {
		tries, full, widest := 0, true, 0
		w.answer = func(o *outlet, _ int) error {
			widest = max(widest, o.waiting+1)
			if tries++; full && (tries <= 50 || tries%3 == 0) { // later, a consumer makes room now and then
				return errFull
			}
			return nil
		}
		w.start()
		pass(100 * time.Millisecond)
		w.do(func() { widest = 0 })
		pass(2 * time.Second)
		w.wantStatus(Stalled, "queue is full")
		w.do(func() {
			if widest != 1 || len(w.stored) < 500 {
				t.Errorf("window of %d, and %d messages stored", widest, len(w.stored))
			}
			full = false
		})
		pass(calm + 200*time.Millisecond)
		w.wantAllMoved(0, 1)
		if widest < 25 {
			t.Errorf("the window grew only to %d", widest)
		}
	})
}

func TestOnlyRefusedMessagesAreSentAgain(t *testing.T) {
	inWorld(t, 20, func(t *testing.T, w *world) {
		w.answer = func(_ *outlet, n int) error {
			if n != 3 {
				return nil
			}
			w.answer = nil
			return errFull
		}
		w.start()
		pass(time.Second)
		if got := slices.Sorted(slices.Values(w.stored)); !slices.Equal(got, upTo(20)) || slices.Contains(w.acked, false) {
			t.Errorf("stored %v, acknowledged %v", w.stored, w.acked)
		}
		w.wantStatus(Running, "")
	})
}

func TestABlockedOrSilentDestinationShowsInTheStatus(t *testing.T) {
	inWorld(t, 100, func(t *testing.T, w *world) {
		w.latency = func() time.Duration { return time.Minute }
		w.start()
		pass(patience - time.Second)
		w.wantStatus(Running, "")
		pass(2 * time.Second)
		w.wantStatus(Stalled, "no message has been confirmed for 30s")
		w.do(func() { w.outlet.feedback.Blocked("low on disk"); w.latency = nil })
		pass(time.Hour)
		if s := w.wantStatus(Stalled, "blocked: low on disk"); !s.Blocked || s.Forwarded != 50 {
			t.Errorf("status %+v", s)
		}
		w.do(func() { w.outlet.feedback.Blocked("") })
		pass(time.Second)
		w.wantAllMoved(0, 1)
	})
}

func TestASlowLinkHoldsBoundedMemory(t *testing.T) {
	for _, mode := range []AckMode{OnConfirm, NoAck} {
		inWorld(t, 300, func(t *testing.T, w *world) {
			const bound, largest = 100_000, 150_000
			w.options.Ack, w.options.Bytes = mode, bound
			w.size = func(n int) int { return []int{8, 30_000, 500, largest, 20_000}[n%5] }
			w.options.Prepare = func(context.Context, []*Message) error { time.Sleep(time.Second); return nil }
			w.start()
			for range 1000 {
				pass(time.Second)
				read := 0
				w.do(func() {
					for n := len(w.stored); n < len(w.deliveries); n++ {
						read += w.deliveries[n] * w.size(n)
					}
				})
				if read > bound+largest {
					t.Fatalf("%d bytes are held", read)
				}
			}
			w.wantAllMoved(0, 1)
		})
	}
}

func TestFreedMemoryIsKeptOnlyUpToABound(t *testing.T) {
	b := newBacklog(1000, 1<<20)
	for range 1000 {
		b.push(&slot{Message: Message{Body: make([]byte, 100_000)}})
	}
	for b.len() > 0 {
		b.pop()
	}
	if len(b.free) != 2 || b.bytes != 0 {
		t.Errorf("%d slots are kept, and %d bytes are counted", len(b.free), b.bytes)
	}
}

func TestTheLimitCountsAcrossConnections(t *testing.T) {
	for _, limit := range []int{0, 1, 120} {
		inWorld(t, 200, func(t *testing.T, w *world) {
			w.meter.SetLimit(int64(limit))
			w.answer = func(_ *outlet, n int) error {
				if n == 70 && w.consumers == 1 {
					w.inlet.err = errCut
					w.changed.Broadcast()
				}
				return nil
			}
			stop := w.start()
			pass(time.Minute)
			if err := stop(); err != nil || !slices.Equal(w.firstArrivals(), upTo(limit)) || slices.Index(w.acked, false) != limit {
				t.Errorf("limit %d: %v; stored %v", limit, err, w.stored)
			}
		})
	}
}

func TestHooksSeeEachMessageOnceAndMayDropIt(t *testing.T) {
	inWorld(t, 90, func(t *testing.T, w *world) {
		var prepared, want []int
		for n := range 90 {
			if w.confirmed[n] = n%3 != 0; n%3 == 0 {
				want = append(want, n)
			}
		}
		w.options.Rewrite = func(m *Message) error { m.Dropped = number(m)%3 == 1; return nil }
		w.options.Prepare = func(_ context.Context, batch []*Message) error {
			for _, m := range batch {
				prepared = append(prepared, number(m))
				m.Dropped = m.Dropped || number(m)%3 == 2
			}
			return nil
		}
		w.answer = faults["closes the connection"].answer
		w.start()
		pass(time.Second)
		w.do(func() { w.answer = nil })
		pass(time.Minute)
		s := w.meter.Status()
		if !slices.Equal(prepared, upTo(90)) || !slices.Equal(w.firstArrivals(), want) || s.Forwarded != 30 || s.Dropped != 60 {
			t.Errorf("prepared %v, stored %v, %+v", prepared, w.stored, s)
		}
	})
}

func TestMessagesBeforeAFailedRewriteAreForwarded(t *testing.T) {
	for failure, want := range map[error]error{Final(errFull): errFull, ErrDone: nil} {
		inWorld(t, 30, func(t *testing.T, w *world) {
			w.options.Rewrite = func(m *Message) error { return map[int]error{20: failure}[number(m)] }
			stop := w.start()
			pass(time.Minute)
			if err := stop(); !errors.Is(err, want) || !slices.Equal(w.stored, upTo(20)) || slices.Index(w.acked, false) != 20 {
				t.Errorf("%v; stored %v", err, w.stored)
			}
		})
	}
}

func TestAFinalErrorOfTheDestinationEndsTheLink(t *testing.T) {
	inWorld(t, 1, func(t *testing.T, w *world) {
		w.dial = func() error { return Final(errCut) }
		stop := w.start()
		pass(time.Minute)
		if err := stop(); !errors.Is(err, errCut) || w.wantStatus(Down, "connection cut").Failures != 1 {
			t.Errorf("%v; %+v", err, w.meter.Status())
		}
	})
}

func TestAStoppedLinkWaitsAMomentForConfirms(t *testing.T) {
	for latency, acked := range map[time.Duration]int{grace / 2: 50, time.Hour: 0} {
		inWorld(t, 100, func(t *testing.T, w *world) {
			w.latency = func() time.Duration { return latency }
			stop := w.start()
			pass(time.Millisecond)
			began := time.Now()
			if err := stop(); !errors.Is(err, context.Canceled) || time.Since(began) > grace || slices.Index(w.acked, false) != acked {
				t.Errorf("%v after %v; acknowledged %v", err, time.Since(began), w.acked)
			}
		})
	}
}

func TestMessagesOfAVolatileSourceOutliveIt(t *testing.T) {
	inWorld(t, 40, func(t *testing.T, w *world) {
		w.options.Volatile, w.answer = func() bool { return true }, faults["refuses"].answer
		w.start()
		pass(time.Second)
		w.do(func() { w.inlet.err, w.acked = errCut, slices.Repeat([]bool{true}, 40) })
		pass(time.Minute)
		w.do(func() { w.answer = nil })
		pass(time.Minute)
		w.wantAllMoved(0, 1)
	})
}

// Even seeds have no refusals, and then the order must hold.
func TestNothingIsLostUnderRandomFaults(t *testing.T) {
	for seed := range uint64(testsize.Pick(60, 400, 20_000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, 300, func(t *testing.T, w *world) {
				sourceCuts := w.injectFaults(rand.New(rand.NewPCG(seed, 0)), seed%2 == 1)
				w.start()
				pass(24 * time.Hour)
				w.mu.Lock()
				if seed%2 == 1 {
					slices.Sort(w.stored)
				}
				deliveries := 1 + 2**sourceCuts // a cut may narrow the prefetch, and restoring it takes a connection
				w.mu.Unlock()
				w.wantAllMoved(100_000, deliveries)
			})
		})
	}
}

// injectFaults makes everything fail now and then. It returns a count of the cut connections to the source.
func (w *world) injectFaults(r *rand.Rand, refusals bool) (sourceCuts *int) {
	sourceCuts = new(int)
	w.options.Prefetch, w.options.Bytes = 1+r.IntN(60), 100+r.IntN(5000)
	if r.IntN(2) == 0 {
		w.options.Prepare = func(context.Context, []*Message) error { time.Sleep(time.Millisecond); return nil } // pause: in fake time
	}
	w.size = func(n int) int { return 8 + n*37%300 }
	w.latency = func() time.Duration { return time.Duration(r.IntN(5000)) * time.Microsecond }
	w.dial = func() error { return []error{nil, errCut}[r.IntN(2)] }
	w.answer = func(o *outlet, _ int) error {
		switch dice := r.IntN(200); {
		case dice < 3:
			o.cut()
		case dice < 5:
			w.inlet.err = errCut
			*sourceCuts++
			w.changed.Broadcast()
		case dice < 7:
			o.feedback.Blocked("alarm")
			time.AfterFunc(time.Duration(r.IntN(60))*time.Second, func() { o.feedback.Blocked("") })
		case dice < 20 && refusals:
			return errFull
		}
		return nil
	}
	return sourceCuts
}
