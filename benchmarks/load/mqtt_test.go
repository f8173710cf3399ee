package load

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// startMQTT starts a server, and returns where it speaks MQTT.
func startMQTT(t *testing.T) client.Address {
	t.Helper()
	s, err := server.Open(server.Config{
		Data: t.TempDir(), Listen: "127.0.0.1:0", SegmentSize: smallSegment, MQTT: server.MQTTConfig{Listen: "127.0.0.1:0"},
	})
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
	return client.Address{Host: plain[0].String()}
}

func TestLoadOfMQTTComesWhole(t *testing.T) {
	t.Parallel()
	address := startMQTT(t)
	for qos := range uint8(3) {
		for name, change := range map[string]func(*Workload){
			"messages": func(w *Workload) { w.Messages, w.Latency = 3000, true },
			"time":     func(w *Workload) { w.Duration = 100 * time.Millisecond },
			"rate":     func(w *Workload) { w.Messages, w.Rate = 300, 3000 },
			"tiny":     func(w *Workload) { w.Messages, w.Size = 500, Bytes(3) },
		} {
			w := Base()
			w.Producers, w.Consumers, w.Queues, w.Window = 3, 5, 2, 50
			change(&w)
			m := MQTT{Workload: w, QoS: qos, Address: address}
			results, err := m.Run(t.Context())
			// On a busy machine a short run can end before any producer is scheduled.
			for err == nil && results[0].Published == 0 && w.Duration > 0 && w.Duration < 10*time.Second {
				w.Duration *= 4
				m = MQTT{Workload: w, QoS: qos, Address: address}
				results, err = m.Run(t.Context())
			}
			if err != nil {
				t.Fatalf("QoS %d, %s: %v", qos, name, err)
			}
			r := &results[0]
			// Producers 0 and 2 publish to the topic of consumers 0, 2 and 4, producer 1 to that of the others.
			want := 3*(m.producers[0].sent.Load()+m.producers[2].sent.Load()) + 2*m.producers[1].sent.Load()
			if r.Failed() || r.Delivered != want || r.Published == 0 || w.Messages > 0 && r.Published != uint64(w.Messages) {
				t.Errorf("QoS %d, %s: %d published, %d of %d delivered, %s", qos, name, r.Published, r.Delivered, want, r.Trouble())
			}
			if timed := w.latency(); (r.EndToEnd != nil) != timed || (r.Confirm != nil) != (timed && qos > 0) {
				t.Errorf("QoS %d, %s: latencies %v and %v", qos, name, r.Confirm, r.EndToEnd)
			}
		}
	}
}

// The broker of this test delivers the first message twice and the second one never.
func TestLoadOfMQTTFindsFaults(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		var subscriber *topicLink
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			c := &topicLink{Conn: conn, in: make([]byte, 4<<10)}
			messages := 0
			go func() {
				_ = c.read(func(p mqtt.Packet) error {
					switch p.Type {
					case mqtt.CONNECT:
						c.out = mqtt.AppendConnack(c.out, topicVersion, &mqtt.Connack{})
					case mqtt.SUBSCRIBE:
						subscriber = c // before anybody else comes
						c.out = mqtt.AppendSuback(c.out, topicVersion, mqtt.SUBACK, &mqtt.Suback{ID: 1, Codes: []mqtt.ReasonCode{mqtt.GrantedQoS1}})
					case mqtt.PUBLISH:
						m, err := mqtt.ParsePublish(p, topicVersion)
						if err != nil {
							return err
						}
						c.out = mqtt.AppendAck(c.out, topicVersion, mqtt.Ack{Type: mqtt.PUBACK, ID: m.ID})
						one := mqtt.AppendPublish(nil, topicVersion, &m)
						for range []int{2, 0, 1}[messages] {
							if _, err := subscriber.Write(one); err != nil {
								return err
							}
						}
						messages++
					}
					return nil
				}, func() error { return nil })
			}()
		}
	}()
	w := Base()
	w.Messages = 3
	m := MQTT{Workload: w, QoS: 1, Address: client.Address{Host: l.Addr().String()}, Patience: time.Second}
	results, err := m.Run(t.Context())
	if err == nil || !strings.Contains(err.Error(), "2 of 3 delivered") {
		t.Errorf("the error is %v", err)
	}
	if len(results) != 1 || results[0].Faults != (Faults{Lost: 1, Duplicated: 1}) {
		t.Errorf("got %+v", results)
	}
}
