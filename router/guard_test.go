package router_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/router/selector"
)

func wanting(color string) args { return args{selector.ArgumentJMS: "color = '" + color + "'"} }

func colored(color string, keys ...string) *router.Message {
	return withContent(message("x", keys...), color, "")
}

func TestGuardedBindings(t *testing.T) {
	for _, kind := range []string{router.Direct, router.Topic, router.Fanout, router.Headers, router.Selector, router.DelayedMessage} {
		t.Run(kind, func(t *testing.T) {
			w := newWorld(t)
			x := declaration("x", kind)
			x.Alternate = "rest"
			w.declare(x)
			w.exchange(router.Fanout, "rest", "next")
			w.queue("red", "blue", "green", "all", "other")
			w.bind("rest -> other", "next -> green")
			empty := w.Footprint()
			blue := wanting("blue")
			blue["x-match"] = "all-with-x"
			w.bindWith(wanting("red"), "x k -> red")
			w.bindWith(wanting("pink"), "x k -> red")
			w.bindWith(blue, "x k -> blue")
			w.bindWith(wanting("green"), "x k => next")

			w.wantRoute(colored("red", "k", "k"), "red")
			w.wantRoute(colored("blue", "k"), "blue")
			w.wantRoute(colored("green", "k"), "green")
			w.wantRoute(colored("black", "k"), "other")
			e, err := w.Explain(colored("pink", "k"))
			if m := e.Steps[0].Matched; err != nil || len(m) != 1 || m[0].Arguments[selector.ArgumentJMS] != "color = 'pink'" {
				t.Errorf("explanation: %v, %v", m, err)
			}

			w.bind("x k -> all")
			w.wantRoute(colored("red", "k"), "all", "red")
			w.wantRoute(colored("black", "k"), "all")
			w.UnlinkQueue("all", 0)
			w.UnlinkQueue("red", 0)
			w.wantRoute(colored("red", "k"), "other")
			w.wantRoute(colored("blue", "k"), "blue")

			w.Sweep(100)
			w.bindWith(wanting("black"), "x k -> blue") // reuses a guard's number
			w.wantRoute(colored("black", "k"), "blue")
			w.wantRoute(colored("red", "k"), "other")
			w.RemoveQueue("blue")
			if _, err := w.Unbind(w.parse("x k => next", wanting("green"))); err != nil || w.Footprint() != empty {
				t.Errorf("footprint %v, want %v (%v)", w.Footprint(), empty, err)
			}
		})
	}
}

func TestOnlyKeysThatReachAGuardAreNotCached(t *testing.T) {
	w := newWorld(t)
	w.exchange(router.Topic, "x")
	w.queue("red", "all")
	w.bindWith(wanting("red"), "x paint.# -> red")
	w.bindWith(selecting("color = 'blue'"), "x # -> all") // ignored, as in released versions
	cache := router.NewCache(w.Router)
	for key, want := range map[string]int{"paint.door": 2, "wash.door": 1} {
		m := colored("red", key)
		allocations := testing.AllocsPerRun(10, func() {
			if d, err := cache.Route(m); err != nil || len(d.Set.Queues()) != want {
				t.Fatal(key, d, err)
			}
		})
		if _, cached := cache.Lookup(m); cached != (want == 1) || allocations != 0 {
			t.Errorf("%s: cached %v, %v allocations", key, cached, allocations)
		}
	}
}

func TestManyGuardsPause(t *testing.T) {
	w := newWorld(t)
	w.exchange(router.Topic, "x")
	w.queue("q")
	for i := range 3000 {
		w.bindWith(wanting(fmt.Sprint(i)), "x # -> q")
	}
	m := colored("7", "k")
	m.Pause = func() bool {
		w.RemoveQueue("q")
		return false
	}
	if _, _, err := w.Route(nil, m, &w.scratch); !errors.Is(err, router.ErrChanged) {
		t.Errorf("after a change during the pause: %v", err)
	}
	w.wantRoute(m)
}

func TestInvalidGuardsAreRefused(t *testing.T) {
	w := newWorld(t)
	w.exchange(router.Topic, "x")
	w.exchange(router.Random, "random")
	w.exchange(router.RecentHistory, "history")
	w.queue("q")
	for source, want := range map[string]string{
		"x":       "invalid arg 'x-amqp1-selector' for binding from exchange 'x': at position",
		"random":  "of type x-random cannot have filters",
		"history": "of type x-recent-history cannot have filters",
	} {
		arguments := wanting("red")
		if source == "x" {
			arguments = wanting("'")
		}
		if _, err := w.CheckBind(w.parse(source+" -> q", arguments)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", source, err)
		}
	}
}
