package amqp091_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp091test"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp091"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqpmux"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
)

// eventTimeout is the timeout for an expected event.
const eventTimeout = 20 * time.Second

// server is a broker with the sessions that a test starts on it, or the one that MILLRACE_TEST_URL names.
type server struct {
	t            testing.TB
	external     string // address of a broker that is not ours, or ""
	declared     declarations
	cfg          amqp091.Config
	broker       *broker.Broker
	front        frontend.Config // of later connections
	stopper      frontend.Group
	running      sync.WaitGroup
	eventTimeout time.Duration // of its peers
}

// newServer opens a broker that lasts as long as the test.
func newServer(t testing.TB) *server {
	t.Helper()
	if other := externalAddress(t); other != "" {
		return externalServer(t, other)
	}
	return newServerOn(t, broker.Config{SegmentSize: 1 << 20})
}

// newOwnServer is newServer for tests that cannot run against an external broker.
func newOwnServer(t testing.TB) *server {
	t.Helper()
	return newServerOn(t, broker.Config{SegmentSize: 1 << 20})
}

func newServerOn(t testing.TB, cfg broker.Config) *server {
	t.Helper()
	if externalAddress(t) != "" {
		t.Skip("needs a broker within the test")
	}
	if cfg.Data = t.TempDir(); cfg.Cluster == nil {
		cfg.Replicate = grouptest.Lag()
	}
	b, err := broker.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	s := serverOf(t, b, eventTimeout)
	s.cfg.Version, s.front.AuthFailureDelay = "0.0-test", -1
	t.Cleanup(func() {
		s.running.Wait()
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// serverOf returns a server for b with the default configuration.
func serverOf(t testing.TB, b *broker.Broker, eventTimeout time.Duration) *server {
	s := &server{t: t, broker: b, cfg: amqp091.Config{}.WithDefaults(), eventTimeout: eventTimeout}
	s.front = frontend.NewConfig(b, &s.stopper, slog.New(slog.DiscardHandler))
	return s
}

// dial connects a peer that has said nothing yet. The connection ends with the test.
func (s *server) dial(t testing.TB) *peer { return s.dialFrom(t, nil) }

// dialFrom connects from an address; nil is this machine.
func (s *server) dialFrom(t testing.TB, from net.Addr) *peer {
	t.Helper()
	if s.external != "" {
		return s.dialExternal(t, from)
	}
	mine, theirs := net.Pipe()
	if from != nil {
		return s.speak(t, mine, remoteConn{theirs, from})
	}
	return s.speak(t, mine, theirs)
}

func serve(front *frontend.Config, cfg amqp091.Config, nc net.Conn) {
	amqpmux.Mux{}.Serve(front, &amqpmux.Config{AMQP091: cfg}, 0, nc)
}

// speak serves a connection of which the test has the other end.
func (s *server) speak(t testing.TB, mine, theirs net.Conn) *peer {
	ended := make(chan struct{})
	p := &peer{Conn: amqp091test.New(mine, s.eventTimeout), t: t, ended: ended}
	p.ReadAhead()
	front, cfg := s.front, s.cfg
	s.running.Go(func() {
		defer close(ended)
		serve(&front, cfg, theirs)
	})
	t.Cleanup(func() {
		mine.Close()
		if s.front.Alarms != s.broker.Alarms() {
			s.stopper.Stop() // a blocked session does not see the end of a pipe
		}
		<-p.ended
	})
	return p
}

// connect makes a connection with channel 1 open.
func (s *server) connect(t testing.TB) *peer {
	t.Helper()
	p := s.dial(t)
	p.handshake()
	p.openChannel(1)
	return p
}

type remoteConn struct {
	net.Conn
	from net.Addr
}

func (c remoteConn) RemoteAddr() net.Addr { return c.from }

// peer is a scripted client that fails its test instead of returning errors, and records a transcript.
type peer struct {
	*amqp091test.Conn
	t        testing.TB
	ended    <-chan struct{}   // closed when the session has returned
	sent     func(data []byte) // called with the bytes of each write; may be nil
	external bool              // the server is not ours: it may hang up without having read everything
	script   strings.Builder   // the methods in both directions, one a line
}

// check fails the test if waiting for something has failed.
func (p *peer) check(what string, err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatalf("waiting for %s: %v\n%s", what, err, p.script.String())
	}
}

// raw sends bytes as they are. It ignores errors, because the server may hang up during the write.
func (p *peer) raw(data []byte) {
	if p.sent != nil {
		p.sent(data)
	}
	p.Write(data)
}

var encode = amqp091test.Methods

// send sends methods on a channel in one write.
func (p *peer) send(channel uint16, methods ...amqp.Method) {
	for _, m := range methods {
		p.note("C", channel, describe(m))
	}
	p.raw(encode(channel, methods...))
}

// message encodes a publish in frames of the smallest size.
func message(channel uint16, m *amqp.BasicPublish, p amqp.Properties, body string) []byte {
	return amqp091test.Message(channel, m, p, []byte(body), amqp.MinFrameMax)
}

func (p *peer) publish(channel uint16, exchange, key, body string) {
	p.publishAs(channel, &amqp.BasicPublish{Keys: amqp.MakeKeys(exchange, key)}, amqp.Properties{}, body)
}

func (p *peer) publishAs(channel uint16, m *amqp.BasicPublish, properties amqp.Properties, body string) {
	p.note("C", channel, describe(m)+describeContent(amqp.AppendHeader(nil, uint64(len(body)), &properties), body))
	p.raw(message(channel, m, properties, body))
}

// frame waits for one frame.
func (p *peer) frame(what string) amqp.Frame {
	p.t.Helper()
	f, err := p.ReadFrame()
	p.check(what, err)
	return f
}

// afterHeartbeats skips heartbeats and returns the next method, on any channel.
func (p *peer) afterHeartbeats(what string) amqp.Method {
	p.t.Helper()
	f := p.frame(what)
	for f.Type == amqp.FrameHeartbeat {
		f = p.frame(what)
	}
	m, err := amqp.DecodeMethod(f.Payload)
	p.check(what, err)
	return m
}

// takeHeartbeats consumes the input that has arrived, which must be heartbeats. It returns their number, and the cause if the
// connection has ended.
func (p *peer) takeHeartbeats() (n int, ended error) {
	p.t.Helper()
	for ; ; n++ {
		unread, ended := p.Buffered()
		if len(unread) == 0 {
			return n, ended
		}
		if p.frame("heartbeat").Type != amqp.FrameHeartbeat {
			p.t.Fatalf("server sends % x, want only heartbeats", unread)
		}
	}
}

// method waits for a method on a channel. If the method has content, the caller reads that next.
func (p *peer) method(what string, channel uint16) amqp.Method {
	p.t.Helper()
	m, err := p.ReadMethod(channel)
	p.check(what, err)
	if !m.ID().HasContent() {
		p.note("S", channel, describe(m))
	}
	return m
}

// expect waits for methods that encode exactly like the given ones.
func (p *peer) expect(channel uint16, methods ...amqp.Method) {
	p.t.Helper()
	for _, want := range methods {
		got := p.method(describe(want), channel)
		if !bytes.Equal(got.Append(nil), want.Append(nil)) {
			p.t.Fatalf("server sends %s, want %s\n%s", describe(got), describe(want), p.script.String())
		}
	}
}

// call sends a method and waits for its answer.
func (p *peer) call(channel uint16, m, answer amqp.Method) {
	p.t.Helper()
	p.send(channel, m)
	p.expect(channel, answer)
}

// content waits for the header and the body that follow a method.
func (p *peer) content(channel uint16, m amqp.Method) (header amqp.Header, body string) {
	p.t.Helper()
	c, err := p.ReadContent(channel)
	p.check("content", err)
	p.note("S", channel, describe(m)+describeContent(c.RawHeader, string(c.Body)))
	return c.Header, string(c.Body)
}

// delivery waits for a basic.deliver and describes it: consumer, tag, body, + for redelivered.
func (p *peer) delivery(channel uint16) string {
	p.t.Helper()
	m := p.method("basic.deliver", channel)
	d, ok := m.(*amqp.BasicDeliver)
	if !ok {
		p.t.Fatalf("server sends %s, want basic.deliver\n%s", describe(m), p.script.String())
	}
	_, body := p.content(channel, m)
	mark := ""
	if d.Redelivered {
		mark = "+"
	}
	return fmt.Sprintf("%s:%d:%s%s", d.ConsumerTag, d.DeliveryTag, body, mark)
}

func (p *peer) expectDeliveries(channel uint16, want ...string) {
	p.t.Helper()
	for _, w := range want {
		if got := p.delivery(channel); got != w {
			p.t.Fatalf("delivery %s, want %s\n%s", got, w, p.script.String())
		}
	}
}

// get takes one message.
func (p *peer) get(channel uint16, queue string) (m *amqp.BasicGetOk, header amqp.Header, body string) {
	p.t.Helper()
	p.send(channel, &amqp.BasicGet{Queue: []byte(queue)})
	got := p.method("basic.get-ok", channel)
	m, ok := got.(*amqp.BasicGetOk)
	if !ok {
		p.t.Fatalf("server sends %s, want basic.get-ok\n%s", describe(got), p.script.String())
	}
	header, body = p.content(channel, got)
	return m, header, body
}

// expectEnd waits for the server to hang up without sending anything more.
func (p *peer) expectEnd() {
	p.t.Helper()
	p.expectEndAfter("")
}

// expectEndAfter waits for the server to send exactly these bytes and hang up.
func (p *peer) expectEndAfter(last string) {
	p.t.Helper()
	err := p.AwaitEnd()
	if unread, _ := p.Buffered(); string(unread) != last {
		p.t.Fatalf("server sends % .60x, want it to hang up after %q\n%s", unread, last, p.script.String())
	}
	if !errors.Is(err, io.EOF) && !(p.external && errors.Is(err, syscall.ECONNRESET)) {
		p.check("the server to hang up", err)
	}
	p.note("S", 0, "hangs up")
}

// closed holds the expected fields of a connection.close or channel.close.
type closed struct {
	code   amqp.ReplyCode
	method amqp.MethodID
	text   string // without the code's name; "*" matches any
}

func (c closed) check(t testing.TB, code amqp.ReplyCode, method amqp.MethodID, text, script string) {
	t.Helper()
	want := c.code.String() + " - " + c.text
	if c.text == "*" {
		want = text
	}
	if code != c.code || method != c.method || text != want {
		t.Fatalf("closed with %d %s %q, want %d %s %q\n%s", code, method, text, c.code, c.method, want, script)
	}
}

// expectConnectionClose waits for connection.close, answers it, and waits for the server to hang up.
func (p *peer) expectConnectionClose(want closed) {
	p.t.Helper()
	m := p.method("connection.close", 0)
	got, ok := m.(*amqp.ConnectionClose)
	if !ok {
		p.t.Fatalf("server sends %s, want connection.close\n%s", describe(m), p.script.String())
	}
	want.check(p.t, got.ReplyCode, got.Method, got.ReplyText, p.script.String())
	p.send(0, &amqp.ConnectionCloseOk{})
	p.expectEnd()
}

// expectChannelClose waits for channel.close and answers it.
func (p *peer) expectChannelClose(channel uint16, want closed) {
	p.t.Helper()
	m := p.method("channel.close", channel)
	got, ok := m.(*amqp.ChannelClose)
	if !ok {
		p.t.Fatalf("server sends %s, want channel.close\n%s", describe(m), p.script.String())
	}
	want.check(p.t, got.ReplyCode, got.Method, got.ReplyText, p.script.String())
	p.send(channel, &amqp.ChannelCloseOk{})
}

// expectClose waits for whichever close the code stands for. After that of a channel, the channel is
// opened again.
func (p *peer) expectClose(channel uint16, want closed) {
	p.t.Helper()
	if want.code.Connection() {
		p.expectConnectionClose(want)
		return
	}
	p.expectChannelClose(channel, want)
	p.openChannel(channel)
}

// expectNothing checks that no frame is pending: the reply to a new request must come first.
func (p *peer) expectNothing(channel uint16) {
	p.t.Helper()
	p.send(channel, &amqp.AccessRequest{})
	p.expect(channel, &amqp.AccessRequestOk{Ticket: 1})
}

// capabilities are those that current clients announce.
var capabilities = amqp.Table{"capabilities": amqp.Table{
	"consumer_cancel_notify": true, "authentication_failure_close": true, "connection.blocked": true,
}}

func plain(user, password string) *amqp.ConnectionStartOk {
	return amqp091test.Plain(user, password, capabilities)
}

// header sends the protocol header and waits for connection.start.
func (p *peer) header() *amqp.ConnectionStart {
	p.t.Helper()
	p.note("C", 0, "protocol header")
	p.raw([]byte(amqp.ProtocolHeader))
	m, ok := p.method("connection.start", 0).(*amqp.ConnectionStart)
	if !ok {
		p.t.Fatal("want connection.start")
	}
	return m
}

// handshake logs in as guest and waits for connection.open-ok.
func (p *peer) handshake() {
	p.handshakeWith(plain("guest", "guest"), amqp.ConnectionTuneOk{ChannelMax: 2047, FrameMax: 131072})
}

func (p *peer) handshakeWith(startOk *amqp.ConnectionStartOk, tuneOk amqp.ConnectionTuneOk) {
	p.t.Helper()
	p.header()
	p.send(0, startOk)
	p.expect(0, &amqp.ConnectionTune{ChannelMax: 2047, FrameMax: 131072, Heartbeat: 60})
	p.send(0, &tuneOk, &amqp.ConnectionOpen{VirtualHost: "/"})
	p.expect(0, &amqp.ConnectionOpenOk{})
}

func (p *peer) openChannel(number uint16) {
	p.t.Helper()
	p.send(number, &amqp.ChannelOpen{})
	p.expect(number, &amqp.ChannelOpenOk{})
}

// declare declares a transient queue.
func (p *peer) declare(channel uint16, name string) {
	p.t.Helper()
	p.send(channel, &amqp.QueueDeclare{Queue: name})
	p.expect(channel, &amqp.QueueDeclareOk{Queue: name})
}

// expectReady checks a queue's counts. Other brokers may need a moment to get there.
func (p *peer) expectReady(channel uint16, name string, ready, consumers uint32) {
	p.t.Helper()
	ask := &amqp.QueueDeclare{Queue: name, Passive: true}
	want := &amqp.QueueDeclareOk{Queue: name, MessageCount: ready, ConsumerCount: consumers}
	before := p.script.String()
	p.send(channel, ask)
	for tries := 0; p.external && tries < 100; tries++ {
		if got, ok := p.method("queue.declare-ok", channel).(*amqp.QueueDeclareOk); ok && *got == *want {
			return
		}
		<-time.After(20 * time.Millisecond) // pause: polls an external broker
		p.script.Reset()
		p.script.WriteString(before)
		p.send(channel, ask)
	}
	p.expect(channel, want)
}

// note adds a line to the script.
func (p *peer) note(who string, channel uint16, what string) {
	fmt.Fprintf(&p.script, "%s %d %s\n", who, channel, what)
}

var randomNames = regexp.MustCompile(`amq\.(gen|ctag)-[A-Za-z0-9_-]{22}`)

// transcript returns the script, with a placeholder for each generated name.
func (p *peer) transcript() string {
	return randomNames.ReplaceAllString(p.script.String(), "amq.$1-(random)")
}
