package protocoltest_test

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	stock "github.com/rabbitmq/amqp091-go"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// q is the address of the durable classic queue that every fixture has.
const q = "/queues/q"

var (
	accepted = wire.State{Code: wire.CodeAccepted}
	rejected = wire.State{Code: wire.CodeRejected}
	released = wire.State{Code: wire.CodeReleased}
	failed   = wire.State{Code: wire.CodeModified, DeliveryFailed: true}
)

type object = map[string]any

// fixture is a virtual host with the queue q, a connection, and a session on channel 0.
type fixture struct {
	*testing.T
	rig.Endpoints
	server  *rig.Server // nil unless the test has its own
	vhost   string
	conn    *peer.Conn
	session *peer.Session
	admin   *peer.Conn // declares and counts, so that conn sees only the test's frames
}

// setUp runs the test in parallel, on a virtual host of the shared server.
func setUp(t *testing.T) *fixture {
	t.Helper()
	t.Parallel()
	f := &fixture{T: t, Endpoints: sharedServer(t), vhost: rand.Text()}
	f.api("PUT", "vhosts/%s", nil)
	f.api("PUT", "permissions/%s/guest", object{"configure": ".*", "write": ".*", "read": ".*"})
	f.open()
	return f
}

// setUpOwn runs the test in parallel, on a server of its own.
func setUpOwn(t *testing.T, cfg server.Config) *fixture {
	t.Helper()
	t.Parallel()
	return setUpAlone(t, cfg)
}

// setUpAlone is setUpOwn for a test that measures the whole process, and so must not run in parallel.
func setUpAlone(t *testing.T, cfg server.Config) *fixture {
	t.Helper()
	if external.AMQP != "" {
		t.Skip("needs a server of its own")
	}
	log := new(faultLog)
	t.Cleanup(func() {
		if err := log.err(); err != nil {
			t.Error(err)
		}
	})
	cfg.Logger = log.logger()
	f := &fixture{T: t, server: rig.Start(t, rig.Options{Config: cfg}), vhost: "/"}
	f.Endpoints = f.server.Endpoints
	f.open()
	return f
}

func (f *fixture) open() {
	f.Helper()
	f.admin, f.conn = f.connect(), f.connect()
	f.admin.DeclareQueue("q", nil)
	f.session = f.conn.Begin()
}

// restart restarts the test's own server, and connects again.
func (f *fixture) restart() {
	f.Helper()
	f.admin.Cut()
	f.conn.Cut()
	f.server = f.server.Restart(f.T)
	f.Endpoints = f.server.Endpoints
	f.open()
}

// faultLog collects what a server logs as errors. No client may cause one.
type faultLog struct{ brokertest.LockedBuffer }

func (l *faultLog) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelError}))
}

func (l *faultLog) err() error {
	if text := l.String(); text != "" {
		return errors.New("errors are logged:\n" + text)
	}
	return nil
}

// api calls the management API. In path, %s stands for the virtual host.
func (f *fixture) api(method, path string, body any) {
	f.Helper()
	f.API().Call(f, method, "/api/"+strings.Replace(path, "%s", url.PathEscape(f.vhost), 1), body, nil)
}

// addUser adds a user with the given permissions, and returns the options to connect as that user.
func (f *fixture) addUser(configure, write, read string) peer.Options {
	f.Helper()
	o := peer.Options{User: rand.Text(), Password: "secret", VHost: f.vhost}
	f.api("PUT", "users/"+o.User, object{"password": o.Password, "tags": ""})
	f.permit(o, configure, write, read)
	return o
}

func (f *fixture) permit(user peer.Options, configure, write, read string) {
	f.Helper()
	f.api("PUT", "permissions/%s/"+user.User, object{"configure": configure, "write": write, "read": read})
}

// dial returns a client that has sent nothing.
func (f *fixture) dial() *peer.Conn {
	f.Helper()
	return peer.New(f, f.Dial(f))
}

func (f *fixture) connect() *peer.Conn {
	f.Helper()
	return f.connectWith(wire.Open{})
}

func (f *fixture) connectWith(open wire.Open) *peer.Conn {
	f.Helper()
	return f.ConnectAMQP1(f, peer.Options{VHost: f.vhost, Open: open, KeepAlive: true})
}

// channel opens a channel of AMQP 0-9-1.
func (f *fixture) channel() *stock.Channel {
	f.Helper()
	conn, err := stock.Dial("amqp://guest:guest@" + f.AMQP + "/" + url.PathEscape(f.vhost))
	f.must(err)
	f.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	f.must(err)
	return ch
}

