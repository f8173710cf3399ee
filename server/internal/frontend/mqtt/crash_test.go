package mqtt_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/mqtt"
)

var killRounds = flag.Int("crash.rounds", 6, "rounds of the test that kills the server")

// serveEnv names the variable that makes the test binary run a server. Its value is the data folder.
const serveEnv = "MILLRACE_TEST_MQTT_SERVE"

func serveUntilKilled(dir string) {
	s, err := server.Open(server.Config{Data: dir, Listen: "127.0.0.1:0", SegmentSize: 1 << 20, CheckpointEvery: 100 * time.Millisecond, MQTT: server.MQTTConfig{Listen: "127.0.0.1:0"}})
	if err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
	plain, _, _ := s.MQTTAddrs()
	fmt.Println("on", plain[0])
	_ = s.Serve()
}

// process is a server that can be killed.
type process struct {
	*proc.Process
	t       testing.TB
	dir     string
	address string
}

func startProcess(t testing.TB) *process {
	brokertest.SkipIfShort(t)
	p := &process{t: t, dir: t.TempDir()}
	p.start()
	return p
}

func (p *process) start() {
	p.t.Helper()
	cmd, lines := exec.Command(os.Args[0]), make(chan string, 1) // the server prints one line
	cmd.Env = append(os.Environ(), serveEnv+"="+p.dir)
	cmd.Stdout, cmd.Stderr = proc.EachLine(func(line string) { lines <- line }), os.Stderr
	p.Process = brokertest.StartProcess(p.t, cmd)
	line := brokertest.Await(p.t, "start of the server", lines).Value
	address, ok := strings.CutPrefix(line, "on ")
	if !ok {
		p.t.Fatalf("the server says %q", line)
	}
	p.address = address
}

func (p *process) restart() {
	p.t.Helper()
	p.Kill()
	p.start()
}

func (p *process) client(v mqtt.Version, id string) *peer {
	p.t.Helper()
	c := dial(p.t, p.address, v)
	c.connected(hello(v, id, kept))
	return c
}

// T-76
func TestSessionsOutliveACrash(t *testing.T) {
	p := startProcess(t)
	versions(t, func(t *testing.T, v mqtt.Version) {
		topic := fmt.Sprint("t", int(v))
		s := p.client(v, topic)
		s.subscribe(topic + ":1")
		s.disconnect()
		c := p.client(v, topic+"pub")
		kept := mqtt.Publish{Topic: []byte("kept/" + topic), Payload: []byte("r"), QoS: 1, Retain: true}
		c.publish(mqtt.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: 1})
		c.publish(kept)
		p.restart()
		s = dial(t, p.address, v)
		if present := s.connected(hello(v, topic, unclean, number(mqtt.SessionExpiry, 60))); present != (v != mqtt.V31) {
			t.Errorf("session present: %v", present)
		}
		if got := strings.TrimSuffix(s.got(1), "d"); got != topic+"=x/1" { // the log cannot rule out an earlier send, so DUP may be set
			t.Errorf("got %s", got)
		}
		s.subscribe("kept/" + topic + ":1")
		if got := s.got(1); got != "kept/"+topic+"=r/1r" {
			t.Errorf("got %s", got)
		}
		s.quiet(silence)
	})
}

// T-77
func TestQoS2IsExactlyOnceThroughCrashes(t *testing.T) {
	p := startProcess(t)
	for _, v := range []mqtt.Version{mqtt.V311, mqtt.V5} {
		topic := fmt.Sprint("t", int(v))
		s, c := p.client(v, topic), p.client(v, topic+"pub")
		s.subscribe(topic + ":2")
		m := mqtt.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: 2, ID: 5}
		c.send(c.publishing(m))
		c.ack(mqtt.PUBREC, 5)
		first := s.message()

		p.restart()
		s, c = p.client(v, topic), p.client(v, topic+"pub")
		m.Dup = true
		c.send(c.publishing(m))
		c.ack(mqtt.PUBREC, 5)
		c.answer(mqtt.PUBREL, 5)
		c.ack(mqtt.PUBCOMP, 5)
		if again := s.message(); again.ID != first.ID || !again.Dup {
			t.Errorf("first %+v, then %+v", first, again)
		}
		s.answer(mqtt.PUBREC, first.ID)
		s.ack(mqtt.PUBREL, first.ID)

		p.restart()
		s = p.client(v, topic)
		s.ack(mqtt.PUBREL, first.ID)
		s.answer(mqtt.PUBCOMP, first.ID)
		s.quiet(silence)
	}
}

