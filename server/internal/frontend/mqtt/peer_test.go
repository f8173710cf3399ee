package mqtt_test

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// eventTimeout is the timeout for an expected event. silence is how long a test waits to check that nothing arrives.
const (
	eventTimeout = 10 * time.Second
	silence      = 300 * time.Millisecond
)

// The cases wait most of the time, so many can run at once.
func TestMain(m *testing.M) {
	if dir := os.Getenv(serveEnv); dir != "" {
		serveUntilKilled(dir)
	}
	flag.Parse()
	if err := flag.Set("test.parallel", "64"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// start runs a server until the test ends and returns its MQTT address.
func start(t testing.TB, cfg server.Config) (s *server.Server, address string) {
	t.Helper()
	if cfg.Data == "" {
		cfg.Data = t.TempDir()
	}
	cfg.SegmentSize, cfg.MQTT.Listen = 1<<20, "127.0.0.1:0"
	if cfg.Listen == "" {
		cfg.Listen = "127.0.0.1:0"
	}
	s, err := server.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	t.Cleanup(func() {
		if err := s.Shutdown(); err != nil {
			t.Error(err)
		}
		<-served
	})
	plain, _, _ := s.MQTTAddrs()
	return s, plain[0].String()
}

// peer is a client that can misbehave.
type peer struct {
	t    testing.TB
	v    mqtt.Version
	conn net.Conn
	buf  []byte

	early []mqtt.Packet // messages that arrived before an awaited reply
}

func dial(t testing.TB, address string, v mqtt.Version) *peer {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &peer{t: t, v: v, conn: conn}
}

func (p *peer) send(packets ...[]byte) {
	p.t.Helper()
	if _, err := p.conn.Write(slices.Concat(packets...)); err != nil {
		p.t.Fatalf("write: %v", err)
	}
}

// read waits for a packet. ok is false if the connection was closed. A timeout is an error.
func (p *peer) read(wait time.Duration) (packet mqtt.Packet, ok bool, err error) {
	if len(p.early) > 0 {
		packet, p.early = p.early[0], p.early[1:]
		return packet, true, nil
	}
	return p.receive(wait)
}

func (p *peer) receive(wait time.Duration) (packet mqtt.Packet, ok bool, err error) {
	p.conn.SetReadDeadline(time.Now().Add(wait))
	for {
		packet, n, err := mqtt.ParsePacket(p.buf, p.v, mqtt.MaxPacket)
		if err != nil {
			return packet, false, err
		}
		if n > 0 {
			p.buf = p.buf[n:]
			return packet, true, nil
		}
		chunk := make([]byte, 64<<10)
		n, err = p.conn.Read(chunk)
		p.buf = append(p.buf, chunk[:n]...)
		if n == 0 && err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) {
				return packet, false, err
			}
			return packet, false, nil
		}
	}
}

// next waits for a packet of the given type. Messages may arrive before the ack of a publish, because only the ack
// waits for the disk.
func (p *peer) next(want mqtt.Type) mqtt.Packet {
	p.t.Helper()
	read := p.read
	if want == mqtt.PUBACK || want == mqtt.PUBREC {
		read = p.receive
	}
	packet, ok, err := read(eventTimeout)
	for (want == mqtt.PUBACK || want == mqtt.PUBREC) && ok && packet.Type == mqtt.PUBLISH {
		p.early = append(p.early, packet)
		packet, ok, err = read(eventTimeout)
	}
	if err != nil || !ok {
		p.t.Fatalf("no %s: closed %v, %v", want, !ok, err)
	}
	if packet.Type != want {
		p.t.Fatalf("got %s % X, want %s", packet.Type, packet.Body, want)
	}
	return packet
}

// quiet checks that no packet arrives for d.
func (p *peer) quiet(d time.Duration) {
	p.t.Helper()
	packet, ok, err := p.read(d)
	if ok {
		p.t.Fatalf("got %s % X, want nothing", packet.Type, packet.Body)
	}
	if err == nil {
		p.t.Fatal("the connection was closed")
	}
}

// closed waits for the connection to close. An MQTT 5.0 client gets the reason in a DISCONNECT or CONNACK.
func (p *peer) closed(codes ...mqtt.ReasonCode) {
	p.t.Helper()
	for told := false; ; {
		packet, ok, err := p.read(eventTimeout)
		if err != nil {
			p.t.Fatalf("not closed: %v", err)
		}
		if !ok {
			if p.v == mqtt.V5 && len(codes) > 0 && !told {
				p.t.Fatalf("closed without a code, want %v", codes)
			}
			return
		}
		var code mqtt.ReasonCode
		switch packet.Type {
		case mqtt.DISCONNECT:
			d, err := mqtt.ParseDisconnect(packet, p.v)
			if err != nil || p.v != mqtt.V5 {
				p.t.Fatalf("DISCONNECT in %s, %v", p.v, err)
			}
			code = d.Code
		case mqtt.CONNACK:
			a, err := mqtt.ParseConnack(packet, p.v)
			if err != nil {
				p.t.Fatal(err)
			}
			code = a.Code
		default:
			continue
		}
		if told = true; len(codes) > 0 && !slices.Contains(codes, code) {
			p.t.Fatalf("closed with %v, want %v", code, codes)
		}
	}
}

// hello returns a CONNECT packet with the options applied.
func hello(v mqtt.Version, id string, options ...func(*mqtt.Connect)) []byte {
	c := mqtt.Connect{Version: v, Clean: true, ClientID: []byte(id), KeepAlive: 60}
	for _, o := range options {
		o(&c)
	}
	return mqtt.AppendConnect(nil, &c)
}

