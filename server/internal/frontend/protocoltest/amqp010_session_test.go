package protocoltest_test

import (
	"errors"
	"fmt"
	"math"
	"net/url"
	"strings"
	"testing"
	"time"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp010test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server"
)

func TestLogin(t *testing.T) {
	f := setUp010(t, server.Config{})
	_, err := peer.Connect(f.server.Dial(t), peer.Options{User: "guest", Password: "wrong"})
	f.wantClose(err, wire.CloseForced)
	_, err = peer.Connect(f.server.Dial(t), peer.Options{VHost: "missing"})
	f.wantClose(err, wire.CloseInvalidPath)

	c := peer.New(f.server.Dial(t), peer.Options{})
	f.ok(c.Greet())
	f.ok(c.Send(0, &wire.ConnectionStartOK{Mechanism: "PLAIN"}))
	_, err = peer.Await[*wire.ConnectionSecure](c)
	f.ok(err)
	f.ok(c.Send(0, &wire.ConnectionSecureOK{Response: []byte("guest\x00guest\x00guest")}, &wire.ConnectionTuneOK{}, &wire.ConnectionOpen{}))
	_, err = peer.Await[*wire.ConnectionOpenOK](c)
	f.ok(err)
}

func TestOperatorSeesAndClosesTheConnection(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.publish("1")
	f.ok(f.s.Subscribe("q", "d", 1))
	f.receive("1")
	var connections []struct{ Name, Protocol string }
	f.server.API().Call(t, "GET", "/api/connections", nil, &connections)
	f.want("the protocol", connections[0].Protocol, "AMQP 0-10")
	f.server.API().Call(t, "DELETE", "/api/connections/"+url.PathEscape(connections[0].Name), nil, nil)
	f.wantClose(f.s.AwaitEnd(), wire.CloseForced)
	f.want("redelivered", f.wantReady("1")[0].Header.Delivery.Redelivered, true)
}

func TestMetricsHaveTheProtocol(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.publish("1", "2")
	metrics := f.server.API().Must(t, "GET", "/metrics", nil)
	if want := `rabbitmq_global_messages_confirmed_total{protocol="amqp010"} 2`; !strings.Contains(metrics, want) {
		t.Errorf("the metrics lack %s", want)
	}
}

func TestSilentClientGetsHeartbeatsAndIsClosed(t *testing.T) {
	f := setUp010(t, server.Config{})
	s := f.another(peer.Options{Heartbeat: 1})
	_, err := peer.Await[*wire.ConnectionHeartbeat](s.Conn)
	f.ok(err)
	f.wantClose(s.AwaitEnd(), wire.CloseForced)
}

func TestSessionNamesAndChannelsAreUnique(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.ok(f.conn.Send(7, &wire.SessionAttach{Name: f.s.Name}))
	detached, err := peer.Await[*wire.SessionDetached](f.conn)
	f.ok(err)
	f.want("the code for a name in use", detached.DetachCode, wire.DetachSessionBusy)
	f.ok(f.s.Detach())
	f.s = f.attach(f.conn, f.s.Name)
	f.publish("1")

	f.ok(f.conn.Send(f.s.Channel, &wire.SessionAttach{Name: "second"}))
	detached, err = peer.Await[*wire.SessionDetached](f.conn)
	f.ok(err)
	f.want("the code for a channel in use", detached.DetachCode, wire.DetachTransportBusy)
}

func TestCompletionIsOneRangeThatWrapsAround(t *testing.T) {
	f := setUp010(t, server.Config{})
	const first = math.MaxUint32 - 1
	s, err := f.conn.AttachAt(1, "wraps", first)
	f.ok(err)
	var seen []wire.Method
	f.conn.Observe = func(e peer.Event) { seen = append(seen, e.Method) }
	explicit := peer.Persistent("", "q", "3")
	explicit.Transfer.AcceptMode = wire.AcceptExplicit
	f.ok(s.Publish(peer.Persistent("", "q", "1"), peer.Transient("", "nowhere", "2"), explicit))
	f.want("the last control", seen[len(seen)-1], &wire.SessionCompleted{Commands: wire.SequenceSet{{First: first, Last: 0}}})
	f.want("the accepted transfers", s.Accepted, wire.SetOf(0))

	f.ok(f.conn.Send(1, &wire.SessionFlush{Expected: true}))
	expected, err := peer.Await[*wire.SessionExpected](f.conn)
	f.ok(err)
	f.want("the expected command", expected.Commands, wire.SetOf(1))
	f.restart()
	f.wantReady("1", "3")
}

