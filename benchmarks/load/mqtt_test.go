package load

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// startMQTT starts a server, and returns where it speaks MQTT.
func startMQTT(t *testing.T) client.Address {
	t.Helper()
	return client.Address{Host: rig.Start(t, rig.Options{Config: server.Config{SegmentSize: smallSegment}}).MQTT}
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
			w.OverMQTT(qos)
			m := Measurement{Workload: w, Address: address}
			results, err := m.Run(t.Context())
			// On a busy machine a short run can end before any producer is scheduled.
			for err == nil && results[0].Published == 0 && w.Duration > 0 && w.Duration < 10*time.Second {
				w.Duration *= 4
				m = Measurement{Workload: w, Address: address}
				results, err = m.Run(t.Context())
			}
			if err != nil {
				t.Fatalf("QoS %d, %s: %v", qos, name, err)
			}
			r := &results[0]
			// Producers 0 and 2 publish to the topic of consumers 0, 2 and 4, producer 1 to that of the others.
			want := 3*(m.published.sent[0]+m.published.sent[2]) + 2*m.published.sent[1]
			if r.Failed() || r.Delivered != want || r.Published == 0 || w.Messages > 0 && r.Published != uint64(w.Messages) {
				t.Errorf("QoS %d, %s: %d published, %d of %d delivered, %s", qos, name, r.Published, r.Delivered, want, r.Trouble())
			}
			if timed := w.latency(); (r.EndToEnd != nil) != timed || (r.Confirm != nil) != (timed && qos > 0) {
				t.Errorf("QoS %d, %s: latencies %v and %v", qos, name, r.Confirm, r.EndToEnd)
			}
		}
	}
}

func mqttSize(input []byte) int {
	_, size, _ := mqtt.ParsePacket(input, mqttVersion, mqtt.MaxPacket)
	return size
}

func typeOf(packet []byte) mqtt.Type { return mqtt.Type(packet[0] >> 4) }

// mqttSequence returns the sequence number in a PUBLISH of smallRun, or -1 for any other packet.
func mqttSequence(packet []byte) int {
	if typeOf(packet) != mqtt.PUBLISH || bytes.HasSuffix(packet, []byte(endMark)) {
		return -1
	}
	return lastSequence(packet)
}

func runMQTTThrough(t *testing.T, qos uint8, reconnect bool, edit frameEditor) (Result, error) {
	t.Helper()
	broker, m := startMQTT(t), smallRun(reconnect)
	m.Workload.OverMQTT(qos)
	m.Address.Host = startFrameProxy(t, broker.Host, mqttSize, edit)
	r, err := onlyResult(t, m)
	wantNoSession(t, m, broker)
	return r, err
}

func wantNoSession(t *testing.T, m *Measurement, broker client.Address) {
	t.Helper()
	own := session{id: m.sessions.consumers[0].id, persistent: true, subscribed: true}
	l, err := m.sessions.dial(t.Context(), broker, &own, leastReadSize)
	if err != nil || own.subscribed {
		t.Fatalf("the session outlasts the run: %v", err)
	}
	l.leave()
}

func TestMQTTReportsExactlyWhatAProxyDid(t *testing.T) {
	t.Parallel()
	for qos, want := range []findings{
		{Faults{Duplicated: 1, Reordered: 1}, Fates{Unconfirmed: 2}},
		{Faults{Lost: 2, Duplicated: 1, Reordered: 1}, Fates{Redelivered: 1}},
		{Faults{Lost: 2, Duplicated: 1, Reordered: 1}, Fates{}},
	} {
		for _, reconnect := range []bool{false, true} {
			t.Run(fmt.Sprint("QoS ", qos, " reconnect ", reconnect), func(t *testing.T) {
				t.Parallel()
				var held []byte
				r, err := runMQTTThrough(t, uint8(qos), reconnect, func(packet []byte, toBroker bool, _ net.Conn) []byte {
					switch n := mqttSequence(packet); {
					case toBroker && (n == 3 || n == smallCount-1):
						return bytes.Replace(packet, []byte("/0"), []byte("/x"), 1) // this topic has no subscriber
					case toBroker:
					case n == 5:
						return slices.Concat(packet, packet)
					case n == 7 && qos == 1:
						return slices.Concat(packet, []byte{packet[0] | 8}, packet[1:]) // with DUP
					case n == 9:
						held, packet = packet, nil
					case n == 10:
						return slices.Concat(packet, held)
					}
					return packet
				})
				wantFindings(t, r, err, want)
				if qos == 0 && err != nil || qos > 0 && !reconnect && !strings.Contains(fmt.Sprint(err), "18 of 20 delivered") {
					t.Errorf("the error is %v", err)
				}
			})
		}
	}
}

func TestMQTTResumesItsSession(t *testing.T) {
	t.Parallel()
	for _, qos := range []uint8{1, 2} {
		acks := 0
		r, err := runMQTTThrough(t, qos, true, func(packet []byte, toBroker bool, client net.Conn) []byte {
			isAck := toBroker && (typeOf(packet) == mqtt.PUBACK || typeOf(packet) == mqtt.PUBREC)
			if isAck {
				acks++
			}
			if isAck && acks == smallCount-1 || toBroker && mqttSequence(packet) == 5 {
				client.Close()
				return nil
			}
			return packet
		})
		wantFindings(t, r, err, findings{Fates: Fates{Unconfirmed: 1, Redelivered: uint64(2 - qos)}})
		if err != nil || len(r.Outages) == 0 {
			t.Errorf("QoS %d: %v, with the outages %v", qos, err, r.Outages)
		}
	}
}

func TestMQTTDoesNotCallWithheldMessagesLost(t *testing.T) {
	t.Parallel()
	for reconnect, want := range map[bool]Fates{true: {Queued: 1}, false: {Unknown: 1}} {
		var first net.Conn
		r, err := runMQTTThrough(t, 1, reconnect, func(packet []byte, toBroker bool, client net.Conn) []byte {
			if first == nil && !toBroker && mqttSequence(packet) == smallCount-1 {
				first = client
			}
			if client != first || typeOf(packet) != mqtt.PUBLISH {
				return packet
			}
			if toBroker { // the end mark
				client.Close()
			}
			return nil
		})
		wantFindings(t, r, err, findings{Fates: want})
	}
}

func TestInterruptedMQTTRunRemovesItsSessions(t *testing.T) {
	t.Parallel()
	m := smallRun(true)
	m.Workload.OverMQTT(1)
	m.Address = startMQTT(t)
	interruptSoon(t, m)
	wantNoSession(t, m, m.Address)
}

func TestMQTTReusesPacketIdentifiers(t *testing.T) {
	t.Parallel()
	m := Measurement{Workload: Base(), Address: startMQTT(t)}
	m.Workload.OverMQTT(1)
	m.Workload.Messages, m.Workload.Size = packetIDs+2000, Bytes(stampSize)
	if results, err := m.Run(t.Context()); err != nil || results[0].Failed() || results[0].Delivered != packetIDs+2000 {
		t.Errorf("%v: %+v", err, results)
	}
}
