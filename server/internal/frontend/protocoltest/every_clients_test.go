package protocoltest_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/pires/go-proxyproto"

	"github.com/millrace-mq/millrace/internal/dev/amqp091test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/stomptest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

// timeout limits every wait for something that must happen.
const timeout = 30 * time.Second

// All clients publish to one topic, and a subscriber has one durable queue that is bound to it.
const (
	exchange     = "amq.topic"
	topic        = "news"
	subscriberID = "subscriber"
)

// A protocol encodes and decodes for a client. To run the scenarios for a new protocol, implement this and add it to protocols.
type protocol interface {
	// addresses returns the server's plain, TLS and WebSocket addresses for this protocol.
	addresses(s *server.Server) (plain, secure, web []net.Addr)
	subprotocol() string

	// login and subscribe return the requests to send. Each request has one reply.
	login(id string) [][]byte
	subscribe(prefetch int) [][]byte
	// publish encodes the nth message of a connection, counted from 1. The message is persistent and asks for a confirm.
	publish(n int, body string) []byte
	ack(d delivery, prefetch int) []byte
	// closesWindow reports whether the server blocks a publisher by telling it to stop, instead of reading no more from it.
	closesWindow() bool

	// read decodes the server's next frame or packet and records it in c.
	read(c *anyClient) error

	// closeReasons returns what the server says before it closes a connection. They are empty if the protocol cannot say.
	closeReasons() (stalled, shutdown string)
}

var protocols = map[string]protocol{
	"AMQP 0-9-1": amqpProtocol{},
	"AMQP 0-10":  amqp010Protocol{},
	"AMQP 1.0":   amqp1Protocol{},
	"MQTT 3.1.1": mqttProtocol{mqtt.V311},
	"MQTT 5.0":   mqttProtocol{mqtt.V5},
	"STOMP":      stompProtocol{},
}

type transport string

const (
	overTCP       transport = "TCP"
	overProxy     transport = "PROXY"
	overTLS       transport = "TLS"
	overProxyTLS  transport = "PROXY and TLS"
	overWebSocket transport = "WebSocket"
)

// dial connects to the server's port for a protocol. It returns the stream to use and the socket below it.
func (tr transport) dial(s *server.Server, p protocol) (stream, socket net.Conn, err error) {
	addresses, secure, web := p.addresses(s)
	switch tr {
	case overTLS, overProxyTLS:
		addresses = secure
	case overWebSocket:
		addresses = web
	}
	if socket, err = net.DialTimeout("tcp", addresses[0].String(), timeout); err != nil {
		return nil, nil, err
	}
	stream = socket
	switch tr {
	case overProxy, overProxyTLS:
		_, err = proxyproto.HeaderProxyFromAddrs(2, socket.LocalAddr(), socket.RemoteAddr()).WriteTo(socket)
	case overWebSocket:
		stream, err = upgrade(socket, p.subprotocol())
	}
	if tr == overTLS || tr == overProxyTLS {
		stream = tls.Client(socket, &tls.Config{InsecureSkipVerify: true})
	}
	if err != nil {
		socket.Close()
	}
	return stream, socket, err
}

func upgrade(socket net.Conn, subprotocol string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	dial := func(context.Context, string, string) (net.Conn, error) { return socket, nil }
	ws, _, err := websocket.Dial(ctx, "ws://"+socket.RemoteAddr().String()+"/ws", &websocket.DialOptions{
		Subprotocols: []string{subprotocol},
		HTTPClient:   &http.Client{Transport: &http.Transport{DialContext: dial}},
	})
	if err != nil {
		return nil, err
	}
	if subprotocol == (stompProtocol{}).subprotocol() {
		return stomptest.OverWebSocket(ws), nil
	}
	return websocket.NetConn(context.Background(), ws, websocket.MessageBinary), nil
}

type delivery struct {
	tag  uint64
	id   string // in STOMP
	body string
}

// anyClient is a connection without heartbeats that can misbehave. A goroutine reads from it until it closes.
type anyClient struct {
	t          *testing.T
	protocol   protocol
	conn       net.Conn
	in         *bufio.Reader     // reads conn for AMQP 0-10 and 1.0
	frames     *amqp091test.Conn // for AMQP 0-9-1
	packets    *mqtttest.Conn    // for MQTT
	stomp      *stomptest.Conn
	published  int
	prefetch   int
	partial    []byte // of a delivery that has several frames
	credited   bool   // an AMQP 1.0 link has credit
	session010 session010

	window struct {
		sync.Mutex
		closed bool
		held   []byte // messages that wait for it to open
	}

	paused     sync.Mutex // held while the client must not read
	replies    chan struct{}
	deliveries chan delivery
	confirms   chan struct{} // has a value once a confirm has arrived
	confirmed  atomic.Int64  // number of the last confirmed message

	closed chan struct{} // closed when the connection has ended; reason and err may be read then
	reason string
	err    error
}

