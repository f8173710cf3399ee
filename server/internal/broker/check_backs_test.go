package broker_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// withID publishes and flushes a message with the headers of a transactional one.
func withID(c *coretest.Client, exchange, key, id, checkQueue, body string) error {
	p := amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-transaction-id": id}}
	if checkQueue != "" {
		p.Headers["x-transaction-check"] = checkQueue
	}
	m := coretest.Publication(exchange, key, p, body)
	m.Time = c.F.Broker.Now()
	_, err := c.Ch.Publish(m)
	c.MustFlush()
	return err
}

func order(c *coretest.Client, id, checkQueue string) {
	c.F.Helper()
	coretest.Want(c.F, "publish", withID(c, "", "orders", id, checkQueue, id), nil)
}

func answer(c *coretest.Client, id, key string) error {
	return withID(c, "amq.transaction", key, id, "", "")
}

// checkBacks takes the check-backs from a queue, and describes each by its id and count.
func checkBacks(c *coretest.Client, queue string) (described []string) {
	c.F.Helper()
	for range c.Ready(queue) {
		if _, err := c.Take(queue, c.Ch, true); err != nil {
			c.F.Fatal(err)
		}
		d := c.Sink.Take()[0]
		record, err := c.View.Record(d.LSN)
		coretest.Want(c.F, "reading", err, nil)
		m, _ := message.Stored(record)
		p, _ := m.Header.Properties()
		coretest.Want(c.F, "properties", fmt.Sprint(p.Type, p.CorrelationID, p.DeliveryMode), fmt.Sprint("transaction-check", p.Headers["x-transaction-id"], 2))
		described = append(described, fmt.Sprint(p.CorrelationID, ":", p.Headers["x-transaction-check-count"]))
		c.Outlet.Sent(1, 0)
	}
	return described
}

// unanswered counts the transactions that need an operator.
func unanswered(f *coretest.Fixture) (n int) {
	for info := range f.Broker.VHost("/").Branches.List(broker.OpenMessages) {
		if f.Broker.Unanswered(info) {
			n++
		}
	}
	return n
}

// wantCheckBackAfter expects one check-back after exactly d.
func wantCheckBackAfter(c *coretest.Client, d time.Duration, described string) {
	c.F.Helper()
	coretest.Elapse(d - time.Millisecond)
	coretest.Want(c.F, "before "+described, checkBacks(c, "checks"), nil)
	coretest.Elapse(time.Millisecond)
	coretest.Want(c.F, "check-backs", checkBacks(c, "checks"), []string{described})
}

func TestCheckBacksComeAtGrowingIntervalsAndEnd(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
		order(c, "a", "checks")
		order(c, "silent", "")
		wantCheckBackAfter(c, 10*time.Second, "a:1")
		wantCheckBackAfter(c, 20*time.Second, "a:2")
		wantCheckBackAfter(c, 40*time.Second, "a:3")
		coretest.Want(t, "plans more", c.VHost().PlansCheckBacks(), false)
		coretest.Elapse(10*time.Second - time.Millisecond)
		coretest.Want(t, "unanswered while an answer may come", unanswered(f), 0)
		coretest.Elapse(time.Millisecond)
		coretest.Want(t, "unanswered", unanswered(f), 2)
		coretest.Elapse(48 * time.Hour)
		coretest.Want(t, "later check-backs", checkBacks(c, "checks"), nil)
		coretest.Want(t, "late commit", answer(c, "a", "commit"), nil)
		coretest.Want(t, "orders", c.Drain("orders"), "a")
		coretest.Want(t, "unanswered after the commit", unanswered(f), 1)
	})
}

func TestCheckBackIntervalsStopGrowingAtAnHour(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{CheckAfter: 40 * time.Minute}, func(_ *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		order(c, "a", "checks")
		wantCheckBackAfter(c, 40*time.Minute, "a:1")
		wantCheckBackAfter(c, time.Hour, "a:2")
		wantCheckBackAfter(c, time.Hour, "a:3")
	})
}

func TestDecidedTransactionsGetNoCheckBacks(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{}, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		order(c, "a", "checks")
		coretest.Elapse(5 * time.Second)
		order(c, "b", "checks")
		coretest.Want(t, "commit", answer(c, "a", "commit"), nil)
		wantCheckBackAfter(c, 10*time.Second, "b:1")
		coretest.Want(t, "rollback", answer(c, "b", "rollback"), nil)
		coretest.Elapse(20 * time.Second)
		coretest.Want(t, "check-backs", checkBacks(c, "checks"), nil)
		coretest.Want(t, "plans more", c.VHost().PlansCheckBacks(), false)
	})
}

func TestDecisionsCountForTheirChannelAndForNoExchange(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{}, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		coretest.SelectConfirms(t, c.Ch)
		coretest.Want(t, "rollback", answer(c, "unknown", "rollback"), nil)
		order(c, "a", "")
		coretest.Want(t, "commit", answer(c, "a", "commit"), nil)
		coretest.Want(t, "confirms", c.Confirms.Await(), nil)
		all, exchanges := c.Published(), c.VHost().Exchanges()
		coretest.Want(t, "published", []uint64{c.Ch.CountPublished(), all.Messages, all.Awaited, all.Confirmed}, []uint64{3, 3, 3, 3})
		coretest.Want(t, "exchanges", len(exchanges), 1)
		coretest.Want(t, "to the default exchange", exchanges[""].Now.In, 1)
	})
}