// A publisher and a subscriber exchange QoS 1 and 2 messages while the server is killed at random times. Both keep the
// session state that the standard requires.
func TestNothingIsLostAndQoS2NotDoubledThroughKills(t *testing.T) {
	p := startProcess(t)
	counts := map[uint8]map[string]int{1: {}, 2: {}}
	sent, seed := 0, uint64(time.Now().UnixNano())
	random := rand.New(rand.NewPCG(seed, 0))
	pub, sub := &robot{v: mqtt.V311, id: "pub"}, &robot{v: mqtt.V5, id: "sub", got: counts}
	first := p.client(sub.v, sub.id)
	first.subscribe("k/1:1", "k/2:2")
	first.disconnect()
	for range *killRounds {
		until := time.Now().Add(time.Duration(50+random.IntN(250)) * time.Millisecond)
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			sub.run(p.address, until, func() *mqtt.Publish { return nil })
		}()
		pub.run(p.address, until, func() *mqtt.Publish {
			sent++
			qos := uint8(1 + sent%2)
			return &mqtt.Publish{QoS: qos, Topic: fmt.Append(nil, "k/", qos), Payload: fmt.Append(nil, sent)}
		})
		p.restart()
		<-ended
	}
	pub.run(p.address, time.Now().Add(time.Second), func() *mqtt.Publish { return nil })
	sub.run(p.address, time.Now().Add(2*time.Second), func() *mqtt.Publish { return nil })
	lost, doubled := 0, 0
	for i := 1; i <= sent; i++ {
		qos := uint8(1 + i%2)
		switch n := counts[qos][fmt.Sprint(i)]; {
		case n == 0:
			lost++
		case n > 1 && qos == 2:
			doubled++
		}
	}
	t.Logf("crash: %d rounds, %d cut points, 0 faults, %d looked for, %d lost", *killRounds, *killRounds, sent, lost)
	if lost > 0 || doubled > 0 || sent == 0 {
		t.Errorf("of %d messages %d are lost and %d of QoS 2 came twice (seed %d)", sent, lost, doubled, seed)
	}
}

// robot is a client that keeps its session state across connections.
type robot struct {
	v        mqtt.Version
	id       string
	last     uint16
	open     []*flight                // in flight, in the order first sent
	got      map[uint8]map[string]int // payloads, by QoS
	received map[uint16]bool          // QoS 2, not released
}

type flight struct {
	message  mqtt.Publish
	released bool
}

// run connects and exchanges messages until the deadline passes or the server dies. next returns the messages to
// publish.
func (r *robot) run(address string, until time.Time, next func() *mqtt.Publish) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer conn.Close()
	if r.received == nil {
		r.received = make(map[uint16]bool)
	}
	out := hello(r.v, r.id, kept)
	for _, f := range r.open {
		if f.released {
			out = mqtt.AppendAck(out, r.v, mqtt.Ack{Type: mqtt.PUBREL, ID: f.message.ID})
		} else {
			f.message.Dup = true
			out = mqtt.AppendPublish(out, r.v, &f.message)
		}
	}
	var in []byte
	for time.Now().Before(until) {
		for len(r.open) < 20 {
			m := next()
			if m == nil {
				break
			}
			for r.last++; r.last == 0 || slices.ContainsFunc(r.open, func(f *flight) bool { return f.message.ID == r.last }); r.last++ {
			}
			m.ID = r.last
			r.open = append(r.open, &flight{message: *m})
			out = mqtt.AppendPublish(out, r.v, m)
		}
		if _, err := conn.Write(out); err != nil {
			return
		}
		out = out[:0]
		conn.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
		chunk := make([]byte, 16<<10)
		n, err := conn.Read(chunk)
		if timeout, ok := err.(net.Error); err != nil && (!ok || !timeout.Timeout()) {
			return
		}
		for in = append(in, chunk[:n]...); ; {
			p, n, err := mqtt.ParsePacket(in, r.v, mqtt.MaxPacket)
			if n == 0 || err != nil {
				break
			}
			in = in[n:]
			out = r.packet(out, p)
		}
	}
}

// packet handles a packet and appends the answer.
func (r *robot) packet(out []byte, p mqtt.Packet) []byte {
	if p.Type == mqtt.PUBLISH {
		m, _ := mqtt.ParsePublish(p, r.v)
		if m.QoS == 2 {
			if !r.received[m.ID] {
				r.received[m.ID] = true
				r.got[2][string(m.Payload)]++
			}
			return mqtt.AppendAck(out, r.v, mqtt.Ack{Type: mqtt.PUBREC, ID: m.ID})
		}
		r.got[1][string(m.Payload)]++
		return mqtt.AppendAck(out, r.v, mqtt.Ack{Type: mqtt.PUBACK, ID: m.ID})
	}
	a, err := mqtt.ParseAck(p, r.v)
	if err != nil {
		return out
	}
	at := slices.IndexFunc(r.open, func(f *flight) bool { return f.message.ID == a.ID })
	switch a.Type {
	case mqtt.PUBREL:
		delete(r.received, a.ID)
		return mqtt.AppendAck(out, r.v, mqtt.Ack{Type: mqtt.PUBCOMP, ID: a.ID})
	case mqtt.PUBACK, mqtt.PUBCOMP:
		if at >= 0 {
			r.open = slices.Delete(r.open, at, at+1)
		}
	case mqtt.PUBREC:
		if at >= 0 {
			r.open[at].released = true
		}
		return mqtt.AppendAck(out, r.v, mqtt.Ack{Type: mqtt.PUBREL, ID: a.ID})
	}
	return out
}
