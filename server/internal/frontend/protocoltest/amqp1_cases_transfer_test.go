package protocoltest_test

import (
	"math"
	"slices"
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
)

// begin sends the first half of a message, and returns its transfer and the other half.
func (f *fixture) begin(l *peer.Link, message []byte) (first wire.Transfer, rest []byte) {
	f.Helper()
	first = l.First()
	first.More = true
	l.Session.Transfer(first, message[:len(message)/2])
	return first, message[len(message)/2:]
}

func TestT37MessageInThreeTransfers(t *testing.T) { // A1-XFER-02
	f := setUp(t)
	l := f.session.Sender(q)
	first, rest := f.begin(l, peer.Data("in three parts"))
	f.session.Transfer(wire.Transfer{Handle: l.Handle, More: true}, rest)
	f.session.Transfer(wire.Transfer{Handle: l.Handle}, nil)
	f.wantOutcome(l.Outcome(first.DeliveryID.Value), wire.CodeAccepted)
	f.wantContents(q, "in three parts")
}

func TestT38AbortedDelivery(t *testing.T) { // A1-XFER-05
	f := setUp(t)
	l := f.session.Sender(q)
	first, rest := f.begin(l, peer.Data("aborted"))
	f.session.Transfer(wire.Transfer{Handle: l.Handle, Aborted: true, More: true}, rest)
	single := l.First()
	single.Aborted = true
	f.session.Transfer(single, peer.Data("aborted at once"))
	l.Publish(peer.Data("whole"))
	f.wantContents(q, "whole")
	f.want("the answer to the aborted delivery", f.session.Answered(first.DeliveryID.Value), (*wire.Disposition)(nil))
	f.want("the delivery count", l.Echo().DeliveryCount.Value, uint32(3))
}

func TestT39InterleavedLinks(t *testing.T) { // A1-XFER-03
	f := setUp(t)
	a, b := f.session.Sender(q), f.session.Sender(q)
	firstA, restA := f.begin(a, peer.Data("of the first link"))
	firstB, restB := f.begin(b, peer.Data("of the second link"))
	f.session.Transfer(wire.Transfer{Handle: b.Handle}, restB) // the later id is complete first
	f.wantOutcome(b.Outcome(firstB.DeliveryID.Value), wire.CodeAccepted)
	f.want("the early answer", f.session.Answered(firstA.DeliveryID.Value), (*wire.Disposition)(nil))
	f.session.Transfer(wire.Transfer{Handle: a.Handle}, restA)
	f.wantOutcome(a.Outcome(firstA.DeliveryID.Value), wire.CodeAccepted)
	f.wantContents(q, "of the second link", "of the first link")
}

func TestT40MessageTooLarge(t *testing.T) { // A1-XFER-06, A1-ERR-20
	const limit = 1000
	f := setUpOwn(t, server.Config{MaxMessageSize: limit})
	l := f.session.Sender(q)
	f.want("max-message-size", l.Attached.MaxMessageSize, uint64(limit))
	sized := func(n int) []byte { return peer.Section(wire.CodeData, make([]byte, n-8)) }
	l.Publish(sized(limit))
	l.Send(sized(limit + 1))
	l.ExpectDetach(wire.MessageSizeExceeded)

	l = f.session.Sender(q)
	_, rest := f.begin(l, sized(limit+2))
	f.session.Transfer(wire.Transfer{Handle: l.Handle, More: true}, rest) // refused before its end
	l.ExpectDetach(wire.MessageSizeExceeded)
	f.wantReady(q, 1)
}

func TestT41UndecodableMessage(t *testing.T) { // A1-XFER-21, A1-XFER-23
	f := setUp(t)
	l := f.session.Sender(q)
	l.ExpectRejection([]byte{0xff, 0xff}, wire.DecodeError)
	l.ExpectRejection(slices.Concat(peer.Data("m"), peer.Section(wire.CodeProperties, wire.List{})), wire.DecodeError)
	l.ExpectRejection(peer.Section(0x79, nil), wire.DecodeError)
	l.Publish(peer.Data("m"))
	transfer := l.First()
	transfer.Settled.Value = true
	f.session.Transfer(transfer, []byte{0xff, 0xff})
	l.ExpectDetach(wire.DecodeError)
	f.wantContents(q, "m")
}

func TestT42MessageWithoutABody(t *testing.T) { // A1-XFER-20
	f := setUp(t)
	properties := peer.Message{Properties: map[int]any{wire.Subject: "s"}}.Encode()
	f.send(q, properties, nil)
	got := f.wantContents(q, "", "")
	f.want("the first message", got[0].Bare(), properties)
	f.want("the second message", got[1].Bare(), []byte{})
}

func TestT43SequenceNumbersWrap(t *testing.T) { // A1-TYPE-39
	f := setUp(t)
	attach := peer.To(q)
	attach.InitialDeliveryCount.Value = math.MaxUint32
	s := f.conn.BeginWith(wire.Begin{NextOutgoingID: math.MaxUint32, IncomingWindow: 10, OutgoingWindow: 10})
	s.Attach(attach).Publish(peer.Data("1"), peer.Data("2"))
	f.wantContents(q, "1", "2")
}