func TestExceptionEndsOnlyItsSession(t *testing.T) {
	f := setUp010(t, server.Config{})
	s := f.attach(f.conn, "fails")
	var ids []uint32
	for _, m := range []*peer.Message{peer.Persistent("", "q", "before"), peer.Persistent("missing", "q", "bad"), peer.Persistent("", "q", "after")} {
		id, err := s.Transfer(m, false)
		f.ok(err)
		ids = append(ids, id)
	}
	e, ok := errors.AsType[*wire.ExecutionException](s.AwaitEnd())
	if !ok || e.ErrorCode != wire.NotFound || e.CommandID != ids[1] {
		t.Fatalf("got %+v, want 404 for command %d", e, ids[1])
	}
	f.want("what is complete", []bool{s.Completed(ids[0]), s.Completed(ids[1]), s.Completed(ids[2])}, []bool{true, false, false})
	f.publish("other")
	f.wantReady("before", "other")
}

func TestFullQueueRefusesWithAnException(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.server.API().Call(t, "PUT", "/api/queues/%2F/short", object{"durable": true, "arguments": object{"x-max-length": 1, "x-overflow": "reject-publish"}}, nil)
	f.wantCode(f.s.Publish(peer.Persistent("", "short", "1"), peer.Persistent("", "short", "2")), wire.ResourceLimitExceeded)
	f.want("what is complete", []bool{f.s.Completed(1), f.s.Completed(2)}, []bool{true, false})
}

func TestLargeMessagesCrossFrames(t *testing.T) {
	f := setUp010(t, server.Config{})
	bodies := []string{"", strings.Repeat("a", 4084), strings.Repeat("b", 4085), strings.Repeat("0123456", 100_000)}
	f.s = f.another(peer.Options{MaxFrameSize: wire.MinMaxFrameSize})
	f.publish(bodies...)
	f.ok(f.s.Subscribe("q", "d", 10))
	f.receive(bodies...)
}

func TestSessionEndsWithItsQueueUnlessItDeletesIt(t *testing.T) {
	f := setUp010(t, server.Config{})
	other := f.another(peer.Options{})
	f.ok(other.Subscribe("q", "d", 1))
	f.ok(f.s.Subscribe("q", "d", 1))
	f.run(&wire.QueueDelete{Queue: "q"}, &wire.MessageFlush{Destination: "d"}, &wire.MessageCancel{Destination: "d"})
	f.wantCode(other.AwaitEnd(), wire.ResourceDeleted)
}

func TestSessionEndsWithThePermissionToRead(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.ok(f.s.Subscribe("q", "d", 1))
	f.server.API().Call(t, "PUT", "/api/permissions/%2F/guest", object{"configure": ".*", "write": ".*", "read": "^$"}, nil)
	f.wantCode(f.s.AwaitEnd(), wire.UnauthorizedAccess)
}

func TestSessionEndsAfterTheConsumerTimeout(t *testing.T) {
	f := setUp010(t, server.Config{ConsumerTimeout: 200 * time.Millisecond})
	f.ok(f.s.Subscribe("q", "d", 1))
	f.ok(f.another(peer.Options{}).Publish(peer.Persistent("", "q", "1")))
	f.wantCode(f.s.AwaitEnd(), wire.PreconditionFailed)
	var ready []struct{ Payload string } // another consumer might time out too
	f.server.API().Call(t, "POST", "/api/queues/%2F/q/get", object{"count": 10, "ackmode": "ack_requeue_false", "encoding": "auto"}, &ready)
	f.want("the ready messages", fmt.Sprint(ready), "[{1}]")
}
