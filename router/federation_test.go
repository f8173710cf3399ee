package router_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/router"
)

// federated returns a router in which exchange "up" leads to queue "link" through a FederationUpstream exchange with the arguments.
func federated(t *testing.T, arguments map[string]any) *router.Router[string] {
	t.Helper()
	r := router.New[string]()
	_, err1 := r.Declare(router.Exchange{Name: "up", Type: router.Fanout})
	_, err2 := r.Declare(router.Exchange{Name: "link A", Type: router.FederationUpstream, Arguments: arguments})
	err3 := r.AddQueue("link", "link")
	_, err4 := r.Bind(router.Binding{Source: "up", Destination: "link A", DestinationKind: router.ToExchange})
	_, err5 := r.Bind(router.Binding{Source: "link A", Destination: "link"})
	for _, err := range []error{err1, err2, err3, err4, err5} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return r
}

func TestFederationUpstreamStopsMessagesByTheirTrail(t *testing.T) {
	full := map[string]any{"x-max-hops": int32(2), "x-downstream-name": "down", "x-downstream-vhost": "/"}
	for _, c := range []struct {
		arguments map[string]any
		trail     []string
		passes    bool
	}{
		{full, nil, true},
		{full, []string{"other /"}, true},
		{full, []string{"down other"}, true},
		{full, []string{"down /"}, false},
		{full, []string{"other /", "third /"}, false},
		{map[string]any{"x-max-hops": int64(0)}, nil, true},
		{map[string]any{"x-max-hops": "1"}, []string{" ", "other /"}, true},
	} {
		r := federated(t, c.arguments)
		cache := router.NewCache(r)
		if _, err := cache.Route(&router.Message{Exchange: []byte("up")}); err != nil {
			t.Fatal(err)
		}
		m := &router.Message{Exchange: []byte("up"), Trail: func(cluster, vhost string) (int, bool) {
			return len(c.trail), slices.Contains(c.trail, cluster+" "+vhost)
		}}
		if _, cached := cache.Lookup(m); cached {
			t.Fatal("the cache answers without reading the trail")
		}
		decision, _ := cache.Route(m)
		explained, _ := r.Explain(m)
		if routed := len(decision.Set.Queues()) == 1; routed != c.passes || !slices.Equal(explained.Queues, decision.Set.Queues()) {
			t.Errorf("%v, trail %q: routed to %v, explained as %v", c.arguments, c.trail, decision.Set.Queues(), explained.Queues)
		}
	}
}

func TestFederationUpstreamDoesNotAllocate(t *testing.T) {
	cache := router.NewCache(federated(t, map[string]any{"x-max-hops": 2}))
	m := &router.Message{Exchange: []byte("up"), Trail: func(string, string) (int, bool) { return 1, false }}
	if n := testing.AllocsPerRun(100, func() { _, _ = cache.Route(m) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

type watchLog []string

func (l *watchLog) Changed(b router.Binding, added bool) {
	*l = append(*l, fmt.Sprint(b.Destination, " ", added))
}
func (l *watchLog) Deleted() { *l = append(*l, "deleted") }

func TestWatcherSeesEachChangeOnce(t *testing.T) {
	r := federated(t, nil)
	var seen, stopped watchLog
	present, _, err := r.Watch("up", &seen)
	if err != nil || len(present) != 1 || present[0].Destination != "link A" {
		t.Fatalf("present: %v, %v", present, err)
	}
	_, stop, _ := r.Watch("up", &stopped)
	stop()
	toQueue := router.Binding{Source: "up", Destination: "link"}
	_, _ = r.Bind(toQueue)
	_, _ = r.Bind(toQueue)
	_, _ = r.Unbind(toQueue)
	_, _ = r.Bind(toQueue)
	r.UnlinkQueue("link", 0)
	r.Sweep(100)
	_ = r.UnlinkExchange("up", 100)
	want := watchLog{"link true", "link false", "link true", "link false", "deleted"}
	if !slices.Equal(seen, want) || len(stopped) > 0 {
		t.Errorf("seen %q, want %q; after stop %q", seen, want, stopped)
	}
	if _, _, err := r.Watch("up", &seen); err == nil {
		t.Error("a missing exchange can be watched")
	}
}
