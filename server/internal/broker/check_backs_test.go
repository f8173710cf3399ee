package broker_test

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// withCheckBacks runs a test in fake time. Check-backs come after 10, 30 and 70 seconds, unless cfg says otherwise.
func withCheckBacks(t *testing.T, cfg broker.Config, test func(t *testing.T, f *fixture, c *client)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg.Checks, cfg.Alarms = cmp.Or(cfg.Checks, 3), alarm.Config{Every: time.Hour}
		cfg.Replicate = func(committed func()) { go committed() } // the times are exact, so MILLRACE_LAG must not add to them
		f := openWith(t, cfg)
		c := f.client()
		c.durable("orders")
		c.durable("checks")
		test(t, f, c)
	})
}

// elapse lets fake time pass.
func elapse(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// withID publishes and flushes a message with the headers of a transactional one.
func (c *client) withID(exchange, key, id, checkQueue, body string) error {
	p := amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-transaction-id": id}}
	if checkQueue != "" {
		p.Headers["x-transaction-check"] = checkQueue
	}
	m := publication(exchange, key, p, body)
	m.Time = c.f.broker.Now()
	_, err := c.ch.Publish(m)
	c.flush()
	return err
}

func (c *client) order(id, checkQueue string) {
	c.f.Helper()
	want(c.f, "publish", c.withID("", "orders", id, checkQueue, id), nil)
}

func (c *client) answer(id, key string) error { return c.withID("amq.transaction", key, id, "", "") }

// checkBacks takes the check-backs from a queue, and describes each by its id and count.
func (c *client) checkBacks(queue string) (described []string) {
	c.f.Helper()
	for range c.ready(queue) {
		if _, err := c.Take(queue, c.ch, true); err != nil {
			c.f.Fatal(err)
		}
		d := c.sink.take()[0]
		record, err := c.view.Record(d.LSN)
		want(c.f, "reading", err, nil)
		m, _ := message.Stored(record)
		p, _ := m.Header.Properties()
		want(c.f, "properties", fmt.Sprint(p.Type, p.CorrelationID, p.DeliveryMode), fmt.Sprint("transaction-check", p.Headers["x-transaction-id"], 2))
		described = append(described, fmt.Sprint(p.CorrelationID, ":", p.Headers["x-transaction-check-count"]))
		c.Outlet.Sent(1, 0)
	}
	return described
}

// unanswered counts the transactions that need an operator.
func (f *fixture) unanswered() (n int) {
	for info := range f.broker.VHost("/").Branches.List(broker.OpenMessages) {
		if f.broker.Unanswered(info) {
			n++
		}
	}
	return n
}

// wantCheckBackAfter expects one check-back after exactly d.
func (c *client) wantCheckBackAfter(d time.Duration, described string) {
	c.f.Helper()
	elapse(d - time.Millisecond)
	want(c.f, "before "+described, c.checkBacks("checks"), nil)
	elapse(time.Millisecond)
	want(c.f, "check-backs", c.checkBacks("checks"), []string{described})
}

func TestCheckBacksComeAtGrowingIntervalsAndEnd(t *testing.T) {
	withCheckBacks(t, broker.Config{}, func(t *testing.T, f *fixture, c *client) {
		c.order("a", "checks")
		c.order("silent", "")
		c.wantCheckBackAfter(10*time.Second, "a:1")
		c.wantCheckBackAfter(20*time.Second, "a:2")
		c.wantCheckBackAfter(40*time.Second, "a:3")
		want(t, "plans more", c.VHost().PlansCheckBacks(), false)
		elapse(10*time.Second - time.Millisecond)
		want(t, "unanswered while an answer may come", f.unanswered(), 0)
		elapse(time.Millisecond)
		want(t, "unanswered", f.unanswered(), 2)
		elapse(48 * time.Hour)
		want(t, "later check-backs", c.checkBacks("checks"), nil)
		want(t, "late commit", c.answer("a", "commit"), nil)
		want(t, "orders", c.drain("orders"), "a")
		want(t, "unanswered after the commit", f.unanswered(), 1)
	})
}

func TestCheckBackIntervalsStopGrowingAtAnHour(t *testing.T) {
	withCheckBacks(t, broker.Config{CheckAfter: 40 * time.Minute}, func(_ *testing.T, _ *fixture, c *client) {
		c.order("a", "checks")
		c.wantCheckBackAfter(40*time.Minute, "a:1")
		c.wantCheckBackAfter(time.Hour, "a:2")
		c.wantCheckBackAfter(time.Hour, "a:3")
	})
}

func TestDecidedTransactionsGetNoCheckBacks(t *testing.T) {
	withCheckBacks(t, broker.Config{}, func(t *testing.T, _ *fixture, c *client) {
		c.order("a", "checks")
		elapse(5 * time.Second)
		c.order("b", "checks")
		want(t, "commit", c.answer("a", "commit"), nil)
		c.wantCheckBackAfter(10*time.Second, "b:1")
		want(t, "rollback", c.answer("b", "rollback"), nil)
		elapse(20 * time.Second)
		want(t, "check-backs", c.checkBacks("checks"), nil)
		want(t, "plans more", c.VHost().PlansCheckBacks(), false)
	})
}

func TestDecisionsCountForTheirChannelAndForNoExchange(t *testing.T) {
	withCheckBacks(t, broker.Config{}, func(t *testing.T, _ *fixture, c *client) {
		selectConfirms(t, c.ch)
		want(t, "rollback", c.answer("unknown", "rollback"), nil)
		c.order("a", "")
		want(t, "commit", c.answer("a", "commit"), nil)
		want(t, "confirms", c.Confirms.Await(), nil)
		all, exchanges := c.Published(), c.VHost().Exchanges()
		want(t, "published", []uint64{c.ch.CountPublished(), all.Messages, all.Awaited, all.Confirmed}, []uint64{3, 3, 3, 3})
		want(t, "exchanges", len(exchanges), 1)
		want(t, "to the default exchange", exchanges[""].Now.In, 1)
	})
}

func TestCheckBacksContinueAfterARestart(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*fixture){
		"clean stop": (*fixture).restart, "crash without the index": func(f *fixture) { f.crash(loseIndex) },
	} {
		t.Run(name, func(t *testing.T) {
			withCheckBacks(t, broker.Config{Checks: 4}, func(t *testing.T, f *fixture, c *client) {
				c.order("a", "checks")
				c.wantCheckBackAfter(10*time.Second, "a:1")
				due := f.broker.Now() + 20_000
				elapse(5 * time.Second)
				end(f)
				c = f.client()
				c.wantCheckBackAfter(time.Duration(due-f.broker.Now())*time.Millisecond, "a:2")

				f.stop()
				elapse(24 * time.Hour)
				f.start()
				c = f.client()
				elapse(time.Second)
				want(t, "after a long stop", c.checkBacks("checks"), []string{"a:3"})
			})
		})
	}
}

