package protocoltest_test

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
)

// clientMemory returns the bytes that count towards the virtual host's max-client-memory.
func (f *fixture) clientMemory() int {
	f.Helper()
	var vhost struct {
		Used int `json:"millrace_client_memory"`
	}
	f.API().Call(f, "GET", "/api/vhosts/"+url.PathEscape(f.vhost), nil, &vhost)
	return vhost.Used
}

// wantNoClientMemory cuts the fixture's connections, and waits until all memory has been given back.
func (f *fixture) wantNoClientMemory() {
	f.Helper()
	f.conn.Cut()
	f.admin.Cut()
	brokertest.Eventually(f, "no client memory is counted", func() bool { return f.clientMemory() == 0 })
}

func (f *fixture) wantCondition(err error, condition wire.Symbol) {
	f.Helper()
	if got, ok := errors.AsType[*wire.Error](err); !ok || got.Condition != condition {
		f.Fatalf("got %v, want %s\n%s", err, condition, f.conn.History())
	}
}

func TestClientMemoryIsLimited(t *testing.T) { // A1-ERR-03
	t.Parallel()
	piece := peer.Data(strings.Repeat("x", 100<<10))
	for name, grow := range map[string]func(*fixture){
		"sessions":     func(f *fixture) { f.conn.Begin().Sync() },
		"links":        func(f *fixture) { f.session.Receiver(q) },
		"browsers":     func(f *fixture) { f.session.Attach(browser(peer.From(q))) },
		"transactions": func(f *fixture) { f.transaction() },
		"incomplete messages": func(f *fixture) {
			l := f.session.Sender(q)
			f.begin(l, piece)
			l.Echo()
		},
		"uncommitted messages": func(f *fixture) {
			l := f.session.Sender(q)
			if err := l.Outcome(l.SendIn(f.transaction().id, piece)).Error; err != nil {
				f.wantCondition(err, wire.ResourceLimitExceeded)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := setUp(t)
			const room = 256 << 10
			f.api("PUT", "vhost-limits/%s/max-client-memory", object{"value": f.clientMemory() + room})
			f.wantCondition(f.conn.Try(func() {
				for range room >> 9 {
					grow(f)
				}
			}), wire.ResourceLimitExceeded)
			f.wantReady(q, 0)
			f.wantNoClientMemory()
		})
	}
}

func TestOpenConnectionGivesMemoryBack(t *testing.T) {
	f := setUp(t)
	use := func() {
		s := f.conn.Begin()
		l, coordinator := s.Sender(q), s.Coordinator()
		l.SendIn(coordinator.Declare(), peer.Data("m"))
		f.begin(l, peer.Data("torn"))
		s.Attach(browser(filtered(q, selectorFilter, "a = 1"))).Detach(true)
		s.Receiver(q)
		s.Offer(peer.To("/queues/none"))
		s.End()
	}
	use()
	before := f.clientMemory()
	for range 30 {
		use()
	}
	if after := f.clientMemory(); after > before+16<<10 { // a buffer may have grown
		t.Errorf("%d bytes are counted, and %d before", after, before)
	}
}

func TestTransactionsOfASessionAreLimited(t *testing.T) { // A1-TX-12
	f := setUp(t)
	x := f.transaction()
	f.wantCondition(f.conn.Try(func() {
		for range 1024 {
			x.next()
		}
	}), wire.ResourceLimitExceeded)
	x.commit()
	x.next()
}

func TestPublisherThatIgnoresCredit(t *testing.T) { // A1-CRED-07, A1-SESS-05
	t.Parallel()
	for name, cfg := range map[string]server.AMQP1Config{"credit": {LinkCredit: 4}, "window": {IncomingWindow: 4}} {
		t.Run(name, func(t *testing.T) {
			f := setUpOwn(t, server.Config{AMQP1: cfg})
			l := f.session.Sender(q)
			transfer := l.First()
			f.limitDisk(math.MaxInt64) // so that neither is renewed
			l.Await("the credit to be withdrawn", func() bool { return l.Remaining() <= 0 })
			for range 5 {
				f.session.Transfer(transfer, peer.Data("m"))
				transfer.DeliveryID.Value++
			}
			if name == "credit" {
				l.ExpectDetach(wire.TransferLimitExceeded)
			} else {
				f.session.ExpectEnd(wire.WindowViolation)
			}
			f.wantReady(q, 4) // these may have been on their way
		})
	}
}

// limitDisk sets how many bytes must be free on the disk.
func (f *fixture) limitDisk(free int64) {
	f.Helper()
	f.server.Config.DiskFreeLimit = free
	f.must(f.server.Reconfigure(f.server.Config))
}

func TestAlarmStopsOnlyPublishers(t *testing.T) { // A1-CONN-13, A1-CRED-08
	f := setUpOwn(t, server.Config{})
	f.publish(q, "1", "2")
	sender, receiver := f.session.Sender(q), f.session.Receiver(q)
	early := sender.First()
	f.limitDisk(math.MaxInt64)
	sender.Await("the window to close", func() bool { return f.session.RemoteWindow() == 0 && sender.Remaining() <= 0 })
	f.session.Transfer(early, peer.Data("on its way"))
	f.wantOutcome(sender.Outcome(early.DeliveryID.Value), wire.CodeAccepted)

	late := f.connect().Begin().Sender(q)
	f.want("the credit of a new publisher", late.AwaitFlow().LinkCredit.Value, uint32(0))
	f.receive(receiver, "1")[0].Accept()
	f.conn.DeclareQueue("during the alarm", nil)
	x := transaction{f: f, coordinator: f.conn.Begin().Coordinator()}.next()
	x.settle(x.coordinator.Session.Receiver(q).Take(), accepted)
	x.commit()

	f.limitDisk(0)
	sender.Publish(peer.Data("3"))
	late.Publish(peer.Data("4"))
	receiver.Detach(true)
	f.wantContents(q, "on its way", "3", "4")
}

