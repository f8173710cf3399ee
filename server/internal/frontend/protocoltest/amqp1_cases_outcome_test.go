package protocoltest_test

import (
	"math"
	"testing"
	"time"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
)

// wantCount checks the header of a message that has been delivered before (A1-HEAD-04, A1-HEAD-05).
func (f *fixture) wantCount(d *peer.Delivery, count uint32) {
	f.Helper()
	f.want("delivery-count and first-acquirer", []any{d.Header.DeliveryCount, d.Header.FirstAcquirer}, []any{count, false})
}

func (f *fixture) wantDeath(d *peer.Delivery, reason wire.Symbol) {
	f.Helper()
	deaths, _ := d.Annotation("x-opt-deaths").(wire.Array)
	f.want("the number of deaths", len(deaths), 1)
	f.want("the death", []any{entry(deaths[0], "reason"), entry(deaths[0], "queue"), entry(deaths[0], "count")}, []any{reason, "dying", uint64(1)})
}

func TestT44UnroutedMessageIsReleased(t *testing.T) { // A1-OUT-02, A1-MSG-11
	f := setUp(t)
	l := f.session.Sender("/exchanges/amq.direct/none")
	f.wantOutcome(l.Outcome(l.Send(peer.Data("m"))), wire.CodeReleased)
}

func TestT45FullQueueRejects(t *testing.T) { // A1-OUT-03
	f := setUp(t)
	l := f.session.Sender(f.declare("full", "x-max-length", int64(1), "x-overflow", "reject-publish"))
	l.Publish(peer.Data("1"))
	err := l.ExpectRejection(peer.Data("2"), wire.ResourceLimitExceeded)
	f.want("the description", err.Description, "queue 'full' exceeded maximum length")
	f.want("the info", []any{entry(err.Info, "queue"), entry(err.Info, "reason")}, []any{"full", wire.Symbol("maxlen")})
}

func addressed(to string) []byte {
	return peer.Message{Properties: map[int]any{wire.To: to}, Data: "m"}.Encode()
}

func TestT46AnonymousLinkToAMissingExchange(t *testing.T) { // A1-ANON-01, A1-ANON-02
	f := setUp(t)
	l := f.session.Sender("")
	l.ExpectRejection(addressed("/exchanges/none"), wire.NotFound)
	l.Publish(addressed(q))
	f.wantOutcome(l.Outcome(l.Send(addressed("/queues/none"))), wire.CodeReleased)
	f.wantContents(q, "m")
}

func TestT47AnonymousLinkNeedsAnAddress(t *testing.T) { // A1-ANON-03, A1-ANON-04, A1-ERR-09
	f := setUp(t)
	l := f.session.Sender("")
	l.ExpectRejection(peer.Data("m"), wire.PreconditionFailed)
	settled := l.First()
	settled.Settled.Value = true
	f.session.Transfer(settled, peer.Data("m"))
	f.want("the tag", entry(l.ExpectDetach(wire.PreconditionFailed).Info, "delivery-tag"), settled.DeliveryTag)
}

func TestT48Accepted(t *testing.T) { // A1-OUT-01, A1-OUT-10
	f := setUp(t)
	d := f.deliver(q)
	d.Accept()
	d.Link.Detach(true)
	f.wantContents(q)
}

func TestT49Rejected(t *testing.T) { // A1-OUT-11, A1-ANN-04
	f := setUp(t)
	f.deliver(f.deadLettering()).Settle(rejected)
	d := f.wantContents(q, "m")[0]
	f.wantDeath(d, "rejected")
	f.want("first-acquirer", d.Header.FirstAcquirer, false)
}

func TestT50Released(t *testing.T) { // A1-OUT-12
	f := setUp(t)
	d := f.deliver(q)
	f.want("first-acquirer", d.Header.FirstAcquirer, true)
	d.Settle(released)
	f.wantCount(d.Link.Take(), 0)
}

func TestT51FailedDeliveryIsCounted(t *testing.T) { // A1-OUT-13, A1-OUT-14, A1-OUT-30
	onEachType(t, func(f *fixture, address string) {
		d := f.deliver(address)
		for _, step := range []struct {
			state wire.State
			count uint32
		}{{failed, 1}, {wire.State{Code: wire.CodeModified}, 1}, {released, 1}, {failed, 2}} {
			d.Settle(step.state)
			d = d.Link.Take()
			f.wantCount(d, step.count)
		}
	})
}

func TestT52UndeliverableHere(t *testing.T) { // A1-OUT-15
	f := setUp(t)
	f.deliver(f.deadLettering()).Settle(wire.State{Code: wire.CodeModified, UndeliverableHere: true})
	f.wantDeath(f.wantContents(q, "m")[0], "rejected")
}

