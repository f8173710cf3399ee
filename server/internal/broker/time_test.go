package broker_test

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

const (
	aDay  = 24 * time.Hour
	aYear = 365 * aDay
)

func TestDelaysAndLifetimesDoNotFollowTheMachinesClock(t *testing.T) {
	t.Parallel()
	for name, off := range map[string]time.Duration{
		"a day behind": -aDay, "right": 0, "a day ahead": aDay, "before 1970": -200 * aYear, "far ahead": 200 * aYear,
	} {
		t.Run(name, func(t *testing.T) {
			m := &coretest.Clocks{}
			f := coretest.OpenOn(t, m, off)
			c := f.Client()
			c.DelayedExchange("later", "fanout", "q", "")
			c.Queue(topology.QueueDeclaration{Name: "unused", Durable: true, Arguments: amqp.Table{"x-expires": int32(coretest.AnHour)}})
			c.Queue(topology.QueueDeclaration{Name: "short", Durable: true, Arguments: amqp.Table{
				"x-message-ttl": int32(50), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q",
			}})
			c.SendNow("later", "", coretest.Delay(50, nil), "a")
			c.SendNow("", "unused", coretest.Persistent, "kept")
			m.Set(0)
			c.SendNow("later", "", coretest.Delay(100, nil), "b")
			c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
			coretest.Want(t, "delayed", c.Received(2), "a b")
			c.SendNow("", "short", coretest.Persistent, "c")
			coretest.Want(t, "expired", c.Received(1), "c")
			coretest.Want(t, "in the queue that was used a moment ago", c.Ready("unused"), 1)
		})
	}
}

// After a restart, time resumes from the wall clock or the newest time in the log, whichever is later.
func TestDelaysSurviveARestartWithAnotherClock(t *testing.T) {
	t.Parallel()
	for name, off := range map[string]struct{ before, after time.Duration }{
		"the same": {0, 0}, "a day behind": {0, -aDay}, "before 1970": {0, -200 * aYear}, "right at last": {200 * aYear, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := &coretest.Clocks{}
			f := coretest.OpenOn(t, m, off.before)
			c := f.Client()
			c.DelayedExchange("later", "fanout", "q", "")
			c.SendNow("later", "", coretest.Delay(300, nil), "a")
			m.Set(off.after)
			f.Restart()
			c = f.Client()
			c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
			coretest.Want(t, "delayed", c.Received(1), "a")
		})
	}
}

func TestTimeGoesOnWhileTheMachineIsSuspended(t *testing.T) {
	t.Parallel()
	m := &coretest.Clocks{}
	f := coretest.OpenOn(t, m, 0)
	c := f.Client()
	c.DelayedExchange("later", "fanout", "q", "")
	c.SendNow("later", "", coretest.Delay(coretest.AnHour, nil), "a")
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	m.Slept.Add(int64(time.Hour))
	coretest.Want(t, "delayed", c.Received(1), "a")
}

// A message enters its queue with the commit, however long before it was published: its lifetime and its delay begin then,
// and a restart that reads the log finds the same.
func TestTimeOfATransactionIsThatOfItsCommit(t *testing.T) { // TTL-01
	t.Parallel()
	for name, end := range map[string]func(*coretest.Fixture){
		"at once": func(*coretest.Fixture) {}, "after a restart": (*coretest.Fixture).Restart, "after a crash": func(f *coretest.Fixture) { f.Crash(coretest.LoseIndex) },
	} {
		t.Run(name, func(t *testing.T) {
			m := &coretest.Clocks{}
			f := coretest.OpenOn(t, m, 0)
			c := f.Client()
			c.DelayedExchange("later", "fanout", "q", "")
			c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
			pass := func(d time.Duration) { // and wait until the broker has noticed
				c.SendNow("later", "", coretest.Delay(int(d.Milliseconds())-1, nil), "passed")
				m.Slept.Add(int64(d))
				coretest.Want(t, "delayed", c.Received(1), "passed")
			}
			c.Queue(topology.QueueDeclaration{Name: "short", Durable: true, Arguments: amqp.Table{"x-message-ttl": int32(coretest.AnHour)}})
			c.Durable("long")
			tx := c.Channel(2)
			if err := tx.SelectTx(); err != nil {
				t.Fatal(err)
			}
			for _, p := range []*message.Message{
				coretest.Publication("", "short", coretest.Persistent, "by the queue"),
				coretest.Publication("", "long", amqp.Properties{DeliveryMode: amqp.Persistent, Expiration: "3600000"}, "by itself"),
				coretest.Publication("later", "", coretest.Delay(coretest.AnHour, nil), "held"),
			} {
				p.Time = f.Broker.Now()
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
			c = f.Client()
			coretest.Want(t, "alive", []int{c.Ready("short"), c.Ready("long"), f.Held("/")}, []int{1, 1, 1})
			c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
			m.Slept.Add(int64(time.Hour))
			coretest.Want(t, "delayed", c.Received(1), "held")
			coretest.Want(t, "alive after an hour", c.Drain("short")+c.Drain("long"), "")
		})
	}
}

// Asking for the time must stay as cheap as time.Now.
func BenchmarkNow(b *testing.B) {
	f := coretest.Open(b)
	b.Run("broker", func(b *testing.B) {
		for b.Loop() {
			f.Broker.Now()
		}
	})
	b.Run("machine", func(b *testing.B) {
		for b.Loop() {
			_ = time.Now().UnixMilli()
		}
	})
}
