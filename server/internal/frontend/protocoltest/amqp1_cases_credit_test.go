package protocoltest_test

import (
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// onEachType runs a test on a classic queue and on a quorum queue.
func onEachType(t *testing.T, test func(f *fixture, address string), arguments ...any) {
	t.Parallel()
	for _, kind := range []string{"classic", "quorum"} {
		t.Run(kind, func(t *testing.T) {
			f := setUp(t)
			test(f, f.deadLettering(append([]any{"x-queue-type", kind}, arguments...)...))
		})
	}
}

func TestT32CreditIsExact(t *testing.T) { // A1-CRED-01, A1-CRED-02
	f := setUp(t)
	f.publish(q, numbers(5)...)
	l := f.session.Receiver(q)
	f.receive(l, "1", "2")
	f.wantNothing(l)
	f.receive(l, "3", "4")
	f.wantNothing(l)
	f.wantReady(q, 1)
}

func TestT33Drain(t *testing.T) { // A1-CRED-03
	f := setUp(t)
	f.publish(q, "m")
	l := f.session.Receiver(q)
	l.Flow(wire.Flow{LinkCredit: wire.Some[uint32](10), Drain: true})
	flow := l.AwaitFlow()
	f.wantBodies(l.Deliveries, "m")
	f.want("the flow", []any{flow.DeliveryCount.Value - l.Attached.InitialDeliveryCount.Value, flow.LinkCredit, flow.Drain},
		[]any{uint32(10), wire.Some[uint32](0), true})
}

func TestT34Echo(t *testing.T) { // A1-CRED-04, A1-CRED-05
	f := setUp(t)
	f.publish(q, numbers(4)...)
	f.want("available", f.session.Receiver(q).Echo().Available, wire.Some[uint32](4))
}

func TestT35CreditIsWithdrawn(t *testing.T) { // A1-CRED-01
	f := setUp(t)
	l := f.session.Receiver(q)
	l.Credit(5)
	l.Credit(0)
	f.session.Sender(q).Publish(peer.Data("m"))
	f.wantNothing(l)
	f.wantReady(q, 1)
}

func TestT36PublisherIsNeverStuck(t *testing.T) { // A1-CRED-06
	f := setUp(t)
	f.publish(q, numbers(5000)...)
	f.wantReady(q, 5000)
}

func TestCreditCountsFromTheClientsDeliveryCount(t *testing.T) { // A1-CRED-01, A1-CRED-02
	f := setUp(t)
	f.publish(q, numbers(6)...)
	l := f.session.Receiver(q)
	f.receive(l, "1", "2", "3")
	l.DeliveryCount -= 3 // as if all were still on their way
	l.Credit(1)
	l.Credit(4)
	l.DeliveryCount += 3
	f.expect(l, "4")
	f.wantNothing(l)
}

func TestDrainEndsWithTheCreditOrTheQueue(t *testing.T) { // A1-CRED-03
	onEachType(t, func(f *fixture, address string) {
		l := f.session.Receiver(address)
		f.wantBodies(l.Drain(5))
		all := numbers(1500)
		f.publish(address, all...)
		f.wantNothing(l)
		f.wantBodies(l.Drain(0))
		f.wantBodies(l.Drain(2), all[:2]...)
		f.wantBodies(l.Drain(5000), all[2:]...)
		f.publish(address, "later")
		f.receive(l, "later")
	})
}

func TestDrainWaitsForTheWindow(t *testing.T) { // A1-CRED-03, A1-SESS-06
	f := setUp(t)
	f.publish(q, "1", "2", "3")
	s := f.conn.BeginWith(wire.Begin{IncomingWindow: 1})
	l := s.Receiver(q)
	l.Flow(wire.Flow{LinkCredit: wire.Some[uint32](10), Drain: true})
	f.expect(l, "1")
	f.wantAlive(f.session)
	f.want("the flows while the window is shut", len(l.Flows), 0)
	s.Window = 10
	s.Flow(wire.Flow{})
	l.AwaitFlow()
	f.wantBodies(l.Deliveries, "2", "3")
}

func TestConsumersTakeTurnsByPriority(t *testing.T) { // A1-CRED-10, A1-LINK-16
	f := setUp(t)
	urgent := peer.From(q)
	urgent.Properties = peer.Symbols("rabbitmq:priority", int32(5), "unknown", true)
	a, b, first := f.session.Receiver(q), f.session.Receiver(q), f.session.Attach(urgent)
	a.Credit(10)
	b.Credit(10)
	first.Credit(2)
	f.session.Sync()
	f.publish(q, numbers(6)...)
	f.expect(first, "1", "2")
	f.expect(a, "3", "5")
	f.expect(b, "4", "6")
}

func TestSingleActiveConsumerLearnsItsState(t *testing.T) { // A1-CRED-09
	f := setUp(t)
	address := f.declare("single", "x-queue-type", "quorum", "x-single-active-consumer", true)
	active := func(l *peer.Link, want bool) {
		t.Helper()
		f.want("rabbitmq:active", entry(l.AwaitFlow().Properties, "rabbitmq:active"), want)
	}
	first, second := f.session.Receiver(address), f.session.Receiver(address)
	first.Credit(1)
	active(first, true)
	second.Credit(5)
	active(second, false)
	f.publish(address, "1", "2")
	f.expect(first, "1")
	f.wantBodies(second.Drain(5))
	second.Credit(5)
	first.Detach(true)
	active(second, true)
	f.expect(second, "1", "2")
}
