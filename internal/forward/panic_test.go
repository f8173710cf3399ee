package forward

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestAPanicInAnyGoroutineEndsTheRunAndLosesNothing(t *testing.T) {
	for name, plant := range map[string]func(w *world, bug func()){
		"receive": func(w *world, bug func()) { w.options.Rewrite = func(*Message) error { bug(); return nil } },
		"prepare": func(w *world, bug func()) {
			w.options.Prepare = func(context.Context, []*Message) error { bug(); return nil }
		},
		"send": func(w *world, bug func()) { w.answer = func(*outlet, int) error { bug(); return nil } },
		"open": func(w *world, bug func()) { w.dial = func() error { bug(); return nil } },
		"the destination's reader": func(w *world, bug func()) {
			w.answer = func(o *outlet, _ int) error {
				if o.err = Contain(func() error { bug(); return nil }); o.err != nil {
					o.feedback.Fail(o.err)
				}
				return nil
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 10, func(t *testing.T, w *world) {
				fixed := false
				plant(w, func() {
					if !fixed {
						panic("a bug")
					}
				})
				err := Run(t.Context(), w.openSource, w.openDestination, w.options)
				if p, ok := errors.AsType[*PanicError](err); !ok || p.Value != "a bug" || len(p.Stack) == 0 {
					t.Fatalf("Run returns %#v", err)
				}
				fixed = true
				w.start()
				pass(time.Second)
				w.wantAllMoved(0, 2)
			})
		})
	}
}
