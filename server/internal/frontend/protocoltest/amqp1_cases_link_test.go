package protocoltest_test

import (
	"strings"
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
)

func TestT23MissingQueue(t *testing.T) { // A1-LINK-04, A1-ERR-02, A1-ERR-30
	f := setUp(t)
	for _, attach := range []wire.Attach{peer.To("/queues/none"), peer.From("/queues/none")} {
		err := f.session.ExpectRefusal(attach, wire.NotFound)
		f.want("the description", err.Description, "no queue 'none' in vhost '"+f.vhost+"'")
	}
	f.wantAlive(f.session)
}

func TestT24PercentEncodedAddress(t *testing.T) { // A1-ADDR-05
	f := setUp(t)
	ch := f.channel()
	_, err := ch.QueueDeclare("a/b c", true, false, false, false, nil)
	f.must(err)
	f.publish("/queues/a%2Fb%20c", "m")
	d, _, err := ch.Get("a/b c", true)
	f.must(err)
	f.want("the body", string(d.Body), "m")
}

func TestT25SubjectIsNoRoutingKey(t *testing.T) { // A1-ADDR-03, A1-ANN-01, A1-ANN-02
	f := setUp(t)
	f.admin.Bind("q", "amq.fanout", "")
	f.send("/exchanges/amq.fanout", peer.Message{Properties: map[int]any{wire.Subject: "s"}, Data: "m"}.Encode())
	d := f.wantContents(q, "m")[0]
	f.want("x-exchange", d.Annotation("x-exchange"), "amq.fanout")
	f.want("x-routing-key", d.Annotation("x-routing-key"), "")
}

func TestT26BareNameCreatesAQueue(t *testing.T) { // A1-V1-11
	f := setUp(t)
	f.session.Sender("new")
	queue := f.admin.MustManage("GET", "/queues/new", nil)
	f.want("the type", entry(queue, "type"), "classic")
	f.want("durable", entry(queue, "durable"), true)
}

func TestT27DetachIsAnsweredInKind(t *testing.T) { // A1-LINK-11, A1-LINK-12, A1-OUT-18
	f := setUp(t)
	for _, closed := range []bool{true, false} {
		l := f.deliver(q).Link
		f.want("the consumer's detach", l.Detach(closed), &wire.Detach{Handle: l.Attached.Handle, Closed: closed})
		f.wantCount(f.wantContents(q, "m")[0], 1)
		f.want("closed", f.session.Sender(q).Detach(closed).Closed, closed)
	}
}

func TestT28QueueDeleted(t *testing.T) { // A1-LINK-14, A1-ERR-08
	f := setUp(t)
	sender, receiver := f.session.Sender(q), f.session.Receiver(q)
	sender.Publish(peer.Data("m"))
	d := receiver.Take()
	f.admin.MustManage("DELETE", q, nil)
	sender.ExpectDetach(wire.ResourceDeleted)
	receiver.ExpectDetach(wire.ResourceDeleted)
	d.Accept()
	f.wantAlive(f.session)
}

func TestT29LinkRecoveryIsRefused(t *testing.T) { // A1-LINK-15, A1-ERR-06
	f := setUp(t)
	attach := peer.To(q)
	attach.Unsettled = wire.Map{{Key: []byte("tag")}}
	f.session.ExpectRefusal(attach, wire.NotImplemented)
	attach.Unsettled, attach.IncompleteUnsettled = wire.Map{}, true
	f.session.ExpectRefusal(attach, wire.NotImplemented)
	attach.IncompleteUnsettled = false
	f.session.Attach(attach).Publish(peer.Data("m"))
}

func TestT30TransferBreaksTheSettleMode(t *testing.T) { // A1-LINK-07, A1-ERR-05
	f := setUp(t)
	for _, mode := range []wire.SenderSettleMode{wire.Settled, wire.Unsettled} {
		attach := peer.To(q)
		attach.SenderSettleMode = mode
		l := f.session.Attach(attach)
		transfer := l.First()
		transfer.Settled.Value = mode != wire.Settled
		f.session.Transfer(transfer, peer.Data("m"))
		l.ExpectDetach(wire.InvalidField)
	}
	f.wantContents(q)
}

