package mqttlink

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// retryAfter is the pause before a refused message or subscription is sent again.
const retryAfter = 2 * time.Second

// Direction describes one of the two ways of a link.
type Direction struct {
	Rules []spec.TopicRule
	// Stored are the filters that the session at the source may have. Those that no rule needs are unsubscribed, and then Unsubscribed
	// is called.
	Stored       []string
	Unsubscribed func()
	// SetAside returns when a message is safe elsewhere. The message has its topic at the source, and mapped is that at the destination,
	// or empty if there is none.
	SetAside func(m mqtt.Publish, mapped string, cause error) error
	// Suspects must last from one call of Run to the next.
	Suspects *Suspects
}

// link is the state of one call of Run.
type link struct {
	meter   *forward.Meter
	out, in *lane

	mu       sync.Mutex // guards the lanes too; never held during I/O
	obstacle error      // as last reported
}

// Run forwards messages in both directions until ctx ends or a connection fails.
func Run(ctx context.Context, local, remote *End, out, in Direction, meter *forward.Meter) error {
	l := &link{meter: meter}
	l.out, l.in = newLane(l, local, remote, out), newLane(l, remote, local, in)
	running, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var workers sync.WaitGroup
	start := func(work func() error) { workers.Go(func() { fail(forward.Contain(work)) }) }
	meter.Report(forward.Running, nil)
	start(func() error { return l.out.read(l.in) })
	start(func() error { return l.in.read(l.out) })
	start(func() error { return l.out.keepSending(running) })
	start(func() error { return l.in.keepSending(running) })
	start(func() error { return l.out.subscriptions.maintain(running) })
	start(func() error {
		if (&spec.MQTT{In: in.Rules, Out: out.Rules}).MayEcho() {
			l.awaitLull(running, map[bool]time.Duration{false: time.Second, true: 10 * time.Second}[remote.Resumed])
		}
		return l.in.subscriptions.maintain(running)
	})
	<-running.Done()
	_, _ = local.conn.Close(), remote.conn.Close()
	workers.Wait()
	return l.in.blame(l.out.blame(context.Cause(running), l.in), l.out)
}

// awaitLull lets our retained messages arrive before the link asks for the other broker's. Two values of one topic would otherwise
// change places.
func (l *link) awaitLull(ctx context.Context, limit time.Duration) {
	const interval = 50 * time.Millisecond
	for before, busy := int64(-1), true; busy && limit > 0 && ctx.Err() == nil; limit -= interval {
		time.Sleep(interval)
		now := l.meter.Status().Forwarded
		l.mu.Lock()
		busy = now != before || l.obstacle == nil && len(l.out.open)+len(l.out.subscriptions.open) > 0
		l.mu.Unlock()
		before = now
	}
}

// reportLocked shows the link as stalled for as long as a message or a subscription is refused.
func (l *link) reportLocked() {
	obstacle := cmp.Or(l.out.obstacleLocked(), l.in.obstacleLocked())
	switch {
	case obstacle == l.obstacle:
	case obstacle == nil:
		l.meter.Report(forward.Running, nil)
	default:
		l.meter.Report(forward.Stalled, obstacle)
	}
	l.obstacle = obstacle
}