// connect logs a client in. Its connection is closed when the test ends.
func (f *transportFixture) connect(id string) *anyClient {
	f.t.Helper()
	stream, socket, err := f.transport.dial(f.server.Server, f.protocol)
	if err != nil {
		f.t.Fatal(err)
	}
	return f.login(id, stream, socket)
}

// login is connect on an open connection.
func (f *transportFixture) login(id string, stream, socket net.Conn) *anyClient {
	f.t.Helper()
	const unread = 2000 // more than any scenario is sent, so the reader never waits for the test
	c := &anyClient{
		t: f.t, protocol: f.protocol, conn: stream, in: bufio.NewReader(stream),
		replies: make(chan struct{}, unread), deliveries: make(chan delivery, unread), closed: make(chan struct{}),
		confirms: make(chan struct{}, 1),
	}
	switch p := f.protocol.(type) {
	case amqpProtocol:
		c.frames = amqp091test.New(stream, 0)
		c.frames.FrameMax = frameMax
	case mqttProtocol:
		c.packets = mqtttest.New(stream, p.version, 0)
	case stompProtocol:
		c.stomp = stomptest.New(stream, 0)
	case amqp1Protocol:
		c.window.closed = true // a link begins without credit
	}
	go func() {
		defer close(c.closed)
		defer socket.Close()
		for c.err == nil {
			c.err = c.protocol.read(c)
			c.paused.Lock()
			c.paused.Unlock() //lint:ignore SA2001 the lock is a gate
		}
	}()
	f.t.Cleanup(func() {
		socket.Close()
		<-c.closed
	})
	c.call(c.protocol.login(id))
	return c
}

func (c *anyClient) write(data []byte) {
	c.t.Helper()
	c.conn.SetWriteDeadline(time.Now().Add(timeout))
	if _, err := c.conn.Write(data); err != nil {
		c.t.Fatalf("write: %v", err)
	}
	c.conn.SetWriteDeadline(time.Time{})
}

// call sends requests and waits for the reply to each.
func (c *anyClient) call(requests [][]byte) {
	c.t.Helper()
	for _, request := range requests {
		c.write(request)
		await(c, "reply", c.replies)
	}
}

// await returns the next value from one of the client's channels.
func await[T any](c *anyClient, what string, from <-chan T) (value T) {
	c.t.Helper()
	select {
	case value = <-from:
	case <-c.closed:
		c.t.Fatalf("connection closed before a %s: reason %q, %v", what, c.reason, c.err)
	case <-time.After(timeout):
		c.t.Fatalf("no %s within %v", what, timeout)
	}
	return value
}

// send publishes messages without waiting for their confirms.
func (c *anyClient) send(bodies ...string) {
	c.t.Helper()
	var data []byte
	for _, body := range bodies {
		c.published++
		data = append(data, c.protocol.publish(c.published, body)...)
	}
	c.window.Lock()
	defer c.window.Unlock()
	if c.window.closed {
		c.window.held = append(c.window.held, data...)
	} else {
		c.write(data)
	}
}

// setWindow records whether the server takes messages, and sends those that have waited.
func (c *anyClient) setWindow(open bool) (err error) {
	c.window.Lock()
	defer c.window.Unlock()
	if c.window.closed = !open; open && c.window.held != nil {
		_, err = c.conn.Write(c.window.held)
		c.window.held = nil
	}
	return err
}

// awaitBlock waits until the client knows that it is blocked, if its protocol relies on that.
func (c *anyClient) awaitBlock() {
	c.t.Helper()
	brokertest.EventuallyWithin(c.t, timeout, "the window is closed", func() bool {
		c.window.Lock()
		defer c.window.Unlock()
		return c.window.closed || !c.protocol.closesWindow()
	})
}

// publish publishes messages and waits for their confirms.
func (c *anyClient) publish(bodies ...string) {
	c.t.Helper()
	c.send(bodies...)
	c.awaitConfirms()
}

