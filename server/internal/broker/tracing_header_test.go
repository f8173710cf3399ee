package broker_test

import (
	"log/slog"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func ignoreHeaders(f *coretest.Fixture, headers access.HeaderUses) error {
	return f.Broker.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: "/", Headers: headers}})
}

func TestTracingHeaderIsLoggedAndItsMessagesAreReleased(t *testing.T) {
	var log brokertest.LockedBuffer
	coretest.WithCheckBacks(t, broker.Config{CheckAfter: time.Hour, Logger: slog.New(slog.NewTextHandler(&log, nil))}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
		order(c, "first", "")
		order(c, "checked", "checks")
		order(c, "second", "")
		coretest.Elapse(9 * time.Second)
		coretest.Want(t, "warnings", strings.Count(log.String(), "ignore-header --release / x-transaction-id"), 1)
		f.Succeeds(ignoreHeaders(f, access.HeaderUses{TransactionID: access.HeaderOff}))
		n, err := c.VHost().ReleaseUnchecked(c.VHost().Unchecked(math.MaxInt64), coretest.AnOperator)
		coretest.Want(t, "released", []any{n, err}, []any{2, nil})
		f.Crash(coretest.LoseIndex)
		c = f.Client()
		order(c, "first", "")
		order(c, "open", "checks")
		f.Succeeds(answer(c, "checked", "commit"))
		coretest.Want(t, "messages", c.Empty("orders"), "first second first checked")
	})
}

func TestHostWithDecisionsSuspectsNoTracingHeader(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{OutcomeTime: time.Second}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
		order(c, "decided", "")
		order(c, "slow", "")
		f.Succeeds(answer(c, "decided", "commit"))
		for range 2 {
			coretest.Elapse(time.Minute)
			f.Crash(coretest.LoseIndex)
		}
		order(f.Client(), "decided", "") // the id is free again
		n, _ := f.Host().Branches.HeldByTracing(nil, f.Broker.Now())
		coretest.Want(t, "suspected", n, 0)
	})
}
