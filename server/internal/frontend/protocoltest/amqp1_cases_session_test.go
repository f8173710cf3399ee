package protocoltest_test

import (
	"math"
	"strings"
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
)

func TestT16BeginOnAChannelInUse(t *testing.T) { // A1-SESS-04
	f := setUp(t)
	f.session.Send(&wire.Begin{})
	f.conn.ExpectClose(wire.IllegalState)
}

func TestT17WindowLimitsTransfers(t *testing.T) { // A1-SESS-06
	f := setUp(t)
	f.publish(q, numbers(10)...)
	s := f.conn.BeginWith(wire.Begin{IncomingWindow: 3})
	l := s.Receiver(q)
	l.Credit(10)
	f.expect(l, "1", "2", "3")
	f.wantAlive(f.session) // a fourth transfer would fail the test meanwhile
	s.Flow(wire.Flow{})
	f.expect(l, "4", "5", "6")
	f.wantAlive(f.session)
}

func TestWindowCountsFrames(t *testing.T) { // A1-SESS-06, A1-SESS-12
	f := setUp(t)
	body := strings.Repeat("x", 3000)
	f.publish(q, body, body)
	s := f.connectWith(wire.Open{MaxFrameSize: wire.Some[uint32](512)}).BeginWith(wire.Begin{IncomingWindow: 1})
	l := s.Receiver(q)
	l.Credit(2)
	for frames := uint32(1); len(l.Deliveries) < 2; frames++ {
		s.Await("a transfer", func() bool { return s.NextIncomingID == frames })
		s.Flow(wire.Flow{})
	}
	for i, d := range f.expect(l, body, body) {
		f.want("the delivery id", d.ID, uint32(i))
	}
}

func TestWindowMayShrinkBelowZero(t *testing.T) { // A1-SESS-06
	f := setUp(t)
	f.publish(q, "1", "2")
	s := f.conn.BeginWith(wire.Begin{IncomingWindow: 2})
	l := s.Receiver(q)
	l.Credit(10)
	f.expect(l, "1", "2")
	s.Send(&wire.Flow{IncomingWindow: 1}) // counts from the broker's first id
	f.publish(q, "3")
	f.wantAlive(f.session)
	s.Flow(wire.Flow{})
	f.expect(l, "3")
}

func TestLargestWindowAndCredit(t *testing.T) { // A1-TYPE-39: neither is a sequence number
	f := setUp(t)
	f.publish(q, "1", "2")
	l := f.session.Receiver(q)
	l.Credit(2)
	f.expect(l, "1", "2")
	l.Credit(1)
	f.session.Send(&wire.Flow{IncomingWindow: math.MaxUint32, Handle: wire.Some(l.Handle), LinkCredit: wire.Some[uint32](math.MaxUint32)})
	f.session.Send(&wire.Disposition{Role: wire.Receiver, State: accepted})
	f.session.AwaitDisposition() // the flow has been handled
	f.publish(q, "3")
	f.expect(l, "3")
}

func TestT18FlowAheadOfTheBroker(t *testing.T) { // A1-SESS-07, A1-SESS-10, A1-ERR-17
	f := setUp(t)
	s := f.conn.Begin()
	s.NextIncomingID += 100
	s.Flow(wire.Flow{})
	s.ExpectEnd(wire.WindowViolation)
	f.wantAlive(f.session)
}

func TestT19TransferWithoutALink(t *testing.T) { // A1-BAD-05
	s := setUp(t).session
	s.Transfer(strayTransfer, peer.Data("m"))
	s.ExpectEnd(wire.UnattachedHandle)
}

var strayTransfer = wire.Transfer{Handle: 9, DeliveryID: wire.Some[uint32](0), DeliveryTag: []byte{0}, MessageFormat: wire.Some[uint32](0)}

func TestT20HandleInUse(t *testing.T) { // A1-LINK-05
	s := setUp(t).session
	s.Sender(q)
	again := peer.To(q)
	again.Name = "again"
	s.Send(&again)
	s.ExpectEnd(wire.HandleInUse)
}

func TestT21SessionEcho(t *testing.T) { // A1-SESS-05, A1-SESS-08
	f := setUp(t)
	f.want("the window", f.session.Begun.IncomingWindow, uint32(2048))
	f.session.Flow(wire.Flow{Echo: true})
	f.want("the flow", peer.Expect[*wire.Flow](f.conn),
		&wire.Flow{NextIncomingID: wire.Some[uint32](0), IncomingWindow: 2048, OutgoingWindow: math.MaxUint32})
}

func TestT22EndedSessionIgnoresFrames(t *testing.T) { // A1-SESS-03, A1-SESS-10
	f := setUp(t)
	f.session.Transfer(strayTransfer, peer.Data("m"))
	f.session.AwaitEnd()
	f.session.Transfer(strayTransfer, peer.Data("m"))
	f.session.Transfer(strayTransfer, peer.Data("m"))
	f.session.End()
	f.session.Send(&wire.Begin{IncomingWindow: 1, OutgoingWindow: 1})
	peer.Expect[*wire.Begin](f.conn)
}

func TestEndFollowsTheOutcomes(t *testing.T) { // A1-SESS-09
	f := setUp(t)
	held := f.declare("held")
	f.deliver(held)
	l := f.session.Sender(q)
	id := l.Send(peer.Data("whole"))
	f.begin(l, peer.Data("torn"))
	f.want("the error", f.session.End().Error, (*wire.Error)(nil))
	f.wantOutcome(f.session.Outcome(id), wire.CodeAccepted)
	f.session = f.conn.Begin()
	f.wantContents(q, "whole")
	f.wantCount(f.wantContents(held, "m")[0], 1)
}

func TestLimitsOfSessionsAndLinks(t *testing.T) { // A1-SESS-02, A1-SESS-11
	f := setUpOwn(t, server.Config{AMQP1: server.AMQP1Config{MaxSessions: 2, MaxLinks: 2}})
	f.want("channel-max", f.conn.Opened.ChannelMax, wire.Some[uint16](1))
	s := f.conn.Begin()
	f.want("handle-max", s.Begun.HandleMax, wire.Some[uint32](1))
	s.Sender(q)
	s.Receiver(q)
	third := peer.To(q)
	third.Handle = 2
	s.Send(&third)
	s.ExpectEnd(wire.FramingError)
	f.wantAlive(f.session)
	f.conn.Send(2, &wire.Begin{})
	f.conn.ExpectClose(wire.FramingError)
}

func TestSessionsCountAsChannels(t *testing.T) { // A1-SET-22
	f := setUp(t)
	user := f.addUser("", "", "")
	f.api("PUT", "user-limits/"+user.User+"/max-channels", object{"value": 1})
	c := f.ConnectAMQP1(f, user)
	c.Begin().End()
	first := c.Begin()
	c.Begin().ExpectEnd(wire.ResourceLimitExceeded)
	first.Sync()
}

func TestSmallWindowIsOpenedAgain(t *testing.T) { // A1-SESS-05, A1-CRED-06
	f := setUpOwn(t, server.Config{AMQP1: server.AMQP1Config{IncomingWindow: 1, LinkCredit: 1}})
	large := strings.Repeat("x", 400<<10)
	f.publish(q, "1", large, "3")
	f.wantContents(q, "1", large, "3")
}