func TestCheckBacksContinueAfterARestart(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*coretest.Fixture){
		"clean stop": (*coretest.Fixture).Restart, "crash without the index": func(f *coretest.Fixture) { f.Crash(coretest.LoseIndex) },
	} {
		t.Run(name, func(t *testing.T) {
			coretest.WithCheckBacks(t, broker.Config{Checks: 4}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
				order(c, "a", "checks")
				wantCheckBackAfter(c, 10*time.Second, "a:1")
				due := f.Broker.Now() + 20_000
				coretest.Elapse(5 * time.Second)
				end(f)
				c = f.Client()
				wantCheckBackAfter(c, time.Duration(due-f.Broker.Now())*time.Millisecond, "a:2")

				f.Stop()
				coretest.Elapse(24 * time.Hour)
				f.Start()
				c = f.Client()
				coretest.Elapse(time.Second)
				coretest.Want(t, "after a long stop", checkBacks(c, "checks"), []string{"a:3"})
			})
		})
	}
}

func TestCheckBacksContinueOnTheNextLeader(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{}, func(_ *testing.T, f *coretest.Fixture, c *coretest.Client) {
		r := follow(f)
		order(c, "a", "checks")
		wantCheckBackAfter(c, 10*time.Second, "a:1")
		due := f.Broker.Now() + 20_000
		r.compare()
		leader := r.promote(broker.Clock{})
		wantCheckBackAfter(leader.Client(), time.Duration(due-leader.Broker.Now())*time.Millisecond, "a:2")
	})
}

func TestOneRoundAsksAboutMoreThanABatch(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{}, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		const open = 1100
		for i := range open {
			order(c, fmt.Sprint(i), "checks")
		}
		coretest.Elapse(12 * time.Second)
		coretest.Want(t, "check-backs", c.Ready("checks"), open)
	})
}

func TestCheckBacksForAMissingOrFullQueueCountAndAreLogged(t *testing.T) {
	var log brokertest.LockedBuffer
	coretest.WithCheckBacks(t, broker.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
		c.Refusing("full", 1)
		c.Send("full", "other")
		order(c, "a", "late")
		coretest.Elapse(5 * time.Second)
		order(c, "b", "full")
		coretest.Elapse(15 * time.Second)
		c.Durable("late")
		coretest.Elapse(time.Minute + 5*time.Second)
		coretest.Want(t, "in the queue that came late", checkBacks(c, "late"), []string{"a:2", "a:3"})
		coretest.Want(t, "in the full queue", c.Drain("full"), "other")
		coretest.Want(t, "unanswered", unanswered(f), 2)
		coretest.Want(t, "warnings of the missing queue", strings.Count(log.String(), `queue=late reason="the queue does not exist"`), 1)
		coretest.Want(t, "warnings of the full queue", strings.Count(log.String(), `queue=full reason="the queue is full"`), 3)
	})
}

func TestCheckBacksNeedTheUsersPermission(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
		const publishing = `^amq\.(default|transaction)$`
		mayWrite := func(pattern string) {
			changeAccess(f, access.SetPermission{Permission: access.Permission{User: "ann", VHost: "/", Write: pattern}})
		}
		changeAccess(f, account(t, "ann", "/", "", `^amq\.default$`, "")...)
		ann := f.ClientOf(f.User("ann", "ann"), "/")
		coretest.WantError(t, withID(ann, "", "orders", "a", "", "a"), refusal.Forbidden,
			"write access to exchange 'amq.transaction' in vhost '/' refused for user 'ann'")
		mayWrite(publishing)
		coretest.WantError(t, withID(ann, "", "orders", "a", "checks", "a"), refusal.Forbidden, "write access to queue 'checks' in vhost '/' refused for user 'ann'")
		mayWrite(publishing + "|^checks$")
		order(ann, "a", "checks")
		wantCheckBackAfter(c, 10*time.Second, "a:1")

		mayWrite(publishing)
		coretest.Elapse(20 * time.Second)
		coretest.Want(t, "without the permission", checkBacks(c, "checks"), nil)

		changeAccess(f, access.DeleteUser{Name: "ann"})
		changeAccess(f, account(t, "ann", "/", ".*", ".*", ".*")...)
		coretest.Elapse(50 * time.Second)
		coretest.Want(t, "for a new user of that name", checkBacks(c, "checks"), nil)
		for _, other := range []*coretest.Client{c, f.ClientOf(f.User("ann", "ann"), "/")} {
			if why, _ := errors.AsType[*refusal.Error](answer(other, "a", "commit")); why == nil || why.Cause != refusal.NotFound {
				t.Errorf("another user's commit: %v", why)
			}
			coretest.Want(t, "another user's rollback", answer(other, "a", "rollback"), nil)
		}
		coretest.Want(t, "unanswered", unanswered(f), 1)
	})
}
