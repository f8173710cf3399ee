package shoveltest_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// bench is a supervisor whose links do what the values of their parameters say.
type bench struct {
	*bridge.Supervisor
	t      *testing.T
	broker *broker.Broker
	log    brokertest.LockedBuffer
	events chan string
}

func newBench(t *testing.T) *bench {
	t.Parallel()
	b := &bench{t: t, events: make(chan string, 100)}
	var err error
	if b.broker, err = broker.Open(broker.Config{Data: t.TempDir(), SegmentSize: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	b.Supervisor = bridge.New(bridge.Config{Broker: b.broker, Planners: []bridge.Planner{b.plan}, Logger: slog.New(slog.NewTextHandler(&b.log, nil))})
	b.Start()
	t.Cleanup(func() {
		b.Abort()
		if err := b.broker.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

func (b *bench) plan(of *broker.Broker, vh *broker.VHost) (plans []bridge.Plan, follows bool) {
	for p := range of.Access().ParametersIn(vh.Name, "test") {
		link := &scriptedLink{events: b.events, script: strings.Trim(p.Value, `"`)}
		plan := bridge.Plan{Key: keyOf(p.Name), Version: p.Value, ReconnectDelay: time.Millisecond, Link: link}
		if link.script == "fail for good" {
			plan.ReconnectDelay = 0
		}
		plans = append(plans, plan)
	}
	return plans, false
}

func keyOf(name string) bridge.Key { return bridge.Key{Kind: bridge.Shovel, VHost: "/", Name: name} }

func (b *bench) change(c access.Change) {
	b.t.Helper()
	if err := b.broker.ChangeAccess(c); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) set(name, script string) {
	b.t.Helper()
	b.change(access.SetVHostParameter{Parameter: access.VHostParameter{VHost: "/", Component: "test", Name: name, Value: `"` + script + `"`}})
}

func (b *bench) want(events ...string) {
	b.t.Helper()
	for _, want := range events {
		if got := brokertest.Await(b.t, want, b.events).Value; got != want {
			b.t.Fatalf("got %q, want %q", got, want)
		}
	}
}

type scriptedLink struct {
	events   chan<- string
	script   string
	attempts atomic.Int64
}

func (l *scriptedLink) Run(ctx context.Context, _ *bridge.Attempt) error {
	switch n := l.attempts.Add(1); l.script {
	case "panic":
		panic("a bug")
	case "fail":
		return fmt.Errorf("no answer to attempt %d", n)
	case "fail for good":
		l.events <- "failed"
		return errors.New("no answer")
	}
	l.events <- "run " + l.script
	<-ctx.Done()
	l.events <- "stop " + l.script
	return ctx.Err()
}

func (l *scriptedLink) Retire(context.Context, *bridge.Attempt) error {
	l.events <- "retire " + l.script
	return nil
}

func TestLinksFollowTheirPlans(t *testing.T) {
	b := newBench(t)
	b.set("one", "a")
	b.want("run a")
	b.set("one", "a")
	b.set("two", "x")
	b.want("run x")
	b.set("one", "b")
	b.want("stop a", "run b")
	if !b.Restart(keyOf("one")) || b.Restart(keyOf("three")) {
		t.Error("Restart does not tell which links exist")
	}
	b.want("stop b", "run b")
	b.change(access.ClearVHostParameter{VHost: "/", Component: "test", Name: "one"})
	if links := b.Links(); len(links) != 1 || links[0].Name != "two" {
		t.Errorf("links after the removal: %+v", links)
	}
	b.want("stop b", "retire b")
	b.Stop(t.Context())
	b.want("stop x")
	if len(b.events) > 0 {
		t.Errorf("after the stop: %s", <-b.events)
	}
}

func TestFailuresAndPanicsAreRetriedAndLoggedOnce(t *testing.T) {
	b := newBench(t)
	b.set("one", "fail")
	b.set("two", "panic")
	brokertest.Eventually(t, "several failures", func() bool { links := b.Links(); return min(links[0].Failures, links[1].Failures) >= 3 })
	for i, cause := range []string{"no answer", "internal error"} {
		if s := b.Links()[i]; s.State != bridge.Down || !strings.Contains(s.Cause, cause) || s.Since.IsZero() {
			t.Errorf("status: %+v", s)
		}
	}
	for _, text := range []string{"no answer", "internal error", "panic in a bridge"} {
		if n := strings.Count(b.log.String(), text); n != 1 {
			t.Errorf("%q is logged %d times", text, n)
		}
	}
}

func TestALinkWithoutADelayWaitsForARestart(t *testing.T) {
	b := newBench(t)
	b.set("one", "fail for good")
	b.want("failed")
	brokertest.Eventually(t, "the failure", func() bool { return b.Links()[0].State == bridge.Down })
	b.Restart(keyOf("one"))
	b.want("failed")
	b.Stop(t.Context())
	if len(b.events) > 0 {
		t.Error("the link has tried again by itself")
	}
}
