package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

const eightHours = 8 * time.Hour

// deliveredIn returns the headers that schedule a message for a time of day.
func deliveredIn(d time.Duration) amqp.Table {
	return amqp.Table{"x-opt-delivery-time": time.Now().Add(d).UnixMilli()}
}

// returnUntil publishes a message, and returns it with a delivery time, as an outcome of AMQP 1.0 does.
func returnUntil(c *coretest.Client, name string, due time.Time) {
	c.F.Helper()
	c.SendWith(name, "returned", nil)
	tag := c.TakeOne(name).Tag
	c.Ch.Annotate(tag, c.Ch.AnnotationsOf(wire.Encode(amqp1test.Symbols("x-opt-delivery-time", due.UnixMilli())), queue.Failed))
	c.Ch.Settle(0, tag, false, queue.Failed)
	c.MustFlush()
}

// transfer publishes a message as a bridge or a move does.
func transfer(c *coretest.Client, name string, headers amqp.Table, ticket amqp.Ticket) {
	c.F.Helper()
	m := coretest.Publication("", name, amqp.Properties{DeliveryMode: amqp.Persistent, Headers: headers}, "transferred")
	m.Time = c.F.Broker.Now()
	_, err := c.Ch.PublishMoved(m, broker.Transfer{Address: broker.Address{Queue: name, Key: name}, Ticket: ticket})
	c.F.Succeeds(err, c.Flush())
}

func TestDeliveryTimeIsKeptAfterTheClockIsCorrected(t *testing.T) {
	for name, restarts := range map[string]bool{"while it runs": false, "with a restart": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &coretest.Clocks{}
				f := coretest.OpenOn(t, m, eightHours)
				c := f.Client()
				c.DelayedExchange("later", "fanout", "q", "")
				m.Set(0)
				if restarts {
					f.Restart()
					c = f.Client()
				}
				const wait = 10 * time.Second
				returnUntil(c, "q", time.Now().Add(wait))
				transfer(c, "q", deliveredIn(wait), 0)
				transfer(c, "q", deliveredIn(wait), amqp.TicketScheduled)
				c.SendWith("q", "past", deliveredIn(-time.Second))
				c.SendWith("q", "in ms", deliveredIn(wait))
				c.SendWith("q", "in seconds", amqp.Table{"x-opt-delivery-time": amqp.Timestamp(time.Now().Add(wait).Unix())})
				c.SendWith("q", "delay", coretest.DelayedBy(wait))
				c.SendNow("later", "", coretest.Delay(1000, deliveredIn(wait)), "through a delayed exchange")
				f.Succeeds(c.StageHeldAs("m", "", "q", amqp.Properties{Headers: deliveredIn(wait)}, "in a transaction"), c.Flush())
				c.CommitEach("m")
				coretest.Elapse(wait - 2*time.Second)
				coretest.Want(t, "ready before their time", c.Ready("q"), 1)
				coretest.Elapse(3 * time.Second)
				coretest.Want(t, "ready after their time", c.Ready("q"), 9)
			})
		})
	}
}

func TestDeliveryTimeFromBeforeTheCorrectionIsNotEarly(t *testing.T) {
	for name, restarts := range map[string]bool{"while it runs": false, "with restarts": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const ahead, many = 30 * time.Minute, 200
				m := &coretest.Clocks{}
				f := coretest.OpenOn(t, m, ahead)
				c := f.Client()
				c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-message-ttl": int32(5 * 60_000)}})
				for range many {
					c.SendWith("q", "at a time", deliveredIn(ahead+time.Minute))
				}
				c.SendWith("q", "after a delay", coretest.DelayedBy(time.Minute))
				m.Set(0)
				wantReady := func(after time.Duration, what string, n int) {
					t.Helper()
					coretest.Elapse(after)
					if restarts {
						f.Client().Durable(what) // the next start continues from the time of the last record
						f.Restart()
						coretest.Elapse(time.Second)
					}
					coretest.Want(t, what, f.Client().Ready("q"), n)
				}
				wantReady(2*time.Minute, "ready after the delay", 1)
				wantReady(ahead-time.Minute-10*time.Second, "ready just before the time", 0)
				wantReady(20*time.Second, "ready at the time", many)
				wantReady(4*time.Minute, "ready before the end of their TTL", many)
				wantReady(time.Minute, "ready after it", 0)
			})
		})
	}
}

func TestOperatorReleasesAMessageFromBeforeTheCorrection(t *testing.T) {
	for name, after := range map[string]time.Duration{"before its stored time": 0, "after it": 2 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &coretest.Clocks{}
				f := coretest.OpenOn(t, m, eightHours)
				c := f.Client()
				c.SendWith(c.Durable("q"), "m", deliveredIn(eightHours+time.Minute))
				m.Set(0)
				coretest.Elapse(after)
				n, err := c.ReleaseWaiting(f.Context(), "q", broker.WaitingQuery{States: broker.Scheduled})
				f.Succeeds(err)
				coretest.Elapse(time.Second)
				coretest.Want(t, "released", n, 1)
				coretest.Want(t, "ready", c.Ready("q"), 1)
			})
		})
	}
}

func TestStopRemovesTheDifferenceAndExpiresNothing(t *testing.T) {
	t.Parallel()
	m := &coretest.Clocks{}
	f := coretest.OpenOn(t, m, eightHours)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-message-ttl": int32(coretest.AnHour)}})
	c.SendWith("q", "lives for an hour", nil)
	c.SendWith("q", "scheduled before the correction", deliveredIn(9*time.Hour))
	for _, stop := range []struct{ until, ahead time.Duration }{{0, eightHours}, {5 * time.Hour, 3 * time.Hour}, {eightHours, 0}} {
		m.Set(stop.until)
		f.Restart()
		coretest.Want(t, "ahead", f.Broker.TimeOfDay().Ahead().Round(time.Hour), stop.ahead)
		coretest.Want(t, "ready", f.Client().Ready("q"), 1)
	}
}

// dueIn publishes a message for a time of day, and returns how long it waits by the broker's time.
func dueIn(f *coretest.Fixture, name string, d time.Duration) time.Duration {
	f.Helper()
	c := f.Client()
	c.SendWith(c.Durable(name), "m", deliveredIn(d))
	waiting, err := c.ListWaiting(f.Context(), name, broker.WaitingQuery{States: broker.Scheduled}, 1)
	if err != nil || len(waiting) != 1 {
		f.Fatalf("%s: %v wait; error: %v", name, waiting, err)
	}
	return (time.Duration(waiting[0].Until-f.Broker.Now()) * time.Millisecond).Round(time.Hour)
}

func TestClusterConvertsDeliveryTimesOnlyUntilItHasCaughtUp(t *testing.T) {
	t.Parallel()
	m := &coretest.Clocks{}
	f := coretest.OpenOn(t, m, eightHours)
	f.Broker.TimeOfDay().SetAhead(eightHours) // this machine's clock is still wrong
	coretest.Want(t, "soon", dueIn(f, "soon", time.Hour), time.Hour)
	coretest.Want(t, "next week", dueIn(f, "week", 7*aDay), 7*aDay-eightHours)
}

func TestClockThatIsAheadOrUnsetChangesNoDeliveryTime(t *testing.T) {
	t.Parallel()
	m := &coretest.Clocks{}
	f := coretest.OpenOn(t, m, 0)
	for name, off := range map[string]time.Duration{"ahead": eightHours, "unset": -50 * aYear} {
		m.Set(off)
		coretest.Want(t, name, dueIn(f, name, time.Hour), time.Hour)
	}
}