func TestInvalidTransfersDetachTheLink(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change    func(*fixture, *peer.Link, *wire.Transfer)
		condition wire.Symbol
	}{
		"no id":  {func(_ *fixture, _ *peer.Link, t *wire.Transfer) { t.DeliveryID.Set = false }, wire.InvalidField}, // A1-XFER-01
		"resume": {func(_ *fixture, _ *peer.Link, t *wire.Transfer) { t.Resume = true }, wire.NotImplemented},        // A1-LINK-15
		"new id before the last has ended": {
			func(f *fixture, l *peer.Link, _ *wire.Transfer) { f.begin(l, peer.Data("torn")) }, wire.InvalidField, // A1-XFER-02
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := setUp(t)
			l := f.session.Sender(q)
			transfer := l.First()
			c.change(f, l, &transfer)
			f.session.Transfer(transfer, peer.Data("m"))
			l.ExpectDetach(c.condition)
			f.wantContents(q)
		})
	}
}

func TestDeliveryIDInUse(t *testing.T) { // A1-XFER-09
	f := setUp(t)
	l := f.session.Sender(q)
	transfer := l.First()
	f.conn.Raw(slices.Repeat(transferFrame(transfer, peer.Data("m")), 2)) // in one write, so that the first cannot be settled yet
	l.ExpectDetach(wire.InvalidField)
	f.wantContents(q, "m")
}

// transferFrame returns a transfer on channel 0.
func transferFrame(t wire.Transfer, payload []byte) []byte {
	return peer.RawFrame(0, append(t.Append(nil), payload...)...)
}

func TestTolerableTransfers(t *testing.T) { // A1-XFER-01, A1-XFER-04, A1-XFER-22, A1-XFER-24, A1-OUT-05
	f := setUp(t)
	l := f.session.Sender(q)
	odd := l.First()
	odd.DeliveryTag, odd.MessageFormat.Value, odd.Batchable = nil, 0x80013700, true
	f.session.Transfer(odd, peer.Data("odd"))
	f.wantOutcome(l.Outcome(odd.DeliveryID.Value), wire.CodeAccepted)
	late, rest := f.begin(l, peer.Data("settled late"))
	f.session.Transfer(wire.Transfer{Handle: l.Handle, Settled: wire.Some(true)}, rest)
	sequences := slices.Repeat(peer.Section(wire.CodeSequence, wire.List{}), 2)
	l.Publish(peer.Message{Annotations: peer.Symbols("plain", true), Data: "annotated"}.Encode(), sequences)

	got := f.wantContents(q, "odd", "settled late", "annotated", "")
	f.want("the format", got[0].Transfers[0].MessageFormat.Value, uint32(0))
	f.want("the annotation", got[2].Annotation("plain"), true)
	f.want("the sequences", got[3].Bare(), sequences)
	f.want("the answer to a settled delivery", f.session.Answered(late.DeliveryID.Value), (*wire.Disposition)(nil))
	tags := map[string]bool{} // A1-XFER-08
	for _, d := range got {
		tags[string(d.Transfers[0].DeliveryTag)] = true
	}
	f.want("the number of tags", len(tags), len(got))
}

func TestPublisherSettlesSecond(t *testing.T) { // A1-LINK-08, A1-XFER-11, A1-BAD-09
	f := setUp(t)
	held := f.deliver(f.declare("held"))
	attach := peer.To(q)
	attach.ReceiverSettleMode = wire.Second
	l := f.session.Attach(attach)
	f.want("the mode", l.Attached.ReceiverSettleMode, wire.Second)
	for range 2 { // the id is free again
		f.session.NextDeliveryID = held.ID
		id := l.Send(peer.Data("m"))
		f.wantOutcome(l.Outcome(id), wire.CodeAccepted)
		f.want("settled", f.session.Answered(id).Settled, false)
		f.session.Send(&wire.Disposition{Role: wire.Sender, First: id, Settled: true, State: accepted})
	}
	held.Link.Detach(true)
	f.wantContents("/queues/held", "m")
}

func TestOutcomesKeepToTheirDeliveries(t *testing.T) { // A1-XFER-10
	f := setUp(t)
	stored, unrouted := f.session.Sender(q), f.session.Sender("/exchanges/amq.direct")
	want := map[uint32]wire.Code{}
	var bodies []string
	for i, body := range numbers(300) {
		switch {
		case i%7 == 3:
			want[unrouted.Send(peer.Data(body))] = wire.CodeReleased
		case i%11 == 5:
			want[stored.Send([]byte{0xff})] = wire.CodeRejected
		default:
			want[stored.Send(peer.Message{Header: &wire.Header{Durable: i%2 == 0}, Data: body}.Encode())] = wire.CodeAccepted
			bodies = append(bodies, body)
		}
	}
	for id, code := range want {
		f.want("the outcome", f.session.Outcome(id).Code, code)
	}
	f.wantContents(q, bodies...)
}