// kept makes the session outlive the connection.
func kept(c *mqtt.Connect) {
	c.Clean = false
	if c.Version == mqtt.V5 {
		c.Properties = c.Properties.AppendNumber(mqtt.SessionExpiry, 3600)
	}
}

// connack waits for the answer to CONNECT.
func (p *peer) connack() mqtt.Connack {
	p.t.Helper()
	a, err := mqtt.ParseConnack(p.next(mqtt.CONNACK), p.v)
	if err != nil {
		p.t.Fatal(err)
	}
	return a
}

// connected sends a CONNECT and expects the server to accept it.
func (p *peer) connected(packet []byte) (present bool) {
	p.t.Helper()
	p.send(packet)
	a := p.connack()
	if a.Code != mqtt.Success {
		p.t.Fatalf("refused: %v", a.Code)
	}
	return a.SessionPresent
}

// subscribe subscribes to filters of the form "a/#:1" and returns the reason codes.
func (p *peer) subscribe(filters ...string) []mqtt.ReasonCode {
	p.t.Helper()
	s := mqtt.Subscribe{ID: 1}
	for _, f := range filters {
		name, qos, _ := strings.Cut(f, ":")
		one := mqtt.Filter{Name: []byte(name)}
		fmt.Sscan(qos, &one.QoS)
		s.Filters = append(s.Filters, one)
	}
	return p.subscribeWith(s)
}

func (p *peer) subscribeWith(s mqtt.Subscribe) []mqtt.ReasonCode {
	p.t.Helper()
	s.ID = 1
	p.send(mqtt.AppendSubscribe(nil, p.v, mqtt.SUBSCRIBE, &s))
	a, err := mqtt.ParseSuback(p.next(mqtt.SUBACK), p.v)
	if err != nil {
		p.t.Fatal(err)
	}
	return a.Codes
}

// publishing encodes m as a PUBLISH packet.
func (p *peer) publishing(m mqtt.Publish) []byte { return mqtt.AppendPublish(nil, p.v, &m) }

// publish publishes with QoS 0, 1 or 2 and completes the acknowledgement flow.
func (p *peer) publish(m mqtt.Publish) (code mqtt.ReasonCode) {
	p.t.Helper()
	if m.QoS > 0 && m.ID == 0 {
		m.ID = 77
	}
	p.send(p.publishing(m))
	switch m.QoS {
	case 1:
		return p.ack(mqtt.PUBACK, m.ID).Code
	case 2:
		if code = p.ack(mqtt.PUBREC, m.ID).Code; !code.Failed() {
			p.answer(mqtt.PUBREL, m.ID)
			p.ack(mqtt.PUBCOMP, m.ID)
		}
	}
	return code
}

// ack waits for one of the four acknowledgements.
func (p *peer) ack(want mqtt.Type, id uint16) mqtt.Ack {
	p.t.Helper()
	a, err := mqtt.ParseAck(p.next(want), p.v)
	if err != nil || a.ID != id {
		p.t.Fatalf("%s of %d, %v; want %d", a.Type, a.ID, err, id)
	}
	return a
}

func (p *peer) answer(t mqtt.Type, id uint16) {
	p.t.Helper()
	p.send(mqtt.AppendAck(nil, p.v, mqtt.Ack{Type: t, ID: id}))
}

// message waits for a message and leaves it unacknowledged.
func (p *peer) message() mqtt.Publish {
	p.t.Helper()
	m, err := mqtt.ParsePublish(p.next(mqtt.PUBLISH), p.v)
	if err != nil {
		p.t.Fatal(err)
	}
	return m
}

// got receives and acknowledges n messages. It formats each as topic=payload/QoS, followed by r if retained and d if a
// duplicate.
func (p *peer) got(n int) string {
	p.t.Helper()
	var words []string
	for unreleased := 0; len(words) < n || unreleased > 0; {
		packet, ok, err := p.read(eventTimeout)
		if err != nil || !ok {
			p.t.Fatalf("after %q: closed %v, %v", words, !ok, err)
		}
		if packet.Type == mqtt.PUBREL {
			unreleased--
			a, _ := mqtt.ParseAck(packet, p.v)
			p.answer(mqtt.PUBCOMP, a.ID)
			continue
		}
		m, err := mqtt.ParsePublish(packet, p.v)
		if err != nil || packet.Type != mqtt.PUBLISH {
			p.t.Fatalf("after %q: %s, %v", words, packet.Type, err)
		}
		switch m.QoS {
		case 1:
			p.answer(mqtt.PUBACK, m.ID)
		case 2:
			unreleased++
			p.answer(mqtt.PUBREC, m.ID)
		}
		words = append(words, described(m))
	}
	return strings.Join(words, " ")
}

func described(m mqtt.Publish) string {
	flags := ""
	if m.Retain {
		flags += "r"
	}
	if m.Dup {
		flags += "d"
	}
	return fmt.Sprintf("%s=%s/%d%s", m.Topic, m.Payload, m.QoS, flags)
}

// reset aborts the connection with a TCP reset, to simulate a network failure.
func (p *peer) reset() {
	p.conn.(*net.TCPConn).SetLinger(0)
	p.conn.Close()
}

func (p *peer) disconnect() {
	p.send(mqtt.AppendDisconnect(nil, p.v, &mqtt.Disconnect{}))
	p.closed()
	p.conn.Close()
}
