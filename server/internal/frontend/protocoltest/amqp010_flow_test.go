package protocoltest_test

import (
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp010test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server"
)

func TestCreditIsUsedUp(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.publish("1", "2", "3")
	f.subscribe(wire.AcceptNone, wire.PreAcquired)
	f.run(&wire.MessageSetFlowMode{Destination: "d", FlowMode: wire.FlowCredit})
	f.grant(2, 0)
	f.receive()
	f.grant(0, wire.Unlimited)
	f.ok(f.s.Complete(f.receive("1", "2")...))
	f.receive()
	f.grant(wire.Unlimited-1, 0)
	f.grant(2, 0) // must not wrap around to 0
	f.receive("3")
	f.ok(f.s.Detach())
	f.wantReady()
}

func TestWindowMovesWithCompletionOnly(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.publish("1", "2", "3", "4", "5", "6", "7")
	f.subscribe(wire.AcceptExplicit, wire.PreAcquired)
	f.grant(2, wire.Unlimited)
	ids := f.receive("1", "2")
	f.ok(f.s.Accept(ids...))
	f.receive()
	f.ok(f.s.Complete(ids[1]))
	late := f.receive("3")
	f.ok(f.s.Complete(ids...)) // the second one counts once
	late = append(late, f.receive("4")...)

	f.run(&wire.MessageStop{Destination: "d"})
	f.grant(1, wire.Unlimited)
	ids = f.receive("5")
	f.ok(f.s.Complete(late...))
	f.receive()
	f.ok(f.s.Complete(ids...))
	f.receive("6")
}

func TestBytesCountHeaderAndBody(t *testing.T) {
	const size = 19 // as Qpid's tests count this message
	f := setUp010(t, server.Config{})
	for _, body := range []string{"message1", "message2", "message3"} {
		f.ok(f.s.Publish(peer.Transient("", "q", body)))
	}
	f.subscribe(wire.AcceptExplicit, wire.PreAcquired)
	f.grant(wire.Unlimited, 2*size-1)
	f.ok(f.s.Complete(f.receive("message1")...))
	f.receive("message2")
	f.grant(0, 1)
	f.receive("message3")
}

func TestFlushSendsWhatIsReadyAndEndsTheCredit(t *testing.T) {
	for name, mode := range map[string]wire.AcquireMode{"consumer": wire.PreAcquired, "browser": wire.NotAcquired} {
		t.Run(name, func(t *testing.T) {
			f := setUp010(t, server.Config{})
			bodies := make([]string, 200) // more than a new subscription gets at once
			f.publish(bodies...)
			for _, m := range []wire.Method{
				&wire.MessageSubscribe{Queue: "q", Destination: "d", AcquireMode: mode},
				&wire.MessageFlow{Destination: "d", Unit: wire.UnitByte, Value: wire.Unlimited},
				&wire.MessageFlow{Destination: "d", Unit: wire.UnitMessage, Value: 1000},
			} {
				_, err := f.s.Send(m)
				f.ok(err)
			}
			f.run(&wire.MessageFlush{Destination: "d"})
			f.want("the messages before the completion", len(f.s.Received()), len(bodies))
			f.publish("late")
			f.grant(1, 0)
			f.receive()
			f.grant(0, wire.Unlimited)
			f.receive("late")
		})
	}
}

func TestAcceptReleaseAndReject(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.publish("accepted", "released", "marked", "rejected", "kept")
	f.ok(f.s.Subscribe("q", "d", 5))
	ids := f.receive("accepted", "released", "marked", "rejected", "kept")
	f.run(
		&wire.MessageCancel{Destination: "d"},
		&wire.MessageAccept{Transfers: wire.SetOf(ids[0])},
		&wire.MessageRelease{Transfers: wire.SetOf(ids[2]), SetRedelivered: true},
		&wire.MessageRelease{Transfers: wire.SetOf(ids[0], ids[1])},
		&wire.MessageReject{Transfers: wire.SetOf(ids[1], ids[2], ids[3])},
	)
	got := f.wantReady("released", "marked")
	f.want("redelivered", []bool{got[0].Header.Delivery.Redelivered, got[1].Header.Delivery.Redelivered}, []bool{false, true})
	f.ok(f.s.Detach())
	f.wantReady("kept")
}

func TestBrowserAcquiresWhatNobodyHasTaken(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.publish("taken", "accepted", "released", "left")
	f.subscribe(wire.AcceptExplicit, wire.NotAcquired)
	f.grant(4, wire.Unlimited)
	ids := f.receive("taken", "accepted", "released", "left")
	_, err := f.another(peer.Options{}).Fetch("q", 1)
	f.ok(err)
	f.want("acquired", f.acquire(wire.SetOf(ids[2])), wire.SetOf(ids[2]))
	f.want("acquired", f.acquire(wire.SetOf(ids[:3]...)), wire.SetOf(ids[1]))
	f.run(&wire.MessageRelease{Transfers: wire.SetOf(ids[2])}, &wire.MessageAccept{Transfers: wire.SetOf(ids...)})
	f.ok(f.s.Detach())
	f.wantReady("released", "left")
}

func TestAcquireWithoutAcceptRemoves(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.publish("1", "2")
	f.subscribe(wire.AcceptNone, wire.NotAcquired)
	f.grant(2, wire.Unlimited)
	second := wire.SetOf(f.receive("1", "2")[1])
	f.want("acquired", f.acquire(second), second)
	f.restart()
	f.wantReady("1")
}

func TestOnlyTheLatestCancelledBrowsersCanAcquire(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.publish("1")
	var ids []uint32
	for range 5 {
		f.subscribe(wire.AcceptExplicit, wire.NotAcquired)
		f.grant(1, wire.Unlimited)
		ids = append(ids, f.receive("1")...)
		f.run(&wire.MessageCancel{Destination: "d"})
	}
	f.want("acquired", f.acquire(wire.SetOf(ids...)), wire.SetOf(ids[1]))
}

func TestJMSSelector(t *testing.T) {
	f := setUp010(t, server.Config{})
	for _, colour := range []string{"blue", "red"} {
		f.ok(f.s.Publish(peer.Persistent("", "q", colour).WithHeaders(object{"colour": colour})))
	}
	selecting := func(destination, selector string) wire.Method {
		return &wire.MessageSubscribe{Queue: "q", Destination: destination, Arguments: wire.MapOf(object{"x-filter-jms-selector": selector})}
	}
	f.run(selecting("empty", ""), selecting("d", "colour = 'red'"))
	f.grant(2, wire.Unlimited)
	f.receive("red")
	f.wantReady("blue")
	f.wantCode(f.s.Run(selecting("invalid", "colour =")), wire.InvalidArgument)
}
