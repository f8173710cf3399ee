package broker_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
)

func (f *fixture) ignoreHeaders(headers access.IgnoredHeaders) error {
	return f.broker.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: "/", Ignores: headers}})
}

func TestTracingHeaderIsLoggedAndItsMessagesAreReleased(t *testing.T) {
	var log brokertest.LockedBuffer
	withCheckBacks(t, broker.Config{CheckAfter: time.Hour, Logger: slog.New(slog.NewTextHandler(&log, nil))}, func(t *testing.T, f *fixture, c *client) {
		c.order("first", "")
		c.order("checked", "checks")
		c.order("second", "")
		elapse(9 * time.Second)
		want(t, "warnings", strings.Count(log.String(), "ignore-header --release / x-transaction-id"), 1)
		f.succeeds(f.ignoreHeaders(access.IgnoredHeaders{TransactionID: true}))
		n, err := c.VHost().ReleaseUnchecked(anOperator)
		want(t, "released", []any{n, err}, []any{2, nil})
		f.crash(loseIndex)
		c = f.client()
		c.order("first", "")
		c.order("open", "checks")
		f.succeeds(c.answer("checked", "commit"))
		want(t, "messages", c.empty("orders"), "first second first checked")
	})
}

func TestHostWithDecisionsSuspectsNoTracingHeader(t *testing.T) {
	withCheckBacks(t, broker.Config{OutcomeTime: time.Second}, func(t *testing.T, f *fixture, c *client) {
		c.order("decided", "")
		c.order("slow", "")
		f.succeeds(c.answer("decided", "commit"))
		for range 2 {
			elapse(time.Minute)
			f.crash(loseIndex)
		}
		f.client().order("decided", "") // the id is free again
		n, _ := f.host().Branches.HeldByTracing(nil, f.broker.Now())
		want(t, "suspected", n, 0)
	})
}

func TestIgnoredHeadersWaitForTheClustersFeatureLevel(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{Cluster: &grouptest.Cluster{Outdated: true}})
	wantError(t, f.ignoreHeaders(access.IgnoredHeaders{Sequence: true}), refusal.Precondition,
		"ignoring a header needs the cluster's feature level 5; upgrade and start all nodes")
}
