package protocoltest_test

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/rig"
)

var killRounds = flag.Int("crash.rounds", testsize.Pick(6, 10, 200), "rounds of the test that kills the server")

// process is a server that can be killed.
type process struct{ *rig.Server }

func startProcess(t testing.TB) process {
	return process{rig.Start(t, rig.Options{Process: true, Flags: []string{"--checkpoint-every", "100ms"}})}
}

func (p process) restart() {
	p.T.Helper()
	p.Running.Kill()
	p.Start(p.T)
}

func (p process) client(v mqtt.Version, id string) *mqttPeer {
	p.T.Helper()
	c := dial(p.T, p.MQTT, v)
	c.ConnectWith(hello(v, id, kept))
	return c
}

// T-76
func TestSessionsOutliveACrash(t *testing.T) {
	p := startProcess(t)
	versions(t, func(t *testing.T, v mqtt.Version) {
		topic := fmt.Sprint("t", int(v))
		s := p.client(v, topic)
		s.subscribe(topic + ":1")
		s.Disconnect()
		c := p.client(v, topic+"pub")
		kept := mqtt.Publish{Topic: []byte("kept/" + topic), Payload: []byte("r"), QoS: 1, Retain: true}
		c.Publish(mqtt.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: 1})
		c.Publish(kept)
		p.restart()
		s = dial(t, p.MQTT, v)
		if present := s.ConnectWith(hello(v, topic, unclean, number(mqtt.SessionExpiry, 60))); present != (v != mqtt.V31) {
			t.Errorf("session present: %v", present)
		}
		if got := strings.TrimSuffix(s.got(1), "d"); got != topic+"=x/1" { // the log cannot rule out an earlier send, so DUP may be set
			t.Errorf("got %s", got)
		}
		s.subscribe("kept/" + topic + ":1")
		if got := s.got(1); got != "kept/"+topic+"=r/1r" {
			t.Errorf("got %s", got)
		}
		s.ExpectSilence(silence)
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
		c.Send(c.PublishPacket(m))
		c.ExpectAck(mqtt.PUBREC, 5)
		first := s.Message()

		p.restart()
		s, c = p.client(v, topic), p.client(v, topic+"pub")
		m.Dup = true
		c.Send(c.PublishPacket(m))
		c.ExpectAck(mqtt.PUBREC, 5)
		c.Ack(mqtt.PUBREL, 5)
		c.ExpectAck(mqtt.PUBCOMP, 5)
		if again := s.Message(); again.ID != first.ID || !again.Dup {
			t.Errorf("first %+v, then %+v", first, again)
		}
		s.Ack(mqtt.PUBREC, first.ID)
		s.ExpectAck(mqtt.PUBREL, first.ID)

		p.restart()
		s = p.client(v, topic)
		s.ExpectAck(mqtt.PUBREL, first.ID)
		s.Ack(mqtt.PUBCOMP, first.ID)
		s.ExpectSilence(silence)
	}
}

// A publisher and a subscriber exchange QoS 1 and 2 messages while the server is killed at random times. Both keep the
// session state that the standard requires.
func TestNothingIsLostAndQoS2NotDoubledThroughKills(t *testing.T) {
	p := startProcess(t)
	sent, seed := 0, uint64(time.Now().UnixNano())
	random := rand.New(rand.NewPCG(seed, 0))
	pub, sub := newReconnectingClient(mqtt.V311, "pub"), newReconnectingClient(mqtt.V5, "sub")
	first := p.client(sub.v, sub.id)
	first.subscribe("k/1:1", "k/2:2")
	first.Disconnect()
	for range *killRounds {
		until := time.Now().Add(time.Duration(50+random.IntN(250)) * time.Millisecond)
		address, ended := p.MQTT, make(chan struct{})
		go func() {
			defer close(ended)
			sub.run(address, until, func() *mqtt.Publish { return nil })
		}()
		pub.run(address, until, func() *mqtt.Publish {
			sent++
			qos := uint8(1 + sent%2)
			return &mqtt.Publish{QoS: qos, Topic: fmt.Append(nil, "k/", qos), Payload: fmt.Append(nil, sent)}
		})
		p.restart()
		<-ended
	}
	pub.run(p.MQTT, time.Now().Add(time.Second), func() *mqtt.Publish { return nil })
	sub.run(p.MQTT, time.Now().Add(2*time.Second), func() *mqtt.Publish { return nil })
	lost, doubled := 0, 0
	for i := 1; i <= sent; i++ {
		qos := uint8(1 + i%2)
		switch n := sub.got[qos][fmt.Sprint(i)]; {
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

// reconnectingClient keeps its session state across connections.
type reconnectingClient struct {
	v       mqtt.Version
	id      string
	session *mqtttest.Session
	lastID  uint16
	got     [3]map[string]int // counts of payloads, by QoS
}

func newReconnectingClient(v mqtt.Version, id string) *reconnectingClient {
	return &reconnectingClient{v: v, id: id, session: mqtttest.NewSession(v), got: [3]map[string]int{{}, {}, {}}}
}

// run connects and exchanges messages until the deadline passes or the server dies. next returns the messages to
// publish.
func (r *reconnectingClient) run(address string, until time.Time, next func() *mqtt.Publish) {
	c, err := mqtttest.Dial(address, r.v, eventTimeout)
	if err != nil {
		return
	}
	defer c.Close()
	out := append(hello(r.v, r.id, kept), r.session.Resume()...)
	for time.Now().Before(until) {
		for r.session.InFlight() < 20 {
			m := next()
			if m == nil {
				break
			}
			for r.lastID++; r.lastID == 0 || r.session.Uses(r.lastID); r.lastID++ {
			}
			m.ID = r.lastID
			out = append(out, r.session.Publish(*m)...)
		}
		if c.Write(out) != nil {
			return
		}
		out = out[:0]
		for more := true; more; more = c.HasPacket() {
			p, err := c.ReadWithin(20 * time.Millisecond)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				break
			} else if err != nil {
				return
			}
			result, _ := r.session.Handle(p) // fails for the CONNACK; the test judges by the counts
			if m := result.Message; m != nil {
				r.got[m.QoS][string(m.Payload)]++
			}
			out = append(out, result.Reply...)
		}
	}
}
