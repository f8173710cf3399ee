package broker_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// clocks are those of a machine that can be set and suspended.
type clocks struct{ off, slept atomic.Int64 }

func (m *clocks) set(off time.Duration) { m.off.Store(int64(off)) }

// openOn starts a broker whose machine's clock is off.
func openOn(t *testing.T, m *clocks, off time.Duration) *fixture {
	t.Helper()
	m.set(off)
	return openWith(t, broker.Config{
		Alarms: alarm.Config{Every: 10 * time.Millisecond},
		Clock: broker.Clock{
			Wall:      func() time.Time { return time.Now().Add(time.Duration(m.off.Load())) },
			Suspended: func() time.Duration { return time.Duration(m.slept.Load()) },
		},
	})
}

const (
	aDay  = 24 * time.Hour
	aYear = 365 * aDay
)

// sendNow publishes as a connection does, which takes the time from the broker.
func (c *client) sendNow(exchange, key string, p amqp.Properties, body string) {
	c.f.Helper()
	publication := publication(exchange, key, p, body)
	publication.Time = c.f.broker.Now()
	if _, err := c.ch.Publish(publication); err != nil {
		c.f.Fatal(err)
	}
	c.flush()
}

func TestDelaysAndLifetimesDoNotFollowTheMachinesClock(t *testing.T) {
	t.Parallel()
	for name, off := range map[string]time.Duration{
		"a day behind": -aDay, "right": 0, "a day ahead": aDay, "before 1970": -200 * aYear, "far ahead": 200 * aYear,
	} {
		t.Run(name, func(t *testing.T) {
			m := &clocks{}
			f := openOn(t, m, off)
			c := f.client()
			c.delayedExchange("later", "fanout", "q", "")
			c.queue(topology.QueueDeclaration{Name: "unused", Durable: true, Arguments: amqp.Table{"x-expires": int32(anHour)}})
			c.queue(topology.QueueDeclaration{Name: "short", Durable: true, Arguments: amqp.Table{
				"x-message-ttl": int32(50), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q",
			}})
			c.sendNow("later", "", delay(50, nil), "a")
			c.sendNow("", "unused", persistent, "kept")
			m.set(0)
			c.sendNow("later", "", delay(100, nil), "b")
			c.consume("q", queue.Consumer{Tag: "c", NoAck: true})
			want(t, "delayed", c.received(2), "a b")
			c.sendNow("", "short", persistent, "c")
			want(t, "expired", c.received(1), "c")
			want(t, "in the queue that was used a moment ago", c.ready("unused"), 1)
		})
	}
}

// What survives a restart is reckoned from the later of the time of day and the newest time in the log.
func TestDelaysSurviveARestartWithAnotherClock(t *testing.T) {
	t.Parallel()
	for name, off := range map[string]struct{ before, after time.Duration }{
		"the same": {0, 0}, "a day behind": {0, -aDay}, "before 1970": {0, -200 * aYear}, "right at last": {200 * aYear, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := &clocks{}
			f := openOn(t, m, off.before)
			c := f.client()
			c.delayedExchange("later", "fanout", "q", "")
			c.sendNow("later", "", delay(300, nil), "a")
			m.set(off.after)
			f.restart()
			c = f.client()
			c.consume("q", queue.Consumer{Tag: "c", NoAck: true})
			want(t, "delayed", c.received(1), "a")
		})
	}
}

func TestTimeGoesOnWhileTheMachineIsSuspended(t *testing.T) {
	t.Parallel()
	m := &clocks{}
	f := openOn(t, m, 0)
	c := f.client()
	c.delayedExchange("later", "fanout", "q", "")
	c.sendNow("later", "", delay(anHour, nil), "a")
	c.consume("q", queue.Consumer{Tag: "c", NoAck: true})
	m.slept.Add(int64(time.Hour))
	want(t, "delayed", c.received(1), "a")
}

// A message enters its queue with the commit, however long before it was published: its lifetime and its delay begin then,
// and a restart that reads the log finds the same.
func TestTimeOfATransactionIsThatOfItsCommit(t *testing.T) { // TTL-01
	t.Parallel()
	for name, end := range map[string]func(*fixture){
		"at once": func(*fixture) {}, "after a restart": (*fixture).restart, "after a crash": func(f *fixture) { f.crash(loseIndex) },
	} {
		t.Run(name, func(t *testing.T) {
			m := &clocks{}
			f := openOn(t, m, 0)
			c := f.client()
			c.delayedExchange("later", "fanout", "q", "")
			c.consume("q", queue.Consumer{Tag: "c", NoAck: true})
			pass := func(d time.Duration) { // and wait until the broker has noticed
				c.sendNow("later", "", delay(int(d.Milliseconds())-1, nil), "passed")
				m.slept.Add(int64(d))
				want(t, "delayed", c.received(1), "passed")
			}
			c.queue(topology.QueueDeclaration{Name: "short", Durable: true, Arguments: amqp.Table{"x-message-ttl": int32(anHour)}})
			c.durable("long")
			tx := c.channel(2)
			if err := tx.SelectTx(); err != nil {
				t.Fatal(err)
			}
			for _, p := range []*message.Message{
				publication("", "short", persistent, "by the queue"),
				publication("", "long", amqp.Properties{DeliveryMode: amqp.Persistent, Expiration: "3600000"}, "by itself"),
				publication("later", "", delay(anHour, nil), "held"),
			} {
				p.Time = f.broker.Now()
				if _, err := tx.Publish(p); err != nil {
					t.Fatal(err)
				}
			}
			pass(50 * time.Minute)
			if err := tx.Commit(); err != nil {
				t.Fatal(err)
			}
			pass(50 * time.Minute)
			end(f)
			c = f.client()
			want(t, "alive", []int{c.ready("short"), c.ready("long"), f.broker.Held("/")}, []int{1, 1, 1})
			c.consume("q", queue.Consumer{Tag: "c", NoAck: true})
			m.slept.Add(int64(time.Hour))
			want(t, "delayed", c.received(1), "held")
			want(t, "alive after an hour", c.drain("short")+c.drain("long"), "")
		})
	}
}

// Asking for the time must stay as cheap as time.Now.
func BenchmarkNow(b *testing.B) {
	f := open(b)
	b.Run("broker", func(b *testing.B) {
		for b.Loop() {
			f.broker.Now()
		}
	})
	b.Run("machine", func(b *testing.B) {
		for b.Loop() {
			_ = time.Now().UnixMilli()
		}
	})
}
