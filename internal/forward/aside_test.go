package forward

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// keepAside gives the link a place for refused messages. Only a copy there allows their acknowledgement.
func (w *world) keepAside(full func() bool) (kept map[int]bool) {
	kept = map[int]bool{}
	w.options.SetAside = func(_ context.Context, m *Message, _ error) (err error) {
		w.do(func() {
			if full != nil && full() {
				err = errFull
			} else {
				kept[number(m)], w.confirmed[number(m)] = true, true
			}
		})
		return err
	}
	return kept
}

// wantSplit checks that exactly the refused messages are set aside, and that the others have arrived in order.
func (w *world) wantSplit(kept map[int]bool, refused func(n int) bool) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := w.firstArrivals(); !slices.Equal(got, slices.DeleteFunc(upTo(len(w.acked)), refused)) {
		w.t.Fatalf("first arrivals: %v", got)
	}
	for n, acked := range w.acked {
		if !acked || kept[n] != refused(n) {
			w.t.Fatalf("message %d: acknowledged %v, set aside %v", n, acked, kept[n])
		}
	}
}

// refuse closes the channel. The lock is held.
func (o *outlet) refuse(code amqp.ReplyCode, text string) error {
	o.err = &client.Closed{What: "channel", Code: code, Text: text}
	o.feedback.Fail(o.err)
	return o.err
}

func TestOnlyUnacceptableMessagesAreSetAsideUnderRandomFaults(t *testing.T) {
	const closes, rejected, unsendable, malformed = 0, 1, 2, 3
	for seed := range uint64(testsize.Pick(30, 400, 20_000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, 200, func(_ *testing.T, w *world) {
				r := rand.New(rand.NewPCG(seed, 0))
				shuffled := r.Perm(len(w.acked))
				kind := func(n int) int { return shuffled[n] % 25 }
				w.injectFaults(r, false)
				kept, faults := w.keepAside(func() bool { return r.IntN(3) == 0 }), w.answer
				w.unsendable = func(n int) bool { return kind(n) == unsendable }
				w.options.Rewrite = func(m *Message) error { return map[int]error{malformed: errInvalid}[kind(number(m))] }
				w.answer = func(o *outlet, n int) error {
					switch kind(n) {
					case closes:
						return o.refuse(amqp.PreconditionFailed, "invalid expiration")
					case rejected:
						return Unacceptable(errInvalid)
					}
					return faults(o, n)
				}
				w.start()
				pass(24 * time.Hour)
				w.wantSplit(kept, func(n int) bool { return kind(n) <= malformed })
			})
		})
	}
}

// spread gives the messages seven exchanges in turn.
func spread(m *Message) error {
	m.SetKeys([]byte{byte(number(m) % 7)}, nil)
	return nil
}

var missingRoutes = map[string]func(*outlet) error{
	"no binding":    func(*outlet) error { return ErrUnroutable },
	"no exchange":   func(o *outlet) error { return o.refuse(amqp.NotFound, "no exchange 'x'") },
	"no permission": func(o *outlet) error { return o.refuse(amqp.AccessRefused, "access to exchange 'x' refused") },
}

func TestMessagesWithoutARouteAreSetAsideIfOthersHaveOne(t *testing.T) {
	for name, refuse := range missingRoutes {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 700, func(_ *testing.T, w *world) {
				kept, refused := w.keepAside(nil), func(n int) bool { return n%7 < 2 }
				w.options.Rewrite = spread
				w.answer = func(o *outlet, n int) error {
					if refused(n) {
						return refuse(o)
					}
					return nil
				}
				w.start()
				pass(30 * time.Second)
				w.wantSplit(kept, refused)
			})
		})
	}
}

func TestNothingIsSetAsideWhileTheDestinationRefusesEverything(t *testing.T) {
	refusals := []func(*outlet) error{
		func(*outlet) error { return errFull },
		func(o *outlet) error {
			return o.refuse(amqp.PreconditionFailed, "max-object-memory of vhost '/' (1 bytes) is reached")
		},
	}
	for _, refuse := range missingRoutes {
		refusals = append(refusals, refuse)
	}
	for _, refuse := range refusals {
		inWorld(t, 100, func(t *testing.T, w *world) {
			kept, sends := w.keepAside(nil), 0
			w.options.Rewrite = spread
			w.answer = func(o *outlet, _ int) error {
				sends++
				return refuse(o)
			}
			w.start()
			pass(10 * time.Minute)
			w.do(func() {
				if w.answer = nil; sends > 5*600 {
					t.Errorf("%d sends in ten minutes", sends)
				}
			})
			pass(time.Minute)
			w.wantSplit(kept, func(int) bool { return false })
		})
	}
}

func TestAMessageThatCannotBeSetAsideStaysAndIsNamed(t *testing.T) {
	inWorld(t, 10, func(t *testing.T, w *world) {
		w.keepAside(func() bool { return true })
		w.unsendable = func(n int) bool { return n == 3 }
		w.options.Describe = func(m *Message) string { return fmt.Sprint("message ", number(m)) }
		w.start()
		pass(time.Minute)
		if s := w.meter.Status(); s.State != Stalled || s.Forwarded != 3 || !strings.Contains(s.Cause, "message 3: message is invalid; it cannot be set aside") {
			t.Errorf("status: %+v", s)
		}
	})
}

func TestOrderHoldsWheneverAllBindingsAppear(t *testing.T) {
	for after := 2 * time.Second; after < 20*time.Second; after += 730 * time.Millisecond {
		inWorld(t, 20, func(_ *testing.T, w *world) {
			kept := w.keepAside(nil)
			w.options.Rewrite = spread
			w.answer = func(*outlet, int) error { return ErrUnroutable }
			w.start()
			pass(after)
			w.do(func() { w.answer = nil })
			pass(time.Minute)
			w.wantSplit(kept, func(int) bool { return false })
		})
	}
}
