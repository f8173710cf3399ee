package admin_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server/internal/bridge"
)

func TestBridgesAreCounted(t *testing.T) {
	f := newMetricsFixture(t)
	f.metrics.Monitor.WatchBridges(func() []bridge.Status {
		return []bridge.Status{
			{Key: bridge.Key{Kind: bridge.Shovel, VHost: "/", Name: "a"}, State: bridge.Running, Forwarded: 7, Backlog: 3},
			{Key: bridge.Key{Kind: bridge.Shovel, VHost: "/", Name: "b"}, State: bridge.Stalled, Backlog: bridge.Unknown},
			{Key: bridge.Key{Kind: bridge.FederatedExchange, VHost: "/", Name: "u", Local: "x", Remote: "y"}, State: bridge.Down, Failures: 2, Backlog: bridge.Unknown},
		}
	})
	shovel := func(name string) []string {
		return []string{"vhost=/", "kind=shovel", "name=" + name, "local=", "remote="}
	}
	for _, path := range []string{"/metrics", "/metrics/per-object"} {
		all := f.read(path)
		for _, c := range []struct {
			name   string
			labels []string
			want   float64
		}{
			{"rabbitmq_shovel_dynamic", []string{"status=running"}, 2},
			{"rabbitmq_federation_links", []string{"status=error"}, 1},
			{"millrace_bridge_up", shovel("a"), 1},
			{"millrace_bridge_up", shovel("b"), 0},
			{"millrace_bridge_messages_forwarded_total", shovel("a"), 7},
			{"millrace_bridge_messages_backlog", shovel("a"), 3},
			{"millrace_bridge_failures_total", []string{"vhost=/", "kind=exchange", "name=u", "local=x", "remote=y"}, 2},
		} {
			if got := f.value(all, c.name, c.labels...); got != c.want {
				t.Errorf("%s: %s%v is %v, want %v", path, c.name, c.labels, got, c.want)
			}
		}
		if n := len(all["millrace_bridge_messages_backlog"].GetMetric()); n != 1 {
			t.Errorf("%s: %d backlogs, though only one is known", path, n)
		}
	}
}