func TestT53ModifiedAnnotations(t *testing.T) { // A1-OUT-16
	f := setUp(t)
	d := f.deliver(f.declare("qq", "x-queue-type", "quorum"))
	d.Settle(wire.State{Code: wire.CodeModified, Annotations: wire.Encode(peer.Symbols("x-opt-why", "busy"))})
	f.want("the annotation", d.Link.Take().Annotation("x-opt-why"), "busy")
}

func TestT54DeliveryLimit(t *testing.T) { // A1-OUT-13
	f := setUp(t)
	address := f.deadLettering("x-queue-type", "quorum", "x-delivery-limit", int64(2))
	f.publish(address, "m")
	l := f.session.Receiver(address)
	for range 3 {
		l.Take().Settle(failed)
	}
	f.wantDeath(f.wantContents(q, "m")[0], "delivery_limit")
	f.wantBodies(l.Drain(1))
}

func TestT55ReleasedMessageKeepsItsPlace(t *testing.T) { // A1-OUT-12
	f := setUp(t)
	f.publish(q, numbers(8)...)
	l := f.session.Receiver(q)
	f.receive(l, numbers(5)...)[2].Settle(released)
	f.receive(l, "3", "6", "7", "8")
}

func TestT56LostConnectionAppliesTheDefaultOutcome(t *testing.T) { // A1-OUT-19, A1-LINK-10
	t.Parallel()
	for name, c := range map[string]struct {
		outcome wire.State
		count   uint32
	}{"modified": {failed, 1}, "released": {released, 0}, "none": {wire.State{}, 1}} {
		t.Run(name, func(t *testing.T) {
			f := setUp(t)
			f.publish(q, "m")
			attach, lost := peer.From(q), f.connect()
			attach.Source.DefaultOutcome = c.outcome
			lost.Begin().Attach(attach).Take()
			lost.Cut()
			f.wantCount(f.wantContents(q, "m")[0], c.count)
		})
	}
}

func TestT57DispositionOfARange(t *testing.T) { // A1-OUT-31
	f := setUp(t)
	f.publish(q, numbers(5)...)
	l := f.session.Receiver(q)
	got := f.receive(l, numbers(5)...)
	f.session.Settle(got[0].ID, got[4].ID, accepted)
	l.Detach(true)
	f.wantContents(q)
}

func TestRangeSkipsWhatIsNotUnsettled(t *testing.T) { // A1-OUT-31, A1-LINK-13
	f := setUp(t)
	other := f.declare("other")
	f.publish(q, numbers(4)...)
	l := f.session.Receiver(q)
	first := f.receive(l, "1", "2")
	f.deliver(other).Link.Detach(true)
	last := f.receive(l, "3", "4")
	first[1].Settle(released)
	f.session.Settle(first[0].ID-5, last[0].ID, accepted) // the range wraps
	l.Detach(true)
	f.wantContents(q, "2", "4")
	f.wantContents(other, "m")
}

func TestHugeRangesCostNothing(t *testing.T) { // A1-OUT-31
	f := setUp(t)
	d := f.deliver(q)
	for range 200 { // counting through each would take minutes
		f.session.Settle(d.ID+1, d.ID+math.MaxInt32, accepted)
		f.session.Send(&wire.Disposition{Role: wire.Sender, Last: wire.Some[uint32](math.MaxInt32), Settled: true})
	}
	f.session.Settle(d.ID, d.ID+math.MaxInt32, failed)
	d = d.Link.Take()
	f.wantCount(d, 1)

	// A range of more than half of all ids runs backwards. Whether it ends the session or is ignored, it settles nothing.
	f.session.Settle(d.ID+2, d.ID+1, accepted)
	f.session.End()
	f.session = f.conn.Begin()
	f.wantContents(q, "m")
}

func TestT58MessageWithoutAHeader(t *testing.T) { // A1-HEAD-01, A1-HEAD-06
	f := setUp(t)
	f.send(q, peer.Message{Data: "m"}.Encode())
	d := f.wantContents(q, "m")[0]
	f.want("the header", []any{len(d.Sections.Header) > 0, d.Header.Durable, d.Header.Priority.Set}, []any{true, false, false})
}

func TestHeaderOfADelivery(t *testing.T) { // A1-HEAD-01 to A1-HEAD-05, A1-HEAD-07
	f := setUp(t)
	header := wire.Header{Durable: true, HasDurable: true, Priority: wire.Some[uint8](200), TTL: wire.Some[uint32](3_600_000), DeliveryCount: 7}
	f.send(q, peer.Message{Header: &header, Properties: map[int]any{wire.AbsoluteExpiryTime: wire.Timestamp(1)}, Data: "m"}.Encode())
	header.FirstAcquirer, header.DeliveryCount = true, 0
	f.want("the header", f.wantContents(q, "m")[0].Header, header)
}

