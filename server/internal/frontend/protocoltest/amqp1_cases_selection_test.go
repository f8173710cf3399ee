package protocoltest_test

import (
	"testing"
	"time"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

const selectorFilter = "apache.org:selector-filter:string"

// filtered returns the attach of a consumer with one filter, whose name is its descriptor.
func filtered(address string, descriptor wire.Symbol, value any) wire.Attach {
	attach := peer.From(address)
	attach.Source.Filter = wire.Map{{Key: descriptor, Value: wire.Described{Descriptor: descriptor, Value: value}}}
	return attach
}

// with returns a durable message with one application property.
func with(key string, value any, body string) []byte {
	return peer.Message{Header: &wire.Header{Durable: true}, Application: peer.Strings(key, value), Data: body}.Encode()
}

func TestT65StreamOffset(t *testing.T) { // A1-FILT-20, A1-BAD-13
	f := setUp(t)
	address := f.declare("stream", "x-queue-type", "stream")
	f.publish(address, numbers(10)...)
	d := f.session.Attach(filtered(address, "rabbitmq:stream-offset-spec", uint64(5))).Take()
	f.want("the message", []any{d.Body(), d.Annotation("x-stream-offset")}, []any{"6", int64(5)})
}

func TestInvalidFiltersAreRefused(t *testing.T) { // A1-BAD-13, A1-SELX-09
	f := setUp(t)
	f.session.ExpectRefusal(filtered(f.declare("stream", "x-queue-type", "stream"), "rabbitmq:stream-offset-spec", "foo"), wire.InvalidField)
	f.session.ExpectRefusal(filtered(q, selectorFilter, "a = \n("), wire.InvalidField)
}

func TestT66SQLFilterOnAStream(t *testing.T) { // A1-FILT-06
	f := setUp(t)
	attach := filtered(f.declare("stream", "x-queue-type", "stream"), "rabbitmq:stream-offset-spec", "first")
	for i, body := range numbers(6) {
		f.send(attach.Source.Address, with("x", int32(i), body))
	}
	sql := wire.Described{Descriptor: wire.Symbol("amqp:sql-filter"), Value: "a.x > 3"}
	attach.Source.Filter = append(attach.Source.Filter, peer.Symbols("sql-filter", sql)...)
	l := f.session.Attach(attach)
	f.want("the filter", entry(l.Attached.Source.Filter, "sql-filter"), sql)
	f.wantBodies(l.Drain(10), "5", "6")
}

func TestT67UnknownFilter(t *testing.T) { // A1-LINK-03
	f := setUp(t)
	f.publish(q, "1", "2")
	l := f.session.Attach(filtered(q, "example:unknown", "x"))
	f.want("the number of filters", len(l.Attached.Source.Filter), 0)
	f.receive(l, "1", "2")
}

func browser(attach wire.Attach) wire.Attach {
	attach.Source.DistributionMode = "copy"
	return attach
}

func TestT76Browse(t *testing.T) { // A1-BRW-01, A1-BRW-02
	f := setUp(t)
	f.publish(q, "1", "2", "3")
	attach := browser(peer.From(q))
	attach.SenderSettleMode = wire.Settled
	l := f.session.Attach(attach)
	f.want("the mode", l.Attached.Source.DistributionMode, wire.Symbol("copy"))
	f.wantBodies(l.Drain(100), "1", "2", "3")
	f.want("first-acquirer", f.wantContents(q, "1", "2", "3")[0].Header.FirstAcquirer, true)
}

func TestBrowserSeesOnlyReadyMessages(t *testing.T) { // A1-BRW-01, A1-BRW-03
	onEachType(t, func(f *fixture, address string) {
		f.deliver(address)
		f.send(address, annotated("x-opt-delivery-delay", int64(3_600_000), "delayed"))
		f.publish(address, "1", "2", "3")
		l := f.session.Attach(browser(peer.From(address)))
		f.receive(l, "1")[0].Accept()
		f.wantNothing(l)
		rest := l.Drain(100)
		f.wantBodies(rest, "2", "3")
		rest[0].Settle(rejected)
		rest[1].Settle(failed)
		l.Credit(5)
		f.publish(address, "4")
		f.expect(l, "4")
		f.wantContents(address, "1", "2", "3", "4")
		f.wantContents(q)
	})
}

func TestBrowserFollowsPrioritiesAndSelectors(t *testing.T) { // A1-BRW-01, A1-SEL-04
	f := setUp(t)
	address := f.declare("ranked", "x-max-priority", int64(9))
	for i, body := range numbers(4) {
		f.send(address, peer.Message{Header: &wire.Header{Priority: wire.Some(uint8(i))}, Application: peer.Strings("odd", i%2 == 0), Data: body}.Encode())
	}
	f.wantBodies(f.session.Attach(browser(peer.From(address))).Drain(10), "4", "3", "2", "1")
	f.wantBodies(f.session.Attach(browser(filtered(address, selectorFilter, "odd"))).Drain(10), "3", "1")
	f.wantBodies(f.session.Attach(filtered(address, selectorFilter, "NOT odd")).Drain(10), "4", "2")
}

func TestBrowserIsNoConsumer(t *testing.T) { // A1-BRW-05
	f := setUp(t)
	f.admin.MustManage("PUT", "/queues/single", peer.Strings("auto_delete", true, "arguments", peer.Strings("x-single-active-consumer", true)))
	f.publish("/queues/single", "1", "2")
	f.session.Attach(browser(peer.From("/queues/single"))).Detach(true) // does not delete the queue
	l := f.session.Attach(browser(peer.From("/queues/single")))
	f.receive(f.session.Receiver("/queues/single"), "1")
	f.wantBodies(l.Drain(5), "2")
	f.admin.MustManage("DELETE", "/queues/single", nil)
	l.ExpectDetach(wire.ResourceDeleted)
	f.ConnectAMQP1(f, f.addUser(".*", ".*", "")).Begin().ExpectRefusal(browser(peer.From(q)), wire.UnauthorizedAccess)
}

func TestT77Selector(t *testing.T) { // A1-SEL-01
	f := setUp(t)
	f.send(q, with("color", "red", "1"), with("color", "blue", "2"), with("color", "red", "3"))
	f.wantBodies(f.session.Attach(filtered(q, selectorFilter, "color = 'red'")).Drain(10), "1", "3")
	f.wantContents(q, "2")
}

func TestDrainWithASelectorReachesTheEnd(t *testing.T) { // A1-SEL-02, A1-SEL-03
	f := setUp(t)
	f.send(q, with("color", "red", "held"))
	held := f.session.Receiver(q).Take()
	f.publish(q, numbers(3000)...)
	f.send(q, with("color", "red", "last"))
	f.wantBodies(f.session.Attach(browser(filtered(q, selectorFilter, "color = 'red'"))).Drain(10), "last")
	l := f.session.Attach(filtered(q, selectorFilter, "color = 'red'"))
	f.wantBodies(l.Drain(10), "last")
	held.Settle(released)
	f.wantBodies(l.Drain(10), "held")
}

func annotated(key string, value any, body string) []byte {
	return peer.Message{Header: &wire.Header{Durable: true}, Annotations: peer.Symbols(key, value), Data: body}.Encode()
}

func TestT79DeliveryTime(t *testing.T) { // A1-DELAY-01 to A1-DELAY-04
	f := setUp(t)
	const key, clockSlack = "x-opt-delivery-time", 50 * time.Millisecond
	l := f.session.Receiver(q)
	l.Credit(5)
	due := time.Now().Add(500 * time.Millisecond)
	f.send(q, annotated(key, due.Add(time.Hour).UnixMilli(), "later"), annotated(key, due.UnixMilli(), "soon"))
	d := f.expect(l, "soon")[0]
	if early := time.Until(due); early > clockSlack {
		t.Errorf("delivered %v early", early)
	}
	f.want(key, d.Annotation(key), due.UnixMilli())
	f.wantNothing(l)
}

func TestFormsOfADelay(t *testing.T) { // A1-DELAY-01 to A1-DELAY-04
	f := setUp(t)
	tomorrow := wire.Timestamp(time.Now().Add(24 * time.Hour).UnixMilli())
	l := f.session.Sender(q)
	l.Publish(
		annotated("x-opt-delivery-time", tomorrow, "timestamp"), annotated("x-opt-delivery-delay", uint32(3_600_000), "delay"),
		annotated("x-opt-delivery-delay", int8(-1), "negative"),
		peer.Message{Annotations: peer.Symbols("x-opt-delivery-delay", int64(3_600_000), "x-opt-delivery-time", int64(1)), Data: "both"}.Encode(),
	)
	l.ExpectRejection(annotated("x-opt-delivery-time", "soon", "text"), wire.InvalidField)
	f.wantContents(q, "negative", "both")
	f.want("the purged messages", entry(f.admin.MustManage("DELETE", q+"/messages", nil), "message_count"), uint64(2))

	l = f.session.Sender("/exchanges/amq.direct")
	f.wantOutcome(l.Outcome(l.Send(annotated("x-opt-delivery-time", tomorrow, "unrouted"))), wire.CodeReleased)
	stream := f.declare("stream", "x-queue-type", "stream")
	f.session.Sender(stream).ExpectRejection(annotated("x-opt-delivery-time", tomorrow, "refused"), wire.PreconditionFailed)
}

func TestGroupIsHeldWhileOneOfItsMessagesIsUnsettled(t *testing.T) { // A1-GRP-01, A1-GRP-02
	f := setUp(t)
	address := f.declare("grouped", "x-message-groups", true)
	of := func(group, body string) []byte {
		return peer.Message{Properties: map[int]any{wire.GroupID: group, wire.GroupSequence: uint32(7)}, Data: body}.Encode()
	}
	f.send(address, of("a", "a1"), of("a", "a2"), of("b", "b1"))
	first, second := f.session.Receiver(address), f.session.Receiver(address)
	d := f.receive(first, "a1")[0]
	f.want("the group", []any{d.Property(wire.GroupID), d.Property(wire.GroupSequence)}, []any{"a", uint32(7)})
	f.wantBodies(second.Drain(5), "b1")
	d.Accept()
	f.receive(first, "a2")
}
