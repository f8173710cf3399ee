package protocoltest_test

import (
	"errors"
	"log/slog"
	"reflect"
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// fixture010 is a server with the durable queue q, a connection, and a session on channel 0.
type fixture010 struct {
	*testing.T
	server *rig.Server
	conn   *peer.Conn
	s      *peer.Session
}

// setUp010 runs the test in parallel. The server must log no error, since no client may cause one.
func setUp010(t *testing.T, cfg server.Config) *fixture010 {
	t.Helper()
	t.Parallel()
	log := new(brokertest.LockedBuffer)
	t.Cleanup(func() {
		if text := log.String(); text != "" {
			t.Errorf("errors are logged:\n%s", text)
		}
	})
	cfg.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelError}))
	f := &fixture010{T: t, server: rig.Start(t, rig.Options{Config: cfg})}
	f.open()
	f.run(&wire.QueueDeclare{Queue: "q", Durable: true})
	return f
}

func (f *fixture010) open() {
	f.Helper()
	f.s = f.another(peer.Options{})
	f.conn = f.s.Conn
}

// another returns a session on a new connection.
func (f *fixture010) another(o peer.Options) *peer.Session {
	f.Helper()
	c, err := peer.Connect(f.server.Dial(f), o)
	f.ok(err)
	return f.attach(c, "first")
}

func (f *fixture010) attach(c *peer.Conn, name string) *peer.Session {
	f.Helper()
	s, err := c.Attach(name)
	f.ok(err)
	return s
}

func (f *fixture010) restart() {
	f.Helper()
	f.conn.Abort()
	f.server = f.server.Restart(f.T)
	f.open()
}

func (f *fixture010) ok(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture010) want(what string, got, want any) {
	f.Helper()
	if !reflect.DeepEqual(got, want) {
		f.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func (f *fixture010) wantCode(err error, code wire.ErrorCode) {
	f.Helper()
	if peer.ErrorCode(err) != code {
		f.Fatalf("got %v, want an exception with the code %d", err, code)
	}
}

func (f *fixture010) wantClose(err error, code wire.CloseCode) {
	f.Helper()
	if got, ok := errors.AsType[*peer.CloseError](err); !ok || got.ReplyCode != code {
		f.Fatalf("got %v, want a close with the code %d", err, code)
	}
}

func (f *fixture010) run(commands ...wire.Method) {
	f.Helper()
	f.ok(f.s.Run(commands...))
}

// publish sends persistent messages to q.
func (f *fixture010) publish(bodies ...string) {
	f.Helper()
	var messages []*peer.Message
	for _, body := range bodies {
		messages = append(messages, peer.Persistent("", "q", body))
	}
	f.ok(f.s.Publish(messages...))
}

// receive waits for messages with the given bodies, checks that no more have been sent, and returns their ids.
func (f *fixture010) receive(bodies ...string) (ids []uint32) {
	f.Helper()
	for _, body := range bodies {
		d, err := f.s.Receive()
		f.ok(err)
		f.want("the next message", string(d.Body), body)
		ids = append(ids, d.ID)
	}
	f.run(&wire.QueueQuery{Queue: "q"}) // its answer follows the deliveries that earlier commands allow
	f.want("further messages", bodiesOf(f.s.Received()), []string(nil))
	return ids
}

// wantReady takes all ready messages of q on another connection, and returns them.
func (f *fixture010) wantReady(bodies ...string) []*peer.Delivery {
	f.Helper()
	s := f.another(peer.Options{})
	got, err := s.Fetch("q", 1000)
	f.ok(err)
	f.want("the ready messages", bodiesOf(got), bodies)
	for _, d := range got {
		f.ok(s.Accept(d.ID))
	}
	f.ok(s.Conn.Close())
	return got
}

func bodiesOf(ds []*peer.Delivery) (bodies []string) {
	for _, d := range ds {
		bodies = append(bodies, string(d.Body))
	}
	return bodies
}

// subscribe starts the subscription d to q, in window mode and without credit.
func (f *fixture010) subscribe(accept wire.AcceptMode, acquire wire.AcquireMode) {
	f.Helper()
	f.run(&wire.MessageSubscribe{Queue: "q", Destination: "d", AcceptMode: accept, AcquireMode: acquire})
}

// grant gives credit to the subscription d.
func (f *fixture010) grant(messages, bytes uint32) {
	f.Helper()
	f.run(&wire.MessageFlow{Destination: "d", Unit: wire.UnitMessage, Value: messages}, &wire.MessageFlow{Destination: "d", Unit: wire.UnitByte, Value: bytes})
}

func (f *fixture010) acquire(set wire.SequenceSet) wire.SequenceSet {
	f.Helper()
	got, err := peer.Call[*wire.Acquired](f.s, &wire.MessageAcquire{Transfers: set})
	f.ok(err)
	return append(wire.SequenceSet(nil), got.Transfers...)
}