// confirm records that the first n messages are confirmed.
func (c *anyClient) confirm(n int64) {
	c.confirmed.Store(n)
	select {
	case c.confirms <- struct{}{}:
	default:
	}
}

func (c *anyClient) allConfirmed() bool { return c.confirmed.Load() == int64(c.published) }

func (c *anyClient) awaitConfirms() {
	c.t.Helper()
	brokertest.EventuallyWithin(c.t, timeout, "all messages are confirmed", func() bool {
		select {
		case <-c.closed:
			c.t.Fatalf("connection closed before a confirm: reason %q, %v", c.reason, c.err)
		default:
		}
		return c.allConfirmed()
	})
}

// sendHalf stops in the middle of a message's body.
func (c *anyClient) sendHalf() {
	c.t.Helper()
	whole := c.protocol.publish(c.published+1, string(make([]byte, 1000)))
	c.write(whole[:len(whole)/2])
}

// receive expects these messages in order, and acknowledges each.
func (c *anyClient) receive(bodies ...string) {
	c.t.Helper()
	for _, want := range bodies {
		got := await(c, "delivery", c.deliveries)
		if got.body != want {
			c.t.Fatalf("received %.20q (%d bytes), want %.20q (%d bytes)", got.body, len(got.body), want, len(want))
		}
		c.write(c.protocol.ack(got, c.prefetch))
	}
}

// stopReading stops the reader after at most one more frame or packet. The caller must call resume before the test ends.
func (c *anyClient) stopReading() (resume func()) {
	c.paused.Lock()
	return sync.OnceFunc(c.paused.Unlock)
}

// awaitClose waits until the server has closed the connection, and returns the reason that it gave.
func (c *anyClient) awaitClose() string {
	c.t.Helper()
	select {
	case <-c.closed:
	case <-time.After(timeout):
		c.t.Fatalf("connection is still open after %v", timeout)
	}
	if errors.Is(c.err, errUnexpected) {
		c.t.Fatal(c.err)
	}
	return c.reason
}

func (c *anyClient) expectClose(reason string) {
	c.t.Helper()
	if got := c.awaitClose(); got != reason {
		c.t.Errorf("closed with reason %q (%v), want %q", got, c.err, reason)
	}
}

var errUnexpected = errors.New("unexpected input from the server")

func unexpected(what ...any) error { return fmt.Errorf("%w: %+v", errUnexpected, what) }

// readError marks an error as unexpected unless the connection has ended.
func readError(err error) error {
	if errors.Is(err, amqp091test.ErrClosed) || errors.Is(err, mqtttest.ErrClosed) {
		return err
	}
	return unexpected(err)
}

// amqpProtocol is AMQP 0-9-1 on channel 1, in confirm mode.
type amqpProtocol struct{}

const frameMax = 128 << 10

func (amqpProtocol) addresses(s *server.Server) (plain, secure, web []net.Addr) {
	return s.Addrs(false), s.Addrs(true), s.WebSocketAddrs(false)
}

func (amqpProtocol) subprotocol() string { return "amqp" }

func (amqpProtocol) closeReasons() (stalled, shutdown string) {
	return amqp.ResourceError.String(), amqp.ConnectionForced.String()
}

func method(channel uint16, m amqp.Method) []byte { return amqp.AppendMethod(nil, channel, m) }

func (amqpProtocol) login(string) [][]byte {
	return [][]byte{
		[]byte(amqp.ProtocolHeader),
		method(0, amqp091test.Plain("guest", "guest", nil)),
		slices.Concat(method(0, &amqp.ConnectionTuneOk{ChannelMax: 1, FrameMax: frameMax}), method(0, &amqp.ConnectionOpen{VirtualHost: "/"})),
		method(1, &amqp.ChannelOpen{}),
		method(1, &amqp.ConfirmSelect{}),
	}
}

func (amqpProtocol) subscribe(prefetch int) [][]byte {
	return [][]byte{
		method(1, &amqp.QueueDeclare{Queue: subscriberID, Durable: true}),
		method(1, &amqp.QueueBind{Queue: subscriberID, Exchange: exchange, RoutingKey: topic}),
		method(1, &amqp.BasicQos{PrefetchCount: uint16(prefetch)}),
		method(1, &amqp.BasicConsume{Queue: subscriberID}),
	}
}

func (amqpProtocol) publish(_ int, body string) []byte {
	return amqp091test.Message(1, &amqp.BasicPublish{Keys: amqp.MakeKeys(exchange, topic)}, amqp.Properties{DeliveryMode: 2}, []byte(body), frameMax)
}

