package router_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/router/selector"
)

func selecting(text string) args { return args{"x-selector": text} }

// content is a message with the header color and a body.
type content struct {
	color, body []byte
	bodyReads   int
}

func (c *content) Header(name string) (selector.Value, int) {
	if name != "color" {
		return selector.Value{}, 0
	}
	return selector.String(c.color), 0
}

func (c *content) ApplicationProperty(name string) (selector.Value, int) { return c.Header(name) }

func (c *content) Property(selector.Property) (selector.Value, int) { return selector.Value{}, 0 }

func (c *content) Body() []byte {
	c.bodyReads++
	return c.body
}

func withContent(m *router.Message, color, body string) *router.Message {
	c := &content{color: []byte(color), body: []byte(body)}
	m.Content = func() selector.Message { return c }
	return m
}

func TestSelectorExchange(t *testing.T) {
	w := newWorld(t)
	w.declare(router.Exchange{Name: "x", Type: router.Selector, Alternate: "rest"})
	w.exchange(router.Selector, "rest")
	w.exchange(router.JMSTopic, "jms")
	w.queue("red", "big", "blue", "other")
	w.bindWith(selecting("color = 'red'"), "x ignored -> red")
	w.bindWith(selecting("body.n > 5"), "x -> big")
	w.bindWith(selecting("body.n = 1"), "x => jms")
	w.bindWith(args{"rjms_erlang_selector": `{'=',{'ident',<<"color">>},<<"blue">>}.`}, "jms ignored -> blue")
	w.bind("rest -> other")

	w.wantRoute(withContent(message("x"), "red", `{"n":6}`), "big", "red")
	w.wantRoute(withContent(message("x"), "blue", `{"n":1}`), "blue")
	w.wantRoute(withContent(message("x"), "green", `{"n":1}`))
	w.wantRoute(withContent(message("x"), "blue", `no JSON`), "other")
	w.wantRoute(message("x"), "other")

	w.RemoveQueue("red")
	w.wantRoute(withContent(message("x"), "red", `{"n":6}`), "big")
	w.wantRoute(withContent(message("x"), "red", `{}`), "other")
}

func TestInvalidSelectorBindingsAreRefused(t *testing.T) {
	w := newWorld(t)
	w.exchange(router.Selector, "x")
	w.exchange(router.JMSTopic, "jms")
	w.queue("q")
	for _, c := range []struct {
		source    string
		arguments args
		want      string
	}{
		{"x", selecting("a != 1"), "invalid arg 'x-selector' for binding from exchange 'x': at position 3: write <> instead of !="},
		{"x", args{"x-selector": true}, "expected a string, got bool"},
		{"x", args{"selector": "a = 1"}, `rename the argument "selector"`},
		{"jms", args{"rjms_erlang_selector": "a = 1"}, "at position 1: expected a tuple"},
		{"jms", selecting("a = 1"), "use an exchange of type x-selector"},
	} {
		_, err := w.Bind(w.parse(c.source+" -> q", c.arguments))
		if refused, ok := errors.AsType[router.Refused](err); !ok || !strings.Contains(refused.Text, c.want) {
			t.Errorf("%v: got %v, want %s", c.arguments, err, c.want)
		}
	}
}

func TestRoutesByContentAreNotCached(t *testing.T) {
	w := newWorld(t)
	w.exchange(router.Fanout, "front")
	w.exchange(router.Selector, "x")
	w.queue("q")
	w.bind("front => x")
	w.bindWith(selecting("color = 'red'"), "x -> q")
	cache, m := router.NewCache(w.Router), withContent(message("front"), "red", "")
	allocations := testing.AllocsPerRun(10, func() {
		if d, err := cache.Route(m); err != nil || len(d.Set.Queues()) != 1 {
			t.Fatal(d, err)
		}
	})
	if _, cached := cache.Lookup(m); cached || allocations != 0 {
		t.Errorf("cached %v, %v allocations", cached, allocations)
	}
}

func TestManySelectorsReadTheBodyOnceAndPause(t *testing.T) {
	w := newWorld(t)
	w.exchange(router.Selector, "x")
	w.queue("q")
	for i := range 100 {
		w.bindWith(selecting(fmt.Sprint("body.n = ", i)), "x -> q")
	}
	m := withContent(message("x"), "", `{"padding":"`+strings.Repeat("x", 1<<20)+`","n":42}`)
	explanation, err := w.Explain(m)
	if matched := explanation.Steps[0].Matched; err != nil || len(matched) != 1 || matched[0].Arguments["x-selector"] != "body.n = 42" {
		t.Errorf("explanation: %v, %v", matched, err)
	}
	if n := m.Content().(*content).bodyReads; n != 1 {
		t.Errorf("the body was read %d times", n)
	}
	m.Pause = func() bool {
		w.RemoveQueue("q")
		return false
	}
	if _, _, err := w.Route(nil, m, &w.scratch); !errors.Is(err, router.ErrChanged) {
		t.Errorf("after a change during the pause: %v", err)
	}
}

func BenchmarkSelectorExchange(b *testing.B) {
	for name, format := range map[string]string{"header": "color = 'c%d'", "body": "body.customer.id = %d"} {
		b.Run(name, func(b *testing.B) {
			l := newLoad(router.Selector)
			for i := range 100 {
				l.bind(i, "", selecting(fmt.Sprintf(format, i)))
			}
			m := withContent(message("x"), "c7", `{"order":12345,"items":[{"sku":"a-1","n":2}],"customer":{"country":"DE","id":7}}`)
			cache := router.NewCache(l.router)
			b.ReportAllocs()
			for b.Loop() {
				if d, err := cache.Route(m); err != nil || len(d.Set.Queues()) != 1 {
					b.Fatal(d, err)
				}
			}
		})
	}
}
