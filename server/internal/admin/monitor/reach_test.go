package monitor_test

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// shortHistories returns the findings about the history, as an administrator or as a tenant sees them.
func shortHistories(f *coretest.Fixture, vhost string, machine bool) (text string) {
	for _, found := range monitor.New(f.Broker).Attention(f.Context(), func(name string) bool { return name == vhost }, machine, nil) {
		if found.Kind == monitor.HistoryShort {
			text += found.Queue + ": " + found.Text + "\n"
		}
	}
	return text
}

func TestRetainTimeThatDoesNotFitNeedsAttention(t *testing.T) {
	cfg, disk := coretest.WithDisk(coretest.ShortHistory)
	f := coretest.OpenWith(t, cfg)
	f.OutliveHistory()
	f.Config.RetainTime = time.Hour
	f.Restart()
	coretest.Want(t, "after the setting was raised", shortHistories(f, "/", true), "")
	disk.Resize(1 << 20)
	f.OutliveHistory()
	f.Restart()
	if got := shortHistories(f, "/", true); !strings.Contains(got, "but --retain-time is 1h") {
		t.Errorf("on a small disk: %q", got)
	}
}

func TestHistoryTimeAndUndoThatDoNotFitNeedAttention(t *testing.T) {
	cfg, disk := coretest.WithDisk(coretest.ShortHistory)
	cfg.UndoTime, cfg.KeepsAudit = 24*time.Hour, true
	f := coretest.OpenWith(t, cfg)
	c, m := f.Client(), monitor.New(f.Broker)
	f.Policy("^orders$", amqp.Table{"history-time": "7d"})
	for _, name := range []string{"orders", "purged"} {
		c.Durable(name)
		for range 60 {
			body := make([]byte, 10_000) // compaction must not shrink it
			rand.Read(body)
			c.Send(name, string(body))
		}
	}
	c.Empty("orders")
	c.MustPurge("purged")
	f.OutliveHistory()
	orders, _ := m.Queue("/", "orders")
	other, _ := m.Queue("/", "purged")
	r := m.Reach(func(string) bool { return true })
	coretest.Want(t, "the history of an ordinary queue", m.HistorySince(&other), r.Messages.Since)
	if longer := []time.Time{m.HistorySince(&orders), r.Undo.Since, r.Audit.Since}; !slices.MaxFunc(longer, time.Time.Compare).Before(r.Messages.Since) {
		t.Errorf("%v are not all before %v", longer, r.Messages.Since)
	}
	coretest.Want(t, "on a large disk", shortHistories(f, "/", true), "")

	disk.Resize(3 << 18)
	f.Eventually("enough room", func() bool { f.Pass(); return f.Broker.HistoryReach().Lacks == 0 })
	f.Restart()
	if got := shortHistories(f, "/", true); !strings.Contains(got, "--undo-time") {
		t.Errorf("an administrator sees %q", got)
	}
	if got := shortHistories(f, "/", false); !strings.HasPrefix(got, "orders: its history reaches back only") || strings.Count(got, "\n") != 1 {
		t.Errorf("the tenant sees %q", got)
	}
	coretest.Want(t, "another tenant", shortHistories(f, "other", false), "")
	f.DropPolicy("^orders$", false)
	coretest.Want(t, "without the policy", shortHistories(f, "/", false), "")
}

func TestTooManyLossesAreNotBlamedOnTheDisk(t *testing.T) {
	cfg := coretest.ShortHistory
	cfg.UndoTime = 24 * time.Hour
	f := coretest.OpenWith(t, cfg)
	f.OutliveHistory()
	store := f.Broker.Internals().Store
	set := store.History().Pins
	set.Losses = nil
	for i := range segment.LSN(pins.MaxLosses + 1) {
		set.Add(pins.Loss{Kind: pins.Undone, Record: 1<<40 + i, Span: segment.Range{From: 1, To: 1}}, f.Broker.Now())
	}
	f.Succeeds(store.CommitFloor(store.Term(), state.Floor{Pins: &pins.Change{Set: set}}))
	if got := shortHistories(f, "/", true); !strings.Contains(got, "than the broker keeps") || strings.Contains(got, "disk") {
		t.Errorf("an administrator sees %q", got)
	}
}