func TestCheckBacksContinueOnTheNextLeader(t *testing.T) {
	withCheckBacks(t, broker.Config{}, func(_ *testing.T, f *fixture, c *client) {
		r := f.follow()
		c.order("a", "checks")
		c.wantCheckBackAfter(10*time.Second, "a:1")
		due := f.broker.Now() + 20_000
		r.compare()
		leader := r.promote(broker.Clock{})
		leader.client().wantCheckBackAfter(time.Duration(due-leader.broker.Now())*time.Millisecond, "a:2")
	})
}

func TestOneRoundAsksAboutMoreThanABatch(t *testing.T) {
	withCheckBacks(t, broker.Config{}, func(t *testing.T, _ *fixture, c *client) {
		const open = 1100
		for i := range open {
			c.order(fmt.Sprint(i), "checks")
		}
		elapse(12 * time.Second)
		want(t, "check-backs", c.ready("checks"), open)
	})
}

func TestCheckBacksForAMissingOrFullQueueCountAndAreLogged(t *testing.T) {
	var log brokertest.LockedBuffer
	withCheckBacks(t, broker.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, func(t *testing.T, f *fixture, c *client) {
		c.refusing("full", 1)
		c.send("full", "other")
		c.order("a", "late")
		elapse(5 * time.Second)
		c.order("b", "full")
		elapse(15 * time.Second)
		c.durable("late")
		elapse(time.Minute + 5*time.Second)
		want(t, "in the queue that came late", c.checkBacks("late"), []string{"a:2", "a:3"})
		want(t, "in the full queue", c.drain("full"), "other")
		want(t, "unanswered", f.unanswered(), 2)
		want(t, "warnings of the missing queue", strings.Count(log.String(), `queue=late reason="the queue does not exist"`), 1)
		want(t, "warnings of the full queue", strings.Count(log.String(), `queue=full reason="the queue is full"`), 3)
	})
}

func TestCheckBacksNeedTheUsersPermission(t *testing.T) {
	withCheckBacks(t, broker.Config{}, func(t *testing.T, f *fixture, c *client) {
		const publishing = `^amq\.(default|transaction)$`
		mayWrite := func(pattern string) {
			f.change(access.SetPermission{Permission: access.Permission{User: "ann", VHost: "/", Write: pattern}})
		}
		f.change(account(t, "ann", "/", "", `^amq\.default$`, "")...)
		ann := f.clientOf(f.user("ann", "ann"), "/")
		wantError(t, ann.withID("", "orders", "a", "", "a"), refusal.Forbidden,
			"write access to exchange 'amq.transaction' in vhost '/' refused for user 'ann'")
		mayWrite(publishing)
		wantError(t, ann.withID("", "orders", "a", "checks", "a"), refusal.Forbidden, "write access to queue 'checks' in vhost '/' refused for user 'ann'")
		mayWrite(publishing + "|^checks$")
		ann.order("a", "checks")
		c.wantCheckBackAfter(10*time.Second, "a:1")

		mayWrite(publishing)
		elapse(20 * time.Second)
		want(t, "without the permission", c.checkBacks("checks"), nil)

		f.change(access.DeleteUser{Name: "ann"})
		f.change(account(t, "ann", "/", ".*", ".*", ".*")...)
		elapse(50 * time.Second)
		want(t, "for a new user of that name", c.checkBacks("checks"), nil)
		for _, other := range []*client{c, f.clientOf(f.user("ann", "ann"), "/")} {
			if why, _ := errors.AsType[*refusal.Error](other.answer("a", "commit")); why == nil || why.Cause != refusal.NotFound {
				t.Errorf("another user's commit: %v", why)
			}
			want(t, "another user's rollback", other.answer("a", "rollback"), nil)
		}
		want(t, "unanswered", f.unanswered(), 1)
	})
}