func TestT31ConsumerSettlesSecond(t *testing.T) { // A1-LINK-08, A1-OUT-32
	f := setUp(t)
	f.publish(q, "m")
	attach := peer.From(q)
	attach.ReceiverSettleMode = wire.Second
	l := f.session.Attach(attach)
	f.want("the mode", l.Attached.ReceiverSettleMode, wire.Second)
	d := l.Take()
	f.session.Send(&wire.Disposition{Role: wire.Receiver, First: d.ID, State: accepted})
	answer := f.session.AwaitDisposition()
	f.want("the answer", []any{answer.First, answer.Last.Or(answer.First), answer.Settled}, []any{d.ID, d.ID, true})
	l.Detach(true)
	f.wantContents(q)
}

func TestAnswerToAPublisher(t *testing.T) { // A1-LINK-01, A1-LINK-02, A1-CRED-06, A1-BAD-06
	f := setUp(t)
	attach := peer.To(q)
	attach.Source.Address, attach.SenderSettleMode, attach.InitialDeliveryCount.Set = "here", wire.Unsettled, false
	f.session.Sender(q)
	l := f.session.Attach(attach)
	a := l.Attached
	f.want("the answer", []any{a.Handle, a.Source.Address, a.Target.Address, a.SenderSettleMode, a.MaxMessageSize},
		[]any{uint32(1), "here", q, wire.Unsettled, uint64(16 << 20)})
	flow := l.AwaitFlow()
	f.want("the credit", []uint32{flow.DeliveryCount.Value, flow.LinkCredit.Value}, []uint32{0, 2000})
	f.want("the answer to an echo", l.Echo().LinkCredit.Value, uint32(2000))
}

func TestAnswerToAConsumer(t *testing.T) { // A1-LINK-03, A1-LINK-07, A1-LINK-09, A1-LINK-10
	f := setUp(t)
	attach := peer.From(q, "unknown")
	attach.SenderSettleMode, attach.MaxMessageSize = wire.Mixed, 12345
	a := f.session.Attach(attach).Attached
	f.want("the answer", []any{a.Source.Address, a.SenderSettleMode, a.InitialDeliveryCount.Set, a.MaxMessageSize, len(a.Source.Outcomes)},
		[]any{q, wire.Unsettled, true, uint64(12345), 4})
	f.want("the default outcome", a.Source.DefaultOutcome, released)

	attach.Source.Outcomes, attach.Source.DefaultOutcome = []wire.Symbol{"amqp:accepted:list", "amqp:modified:list"}, failed
	a = f.session.Attach(attach).Attached
	f.want("the outcomes", a.Source.Outcomes, attach.Source.Outcomes)
	f.want("the default outcome", a.Source.DefaultOutcome, failed)
	attach.Source.Outcomes = []wire.Symbol{"amqp:lost:list"}
	f.session.ExpectRefusal(attach, wire.NotImplemented)
}

func TestConsumerMayAskForSettledDeliveries(t *testing.T) { // A1-LINK-07
	f := setUp(t)
	f.publish(q, "1", "2", "3")
	attach := peer.From(q)
	attach.SenderSettleMode = wire.Settled
	l := f.session.Attach(attach)
	f.want("the mode", l.Attached.SenderSettleMode, wire.Settled)
	d := f.receive(l, "1", "2")[0]
	f.want("settled", d.Transfers[0].Settled, wire.Some(true))
	d.Settle(released)
	l.Detach(true)
	f.wantContents(q, "3")
}

func TestLinksMayShareAName(t *testing.T) { // A1-LINK-06
	f := setUp(t)
	attach := peer.To(q)
	attach.Name = "same"
	first, second := f.session.Attach(attach), f.session.Attach(attach)
	first.Publish(peer.Data("1"))
	second.Publish(peer.Data("2"))
}

