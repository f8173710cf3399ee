package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func same[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %+v, want %+v", what, got, want)
	}
}

func TestPublishesAreCountedWhereOperatorsLook(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableExchange("x", "fanout")
	c.DurableBound("x", "a", "")
	c.DurableBound("x", "b", "")
	other := c.Channel(2)
	coretest.SelectConfirms(t, other)
	for range 3 {
		c.Stage(c.Ch, "x", "", coretest.Persistent, strings.Repeat("b", 100))
		c.Stage(other, "x", "", coretest.Persistent, strings.Repeat("b", 101))
		c.Stage(other, "", "a", coretest.Persistent, "")
	}
	c.Stage(other, "", "nowhere", coretest.Persistent, "")
	c.Stage(other, "", "nowhere", coretest.Persistent, "")
	c.SentBack()
	c.MustFlush()
	c.Sink.Await(f, "confirms", func() bool { return c.Sink.ConfirmedLocked(2) == 8 })

	all := broker.Published{Messages: 11, Awaited: 8, Confirmed: 8, Returned: 1, Dropped: 1, Routed: 15}
	all.Sizes.Bytes = 603
	all.Sizes.Counts[0], all.Sizes.Counts[1] = 8, 3
	same(t, "of the connection", c.Published(), all)
	counts, clients := f.Broker.Counts()
	same(t, "of all", counts.Published, all)
	same(t, "publishers", clients.Publishers[queue.AMQP091], 2)

	exchanges := f.Broker.VHost("/").Exchanges()
	same(t, "to x", exchanges["x"].Now, broker.ExchangeCounts{In: 6, Out: 12, Awaited: 3})
	same(t, "to the default exchange", exchanges[""].Now, broker.ExchangeCounts{In: 5, Out: 3, Awaited: 5, Returned: 1, Dropped: 1})

	channels := c.Sessions()
	same(t, "on channel 1", channels[0].Activity.Now, broker.SessionCounts{Counts: queue.Counts{Published: 3}})
	same(t, "on channel 2", channels[1].Activity.Now, broker.SessionCounts{Counts: queue.Counts{Published: 8}, Confirmed: 8, Returned: 1, Dropped: 1})
	other.Close()
	_, clients = f.Broker.Counts()
	same(t, "publishers after a channel has closed", clients.Publishers[queue.AMQP091], 1)
}

// Monitoring treats a falling counter as a reset, and would count its remaining value as new messages.
func TestCountsStayWhenAVirtualHostGoes(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	if err := f.Broker.ChangeAccess(
		access.PutVHost{VHost: access.VHost{Name: "shop"}},
		access.SetPermission{Permission: access.Permission{User: "guest", VHost: "shop", Configure: ".*", Write: ".*", Read: ".*"}},
	); err != nil {
		t.Fatal(err)
	}
	c := f.ClientOf(f.User("guest", "guest"), "shop")
	c.Durable("q")
	c.Send("q", "1", "2", "3")
	if _, err := c.Take("q", c.Ch, true); err != nil {
		t.Fatal(err)
	}
	before, _ := f.Broker.Counts()
	same(t, "published", before.Messages, 3)
	same(t, "got", before.Queues.Classic.GotSettled, 1)
	changeAccess(f, access.DeleteVHost{Name: "shop"})
	after, _ := f.Broker.Counts()
	before.Queues.Classic.Removed[segment.RemovedWithQueue] = 2
	same(t, "after the end of the virtual host", after, before)
}

// Each exchange that has had a publish has a counter. Those of deleted exchanges must not leak.
func TestCountsOfExchangesThatAreGoneAreForgotten(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	publish := func(exchange string) {
		c.DurableExchange(exchange, "fanout")
		c.Post(exchange, "", coretest.Persistent, "")
		if err := c.DeleteExchange(exchange, false); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 500 {
		publish(fmt.Sprint("x", i))
	}
	if n := f.Broker.VHost("/").CountedExchanges(); n > 100 {
		t.Errorf("%d exchanges are counted", n)
	}
	if all := f.Broker.VHost("/").Exchanges(); len(all) > 0 {
		t.Errorf("exchanges that are gone: %v", all)
	}
}
