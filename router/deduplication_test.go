package router_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/router"
)

func TestFiltersPartitionTheResult(t *testing.T) {
	r := router.New[string]()
	must := func(_ bool, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"entry", "outer", "inner", "other"} {
		must(r.Declare(router.Exchange{Name: name, Type: router.MessageDeduplication, Arguments: map[string]any{"x-cache-size": "5"}}))
		must(true, r.AddQueue(name, name))
		must(r.Bind(router.Binding{Source: name, Destination: name, DestinationKind: router.ToQueue}))
	}
	for _, b := range [][2]string{{"entry", "outer"}, {"entry", "other"}, {"outer", "inner"}, {"inner", "entry"}} {
		must(r.Bind(router.Binding{Source: b[0], Destination: b[1], DestinationKind: router.ToExchange}))
	}
	must(r.Bind(router.Binding{Source: "outer", Destination: "entry", DestinationKind: router.ToQueue}))
	for _, name := range []string{"outer", "inner", "other"} {
		must(true, r.SetDeduplication(name, router.Deduplication{Header: "key"}))
	}
	for from, want := range map[string]string{
		"entry": "[before entry outer other inner]; outer at 1 in -1; other at 2 in -1; inner at 3 in 0",
		"other": "[before other]; other at 0 in -1, the entry",
	} {
		queues, outcome, err := r.Route([]string{"before"}, &router.Message{Exchange: []byte(from)}, &router.Scratch[string]{})
		must(true, err)
		got := fmt.Sprint(queues)
		for _, f := range outcome.Kept.Filters {
			if got += fmt.Sprintf("; %s at %d in %d", f.Exchange, f.Queues, f.Parent); f.Entry {
				got += ", the entry"
			}
		}
		if got != want {
			t.Errorf("from %s: got %s, want %s", from, got, want)
		}
	}
}