func TestAttachWithoutATerminus(t *testing.T) { // A1-BAD-07, A1-BAD-08
	f := setUp(t)
	f.session.ExpectRefusal(wire.Attach{Role: wire.Sender, InitialDeliveryCount: wire.Some[uint32](0)}, wire.InvalidField)
	f.session.ExpectRefusal(wire.Attach{Role: wire.Receiver}, wire.NotFound)
}

func TestFramesForADetachedLink(t *testing.T) { // A1-LINK-13, A1-BAD-05
	f := setUp(t)
	for _, frame := range []wire.Performative{&wire.Flow{Handle: wire.Some[uint32](0)}, &wire.Detach{}, &wire.Transfer{}} {
		s := f.conn.Begin()
		s.Sender(q).Detach(true)
		s.Send(frame)
		s.ExpectEnd(wire.UnattachedHandle)
	}
}

func TestFramesThatCrossADetachAreIgnored(t *testing.T) { // A1-LINK-13
	f := setUp(t)
	publisher, consumer := f.session.Offer(peer.To("/queues/none")), f.session.Offer(peer.From("/queues/none"))
	transfer := strayTransfer
	transfer.Handle = publisher.Handle
	f.session.Transfer(transfer, peer.Data("m"))
	f.session.NextDeliveryID++
	consumer.Flow(wire.Flow{LinkCredit: wire.Some[uint32](1), Drain: true})
	publisher.ExpectDetach(wire.NotFound)
	consumer.ExpectDetach(wire.NotFound)
	f.wantAlive(f.session)
}

func TestExclusiveQueueOfAnotherConnection(t *testing.T) { // A1-LINK-17, A1-ERR-07
	f := setUp(t)
	f.admin.MustManage("PUT", "/queues/theirs", peer.Strings("exclusive", true))
	f.session.ExpectRefusal(peer.From("/queues/theirs"), wire.ResourceLocked)
	f.session.Sender("/queues/theirs").Publish(peer.Data("m"))
}

func TestPermissionsApplyToLinks(t *testing.T) { // A1-LINK-18, A1-ERR-19
	f := setUp(t)
	user := f.addUser("", "^amq.default$", "^q$")
	s := f.ConnectAMQP1(f, user).Begin()
	s.ExpectRefusal(peer.To("/exchanges/amq.direct/k"), wire.UnauthorizedAccess)
	s.ExpectRefusal(peer.From(f.declare("other")), wire.UnauthorizedAccess)
	sender, receiver := s.Sender(q), s.Receiver(q)
	sender.Publish(peer.Data("1"))
	receiver.Credit(10)
	receiver.Receive()

	f.permit(user, "", "^amq.default$", "")
	receiver.ExpectDetach(wire.DetachForced)
	sender.Publish(peer.Data("2"))
	f.permit(user, "", "", "")
	sender.Send(peer.Data("3"))
	f.want("the publisher has an error", sender.AwaitDetach().Error != nil, true)
	s.Sync()
	f.wantContents(q, "1", "2")
}

func TestLimitOfConsumersRefusesTheLink(t *testing.T) { // A1-ERR-03
	f := setUpOwn(t, server.Config{Limits: server.Limits{ConsumersPerChannel: 1}})
	f.session.Receiver(q)
	f.session.ExpectRefusal(peer.From(q), wire.ResourceLimitExceeded)
	f.wantAlive(f.session)
}

func TestAnswerThatExceedsTheClientsFrames(t *testing.T) { // A1-ERR-12
	f := setUp(t)
	c := f.connectWith(wire.Open{MaxFrameSize: wire.Some[uint32](512)})
	s := c.Begin()
	s.ExpectRefusal(peer.From("/queues/"+strings.Repeat("n", 255)), wire.NotFound)
	s.ExpectRefusal(peer.From("/no/"+strings.Repeat("n", 2000)), wire.InvalidField) // the description is cut to fit
	attach := peer.From(q)
	attach.Name = strings.Repeat("n", 600)
	s.Send(&attach)
	s.ExpectEnd(wire.FrameSizeTooSmall)
	f.wantAlive(c.Begin())
}
