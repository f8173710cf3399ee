package load

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestEachKindOfQueueGetsATrueVerdict(t *testing.T) {
	t.Parallel()
	broker := startServer(t, smallSegment)
	type test struct {
		arguments amqp.Table
		mode      Mode
		want      string // the column "faults"
		fails     bool
	}
	quorum, stream := amqp.Table{"x-queue-type": "quorum"}, amqp.Table{"x-queue-type": "stream"}
	sideBySide(t, map[string]test{
		"classic":            {want: "none"},
		"quorum":             {arguments: quorum, want: "none"},
		"priorities":         {arguments: amqp.Table{"x-max-priority": int64(5)}, want: "none"},
		"stream":             {arguments: stream, want: "none"},
		"unread":             {mode: ModePublish, want: "1000 unknown"},
		"an unread stream":   {arguments: stream, mode: ModePublish, want: "1000 unknown"},
		"a length limit":     {arguments: amqp.Table{"x-max-length": int64(100)}, mode: ModeBacklog, want: "900 unknown"},
		"a TTL":              {arguments: amqp.Table{"x-message-ttl": int64(0)}, mode: ModeBacklog, want: "1000 unknown"},
		"a refusing limit":   {arguments: amqp.Table{"x-max-length": int64(100), "x-overflow": "reject-publish"}, mode: ModePublish, want: "100 unknown"},
		"a limit not in use": {arguments: amqp.Table{"x-max-length": int64(5000)}, want: "none"},
	}, func(t *testing.T, test test) {
		m := ride(t, broker)
		w := &m.Workload
		w.Reconnect, w.Persistent, w.Arguments, w.Mode = false, true, test.arguments, cmp.Or(test.mode, w.Mode)
		if w.keepsConsumed() && w.consumes() {
			w.ConsumerArguments = amqp.Table{"x-stream-offset": "first"}
		}
		r, err := lastResult(t, m)
		if err != nil || r.Trouble() != test.want || r.Failed() != test.fails {
			t.Errorf("got %q, failed %t, error %v; want %q, failed %t", r.Trouble(), r.Failed(), err, test.want, test.fails)
		}
		if account := strings.Join(r.Account(), "\n"); w.Mode == ModePublish && strings.Contains(account, "0 lost") {
			t.Errorf("nothing was checked, but the report says %q", account)
		}
	})
}

// afterPhase is a meter that calls its function when a phase has ended, and before the audit.
type afterPhase struct {
	hook
	after func()
}

func (a afterPhase) End() (usage contender.Usage, err error) {
	a.after()
	return usage, nil
}

func TestAStreamThatLosesDeliveredMessagesFails(t *testing.T) {
	t.Parallel()
	m := smallRun(true)
	m.Workload.OverStreams()
	m.Address, m.StreamHost = startStreamServer(t, smallSegment)
	m.Meter = afterPhase{hook{func() {}}, func() {
		if err := m.manager.declare(t.Context(), m.Address); err != nil { // it replaces the stream by an empty one
			t.Error(err)
		}
	}}
	if r, _ := onlyResult(t, m); r.Faults.Lost != smallCount || !r.Failed() {
		t.Errorf("got %q, want %d lost", r.Trouble(), smallCount)
	}
}

func TestARunEndsSoonAfterItsDurationIfTheRateIsTooHigh(t *testing.T) {
	t.Parallel()
	m := ride(t, startServer(t, smallSegment))
	w := &m.Workload
	w.Reconnect, w.Window, w.Messages, w.Duration, w.Rate = false, 1, 0, 200*time.Millisecond, 1e9
	r, err := lastResult(t, m)
	if err != nil || r.Failed() || r.Pace.Published || r.PublishTime > brokertest.Timeout {
		t.Errorf("%v: published for %v, with the pace %+v and the faults %q", err, r.PublishTime, r.Pace, r.Trouble())
	}
}