// get takes a message from q over AMQP 0-9-1.
func (f *fixture) get(ch *stock.Channel) stock.Delivery {
	f.Helper()
	d, ok, err := ch.Get("q", true)
	if err != nil || !ok {
		f.Fatalf("basic.get finds no message (%v)", err)
	}
	return d
}

// declare declares a durable queue with alternating names and values of arguments, and returns its address.
func (f *fixture) declare(name string, arguments ...any) string {
	f.Helper()
	return f.admin.DeclareQueue(name, peer.Strings(arguments...))
}

// deadLettering declares a queue whose dead letters go to q.
func (f *fixture) deadLettering(arguments ...any) string {
	f.Helper()
	return f.declare("dying", append(arguments, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")...)
}

// publish publishes durable messages, and waits until they are accepted.
func (f *fixture) publish(address string, bodies ...string) {
	f.Helper()
	var messages [][]byte
	for _, body := range bodies {
		messages = append(messages, peer.Data(body))
	}
	f.send(address, messages...)
}

// send is publish for encoded messages.
func (f *fixture) send(address string, messages ...[]byte) {
	f.Helper()
	s := f.admin.Begin()
	s.Sender(address).Publish(messages...)
	s.End()
}

// deliver publishes one message, and returns its delivery on a new link.
func (f *fixture) deliver(address string) *peer.Delivery {
	f.Helper()
	f.publish(address, "m")
	return f.session.Receiver(address).Take()
}

// wantReady waits until a queue has n ready messages.
func (f *fixture) wantReady(address string, n int) {
	f.Helper()
	var got any
	defer func() {
		if got != uint64(n) {
			f.Logf("%s has %v ready messages", address, got)
		}
	}()
	brokertest.Eventually(f, fmt.Sprintf("%d ready messages", n), func() bool {
		got = entry(f.admin.MustManage("GET", address, nil), "message_count")
		return got == uint64(n)
	})
}

// wantContents takes all ready messages from a queue on the fixture's session, and compares their bodies.
func (f *fixture) wantContents(address string, want ...string) []*peer.Delivery {
	f.Helper()
	l := f.session.Receiver(address)
	got := f.receive(l, want...)
	f.wantBodies(l.Drain(10))
	for _, d := range got {
		d.Accept()
	}
	l.Detach(true)
	return got
}

// receive grants a link credit for exactly the messages with the given bodies, and waits for them.
func (f *fixture) receive(l *peer.Link, want ...string) []*peer.Delivery {
	f.Helper()
	l.Credit(uint32(len(want)))
	return f.expect(l, want...)
}

// expect waits for deliveries with the given bodies.
func (f *fixture) expect(l *peer.Link, want ...string) (got []*peer.Delivery) {
	f.Helper()
	for range want {
		got = append(got, l.Receive())
	}
	f.wantBodies(got, want...)
	return got
}

func (f *fixture) wantBodies(deliveries []*peer.Delivery, want ...string) {
	f.Helper()
	var got []string
	for _, d := range deliveries {
		got = append(got, d.Body())
	}
	if !slices.Equal(got, want) {
		f.Fatalf("got the messages %.40q, want %.40q\n%s", got, want, f.conn.History())
	}
}

// wantNothing checks that a consumer has been sent no further message.
func (f *fixture) wantNothing(l *peer.Link) {
	f.Helper()
	l.Echo()
	f.wantBodies(l.Deliveries)
}

// wantAlive checks that a session can still publish.
func (f *fixture) wantAlive(s *peer.Session) {
	f.Helper()
	l := s.Sender(f.declare("alive"))
	l.Publish(peer.Data("alive"))
	l.Detach(true)
}

func (f *fixture) want(what string, got, want any) {
	f.Helper()
	if !reflect.DeepEqual(got, want) {
		f.Fatalf("%s is %.300s, want %.300s\n%s", what, fmt.Sprintf("%#v", got), fmt.Sprintf("%#v", want), f.conn.History())
	}
}

// wantOutcome compares an outcome, and the condition of its error if it has one.
func (f *fixture) wantOutcome(got wire.State, code wire.Code, condition ...wire.Symbol) {
	f.Helper()
	if got.Code != code || cmp.Or(got.Error, &wire.Error{}).Condition != cmp.Or(condition...) {
		f.Fatalf("the outcome is %s (%v), want %s %s\n%s", got.Code, got.Error, code, condition, f.conn.History())
	}
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// entry returns the value of a key in a decoded map, or nil.
func entry(m any, key string) any {
	entries, _ := m.(wire.Map)
	v, _ := entries.Get(key)
	return v
}

// numbers returns the bodies "1" to n.
func numbers(n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, fmt.Sprint(i+1))
	}
	return bodies
}