func (amqpProtocol) closesWindow() bool { return false }

func (amqpProtocol) ack(d delivery, _ int) []byte {
	return method(1, &amqp.BasicAck{DeliveryTag: d.tag})
}

func (amqpProtocol) read(c *anyClient) error {
	f, err := c.frames.ReadFrame()
	if err != nil {
		return readError(err)
	}
	m, err := amqp.DecodeMethod(f.Payload)
	if err != nil {
		return unexpected(err)
	}
	switch m := m.(type) {
	case *amqp.BasicAck:
		c.confirm(int64(m.DeliveryTag))
	case *amqp.BasicDeliver:
		content, err := c.frames.ReadContent(1)
		if err != nil {
			return readError(err)
		}
		c.deliveries <- delivery{tag: m.DeliveryTag, body: string(content.Body)}
	case *amqp.ConnectionClose:
		c.reason = m.ReplyCode.String()
		c.conn.Write(method(0, &amqp.ConnectionCloseOk{})) // the server need not wait for it
	case *amqp.ChannelClose, *amqp.BasicNack:
		return unexpected(m)
	default:
		c.replies <- struct{}{}
	}
	return nil
}

// mqttProtocol is MQTT with QoS 1 and no keep alive. Only the subscriber's session outlives its connection.
type mqttProtocol struct{ version mqtt.Version }

func (mqttProtocol) addresses(s *server.Server) (plain, secure, web []net.Addr) {
	return s.MQTTAddrs()
}

func (mqttProtocol) subprotocol() string { return "mqtt" }

func (p mqttProtocol) closeReasons() (stalled, shutdown string) {
	if p.version != mqtt.V5 {
		return "", ""
	}
	return mqtt.QuotaExceeded.String(), mqtt.ServerShuttingDown.String()
}

func (p mqttProtocol) login(id string) [][]byte {
	if id == subscriberID {
		return [][]byte{mqtttest.ConnectPacket(p.version, id, mqtttest.Stored)}
	}
	return [][]byte{mqtttest.ConnectPacket(p.version, id)}
}

// subscribe ignores the prefetch, which is a setting of the server in MQTT.
func (p mqttProtocol) subscribe(int) [][]byte {
	filter := mqtt.Filter{Name: []byte(topic), Options: mqtt.Options{QoS: 1}}
	return [][]byte{mqtt.AppendSubscribe(nil, p.version, mqtt.SUBSCRIBE, &mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{filter}})}
}

func (p mqttProtocol) publish(n int, body string) []byte {
	return mqtt.AppendPublish(nil, p.version, &mqtt.Publish{QoS: 1, ID: uint16(n), Topic: []byte(topic), Payload: []byte(body)})
}

func (mqttProtocol) closesWindow() bool { return false }

func (p mqttProtocol) ack(d delivery, _ int) []byte {
	return mqtt.AppendAck(nil, p.version, mqtt.Ack{Type: mqtt.PUBACK, ID: uint16(d.tag)})
}

func (p mqttProtocol) read(c *anyClient) error {
	packet, err := c.packets.Read()
	if err != nil {
		return readError(err)
	}
	switch packet.Type {
	case mqtt.CONNACK:
		if a, err := mqtt.ParseConnack(packet, p.version); err != nil || a.Code != mqtt.Success {
			return unexpected(a, err)
		}
		c.replies <- struct{}{}
	case mqtt.SUBACK:
		if a, err := mqtt.ParseSuback(packet, p.version); err != nil || !slices.Equal(a.Codes, []mqtt.ReasonCode{mqtt.GrantedQoS1}) {
			return unexpected(a, err)
		}
		c.replies <- struct{}{}
	case mqtt.PUBACK:
		a, err := mqtt.ParseAck(packet, p.version)
		if err != nil || a.Code.Failed() {
			return unexpected(a, err)
		}
		c.confirm(int64(a.ID))
	case mqtt.PUBLISH:
		m, err := mqtt.ParsePublish(packet, p.version)
		if err != nil || m.QoS != 1 {
			return unexpected(packet.Type, m.QoS, err)
		}
		c.deliveries <- delivery{tag: uint64(m.ID), body: string(m.Payload)}
	case mqtt.DISCONNECT:
		d, err := mqtt.ParseDisconnect(packet, p.version)
		if err != nil {
			return unexpected(err)
		}
		c.reason = d.Code.String()
	default:
		return unexpected(packet.Type)
	}
	return nil
}
