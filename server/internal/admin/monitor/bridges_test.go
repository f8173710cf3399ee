package monitor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/bridge"
)

func TestBridgesThatNeedAttention(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	shovel := bridge.Key{Kind: bridge.Shovel, VHost: "v", Name: "out"}
	exchange := bridge.Key{Kind: bridge.FederatedExchange, VHost: "v", Name: "paris", Local: "events"}
	queue := bridge.Key{Kind: bridge.FederatedQueue, VHost: "v", Name: "paris", Local: "jobs"}
	for _, c := range []struct {
		key     bridge.Key
		state   bridge.State
		backlog int64
		growth  float64
		want    string
	}{
		{shovel, bridge.Down, 7, 0, `bridge-down: shovel "out" has been down for 1m30s, with 7 messages waiting: why`},
		{queue, bridge.Down, bridge.Unknown, 0, `bridge-down: the link of queue "jobs" to upstream "paris" has been down for 1m30s: why`},
		{shovel, bridge.Stalled, 0, 0, `bridge-stalled: shovel "out" has been stalled for 1m30s: why`},
		{exchange, bridge.Running, 500, 20, `bridge-behind: the link of exchange "events" to upstream "paris" is falling behind: 500 waiting; 30/s in, 10/s forwarded`},
		{exchange, bridge.Running, 0, 0, `bridge-fault: the link of exchange "events" to upstream "paris" has a fault: why`},
		{shovel, bridge.Running, 1_000_000, -10, ""}, // it is catching up
		{shovel, bridge.Running, 99, 20, ""},
		{shovel, bridge.Running, 500, 1, ""},
		{shovel, bridge.Starting, 500, 20, ""},
		{queue, bridge.Running, 500, 20, ""},
	} {
		status := bridge.Status{Key: c.key, State: c.state, Since: now.Add(-90 * time.Second), Backlog: c.backlog}
		if strings.HasSuffix(c.want, ": why") {
			status.Cause = "why"
		}
		got := ""
		for _, f := range BridgeFindings([]Bridge{{Status: status, Measured: true, Rate: 10, Growth: c.growth}}, now) {
			got += f.Kind + ": " + f.Text
			if f.VHost != "v" || f.Bridge != c.key.Name || f.Advice == "" {
				t.Errorf("incomplete finding: %+v", f)
			}
		}
		if got != c.want {
			t.Errorf("%+v:\n got %s", c, got)
		}
	}
}

func TestBridgeRatesComeFromRecentSamples(t *testing.T) {
	var samples bridgeSamples
	for _, step := range []struct {
		at, forwarded, backlog int64
		want                   string // measured, rate, growth
	}{
		{1000, 0, 0, "false 0 0"},
		{1100, 50, 50, "false 0 0"},
		{3000, 100, 400, "true 50 200"},
		{4000, 10, 400, "false 0 0"}, // deleted and made again
		{6000, 30, bridge.Unknown, "true 10 0"},
		{600_000, 9000, 5, "false 0 0"},
		{601_000, 9000, 0, "true 0 -5"},
	} {
		b := samples.look(step.at, func() []bridge.Status { return []bridge.Status{{Forwarded: step.forwarded, Backlog: step.backlog}} })[0]
		if got := fmt.Sprint(b.Measured, b.Rate, b.Growth); got != step.want {
			t.Errorf("%+v: got %s", step, got)
		}
	}
	samples.look(602_000, func() []bridge.Status { return nil })
	if len(samples.of) != 0 {
		t.Error("the samples of a deleted link are kept")
	}
}