func TestOnlyDurableMessagesSurviveARestart(t *testing.T) { // A1-HEAD-01, A1-OUT-01
	t.Parallel()
	for name, want := range map[string][]string{"standard": {"durable"}, "durable by default": {"no header", "durable"}} {
		t.Run(name, func(t *testing.T) {
			f := setUpOwn(t, server.Config{AMQP1: server.AMQP1Config{DurableDefault: len(want) == 2}})
			f.send(q, peer.Message{Data: "no header"}.Encode(), peer.Message{Header: &wire.Header{}, Data: "transient"}.Encode(), peer.Data("durable"))
			f.restart()
			f.wantContents(q, want...)
		})
	}
}

func TestT59ExpiredMessage(t *testing.T) { // A1-MSG-10
	f := setUp(t)
	f.send(f.deadLettering(), peer.Message{Header: &wire.Header{TTL: wire.Some[uint32](100)}, Data: "m"}.Encode())
	d := f.wantContents(q, "m")[0]
	f.wantDeath(d, "expired")
	f.want("the ttl is set", d.Header.TTL.Set, false)
}

func TestReturnsWithoutFailureEscapeTheDeliveryLimit(t *testing.T) { // A1-OUT-12, A1-OUT-14
	f := setUp(t)
	address := f.deadLettering("x-queue-type", "quorum", "x-delivery-limit", int64(0))
	f.publish(address, "m")
	for _, giveBack := range []func(*peer.Delivery){
		func(d *peer.Delivery) { d.Settle(released) },
		func(d *peer.Delivery) { d.Settle(wire.State{Code: wire.CodeModified}) },
	} {
		giveBack(f.connect().Begin().Receiver(address).Take())
	}
	f.wantCount(f.wantContents(address, "m")[0], 0)
}

func TestDispositionsWithoutAnOutcome(t *testing.T) { // A1-OUT-33, A1-BAD-10
	f := setUp(t)
	f.publish(q, "m")
	attach := peer.From(q)
	attach.Source.DefaultOutcome = failed
	l := f.session.Attach(attach)
	d := l.Take()
	f.session.Send(
		&wire.Disposition{Role: wire.Receiver, First: d.ID},
		&wire.Disposition{Role: wire.Receiver, First: d.ID, State: wire.State{Code: wire.CodeReceived}},
	)
	f.wantBodies(l.Drain(1))
	d.Settle(wire.State{})
	d = l.Take()
	f.wantCount(d, 1)
	d.Settle(wire.State{Code: wire.CodeModified, Annotations: wire.Encode(peer.Symbols("plain", true))})
	l.Take().Settle(wire.State{Code: 0x99})
	f.session.ExpectEnd(wire.InvalidField)
	f.wantReady(q, 1)
}

func TestModifiedMaySetADeliveryTime(t *testing.T) { // A1-OUT-17
	f := setUp(t)
	address := f.declare("qq", "x-queue-type", "quorum")
	f.publish(address, "tomorrow", "soon")
	l := f.session.Receiver(address)
	for i, d := range f.receive(l, "tomorrow", "soon") {
		due := time.Now().Add([]time.Duration{24 * time.Hour, 100 * time.Millisecond}[i])
		d.Settle(wire.State{Code: wire.CodeModified, Annotations: wire.Encode(peer.Symbols("x-opt-delivery-time", due.UnixMilli()))})
	}
	f.receive(l, "soon")
	f.wantBodies(l.Drain(1))
}

func TestConsumerTimeoutReleasesTheDelivery(t *testing.T) { // A1-OUT-20, A1-LINK-16
	onEachType(t, func(f *fixture, address string) {
		f.publish(address, "m")
		attach := peer.From(address)
		attach.Properties = peer.Symbols("rabbitmq:consumer-timeout", uint32(100))
		l := f.session.Attach(attach)
		d := l.Take()
		got := f.session.AwaitDisposition()
		f.want("the disposition", []any{got.First, got.State, got.Settled}, []any{d.ID, released, false})
		f.wantReady(address, 1)
		f.wantBodies(l.Drain(1)) // nothing more until it settles
		d.Settle(released)
		f.wantCount(l.Take(), 1)
	})
}

func TestOutcomesOnAStreamOnlySettle(t *testing.T) { // A1-OUT-35
	f := setUp(t)
	address := f.declare("stream", "x-queue-type", "stream")
	f.publish(address, numbers(3)...)
	l := f.session.Attach(filtered(address, "rabbitmq:stream-offset-spec", "first"))
	for i, d := range f.receive(l, numbers(3)...) {
		d.Settle([]wire.State{released, failed, rejected}[i])
	}
	f.wantBodies(l.Drain(5))
	f.wantBodies(f.session.Attach(filtered(address, "rabbitmq:stream-offset-spec", "first")).Drain(5), numbers(3)...)
}