// A message for which the log has no room must not keep its connection from consuming, which may be the only way to make room.
func TestFullDiskDoesNotStopConsumersOfTheConnection(t *testing.T) { // A1-CONN-13
	const segment = 64 << 10
	f := setUpOwn(t, server.Config{SegmentSize: segment})
	large := func(letter string) string { return strings.Repeat(letter, segment+1) } // needs a file of its own
	f.publish(q, large("a"), large("b"))                                             // a log's first files ignore the limit
	sender, receiver := f.session.Sender(q), f.session.Receiver(q)
	transfer, second := sender.First(), sender.First()
	f.limitDisk(math.MaxInt64)
	f.session.Transfer(transfer, peer.Data(large("c")+"c"))
	sender.Await("the window to close", func() bool { return f.session.RemoteWindow() <= 0 })
	f.receive(receiver, large("a"))[0].Accept()
	f.receive(receiver, large("b"))[0].Accept()
	f.session.Transfer(second, peer.Data("d"))
	f.conn.MustManage("GET", q, nil)
	f.want("the early answer", f.session.Answered(transfer.DeliveryID.Value), (*wire.Disposition)(nil))
	f.limitDisk(0)
	f.wantOutcome(sender.Outcome(transfer.DeliveryID.Value), wire.CodeAccepted)
	f.wantOutcome(sender.Outcome(second.DeliveryID.Value), wire.CodeAccepted)
	sender.Publish(peer.Data("e"))
	f.restart()
	f.wantContents(q, large("c")+"c", "d", "e")
}

func TestAlarmOfAFullDiskEndsWithItsPublisher(t *testing.T) { // A1-CONN-13
	const segment = 64 << 10
	f := setUpOwn(t, server.Config{SegmentSize: segment})
	large := strings.Repeat("x", segment+1)
	f.publish(q, large, large)
	c := f.connect()
	l := c.Begin().Sender(q)
	transfer := l.First()
	f.limitDisk(math.MaxInt64)
	l.Session.Transfer(transfer, peer.Data(large+"never accepted"))
	l.Session.Sync()
	c.Cut()
	brokertest.Eventually(t, "the connection ends", func() bool {
		var connections []struct{}
		f.API().Call(t, "GET", "/api/connections", nil, &connections)
		return len(connections) == 2
	})
	f.limitDisk(0)
	f.wantAlive(f.session)
}

func TestStalledInput(t *testing.T) {
	f := setUpOwn(t, server.Config{StallTimeout: 500 * time.Millisecond})
	l := f.session.Sender(q)
	f.begin(l, peer.Data("never ends"))
	l.ExpectDetach(wire.ResourceLimitExceeded)
	f.wantAlive(f.session)
	f.conn.Raw(wire.AppendFrame(nil, 0, &wire.End{})[:9])
	f.conn.ExpectClose(wire.ResourceLimitExceeded)
	f.wantReady(q, 0)
}

// backlog publishes more to q than the broker may set aside for one client, and returns the bodies.
func (f *fixture) backlog() (bodies []string) {
	f.Helper()
	for i := range 400 {
		bodies = append(bodies, fmt.Sprint(i, strings.Repeat("x", 32<<10)))
	}
	f.publish(q, bodies...)
	return bodies
}

func TestClosedWindowHoldsUpOnlyItsSession(t *testing.T) { // A1-SESS-06
	f := setUp(t)
	bodies := f.backlog()
	s := f.conn.BeginWith(wire.Begin{})
	l := s.Receiver(q)
	l.Credit(math.MaxInt32)
	s.Sync()
	f.wantAlive(f.session)
	other := f.session.Receiver(q)
	taken := other.Take()
	if used := f.clientMemory(); used > 8<<20 {
		t.Errorf("%d bytes are held for a client that takes nothing", used)
	}
	s.Window = 1 << 20
	s.Flow(wire.Flow{})
	f.expect(l, slices.DeleteFunc(bodies, func(body string) bool { return body == taken.Body() })...)
}

func TestDetachWhileTheWindowIsClosed(t *testing.T) { // A1-LINK-11
	f := setUp(t)
	large := strings.Repeat("x", 3000)
	f.publish(q, large, "2")
	s := f.connectWith(wire.Open{MaxFrameSize: wire.Some[uint32](512)}).BeginWith(wire.Begin{IncomingWindow: 2})
	l := s.Receiver(q)
	l.Credit(2)
	s.Await("the first part", func() bool { return s.NextIncomingID == 2 })
	l.Detach(true)
	s.Window = 100
	f.receive(s.Receiver(q), large, "2")
}

func TestClientThatDoesNotReadItsAnswersIsNotRead(t *testing.T) {
	f := setUpOwn(t, server.Config{})
	ours, theirs := net.Pipe()
	f.server.ServeConn(theirs)
	c := peer.Connect(t, ours, peer.Options{})
	c.Begin().Receiver(q)
	c.StopReading()
	echoes := slices.Repeat(wire.AppendFrame(nil, 0, &wire.Flow{Handle: wire.Some[uint32](0), Echo: true}), 1000)
	for sent := 0; ; sent += len(echoes) {
		f.must(ours.SetWriteDeadline(time.Now().Add(300 * time.Millisecond)))
		if _, err := ours.Write(echoes); err != nil {
			break
		}
		if sent > 4<<20 {
			t.Fatalf("the broker has taken %d bytes of requests whose answers it cannot send", sent)
		}
	}
	f.wantAlive(f.session)
	c.Cut()
	f.wantNoClientMemory()
}
