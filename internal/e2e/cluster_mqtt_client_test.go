package e2e_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// mqttLink is an MQTT 5.0 connection to a cluster. Its methods return errors, because an election may close it at any time.
type mqttLink struct {
	net.Conn
	input   []byte
	present bool // CONNACK reported a session
}

// errMQTTRefused is an answer after which a client would give up, or lose a message.
var errMQTTRefused = errors.New("refused")

// storedSession returns a CONNECT that resumes or begins a stored session.
func storedSession(id string) *mqtt.Connect {
	return &mqtt.Connect{Version: mqtt.V5, ClientID: []byte(id), Properties: mqtt.Properties(nil).AppendNumber(mqtt.SessionExpiry, 3600)}
}

func tryMQTTLink(address string, connect *mqtt.Connect) (*mqttLink, error) {
	conn, err := net.DialTimeout("tcp", address, brokertest.Timeout)
	if err != nil {
		return nil, err
	}
	l := &mqttLink{Conn: conn}
	_ = l.SetDeadline(time.Now().Add(brokertest.Timeout))
	l.send(mqtt.AppendConnect(nil, connect))
	var ack mqtt.Connack
	packet, err := l.next()
	if err == nil {
		ack, err = mqtt.ParseConnack(packet, mqtt.V5)
	}
	switch {
	case err != nil:
	case packet.Type != mqtt.CONNACK:
		err = fmt.Errorf("%w: %v before CONNACK", errMQTTRefused, packet.Type)
	case ack.Code == mqtt.ServerUnavailable:
		err = errors.New(ack.Code.String())
	case ack.Code.Failed():
		err = fmt.Errorf("%w: CONNACK says %v", errMQTTRefused, ack.Code)
	default:
		l.present = ack.SessionPresent
		return l, l.SetDeadline(time.Time{})
	}
	_ = l.Close()
	return nil, err
}

// dialMQTTLink connects to a node, and repeats that while the cluster has no leader.
func dialMQTTLink(t *testing.T, n *brokertest.Node, connect *mqtt.Connect) (l *mqttLink) {
	t.Helper()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "CONNACK", func() bool {
		var err error
		if l, err = tryMQTTLink(n.MQTT, connect); errors.Is(err, errMQTTRefused) {
			t.Fatal(err)
		}
		return err == nil
	})
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// send writes a packet. The next read reports a failure.
func (l *mqttLink) send(packet []byte) { _, _ = l.Write(packet) }

func (l *mqttLink) next() (mqtt.Packet, error) {
	for {
		packet, n, err := mqtt.ParsePacket(l.input, mqtt.V5, mqtt.MaxPacket)
		if n > 0 || err != nil {
			l.input = l.input[n:]
			return packet, err
		}
		var buf [4096]byte
		if n, err = l.Read(buf[:]); err != nil {
			return packet, err
		}
		l.input = append(l.input, buf[:n]...)
	}
}

// awaitClose returns the code of the broker's DISCONNECT, or Success if the connection ends without one.
func (l *mqttLink) awaitClose() mqtt.ReasonCode {
	defer l.Close()
	_ = l.SetDeadline(time.Now().Add(brokertest.Timeout))
	for packet, err := l.next(); err == nil; packet, err = l.next() {
		if packet.Type == mqtt.DISCONNECT {
			d, _ := mqtt.ParseDisconnect(packet, mqtt.V5)
			return d.Code
		}
	}
	return mqtt.Success
}

// mqttDevice is a client with a stored session. It publishes and subscribes with QoS 2, goes to the next node whenever its connection
// ends, and then resumes its exchanges as the standard says.
type mqttDevice struct {
	t    *testing.T
	stop func() // closes the connection for good

	mu         sync.Mutex
	link       *mqttLink // nil between connections
	stopped    bool
	hasSession bool
	resumed    bool            // the first connection found a session
	filter     string          // to subscribe to; empty after SUBACK
	outgoing   []mqttExchange  // in the order of their publishes
	incoming   map[uint16]bool // identifiers that wait for PUBREL
	completed  int
	onComplete func() // called with mu held after each PUBCOMP
	received   []mqttMessage
	fault      error
}

// mqttExchange is a publish that waits for PUBCOMP.
type mqttExchange struct {
	mqtt.Publish
	released bool
}

// startMQTTDevice returns once the device is connected and has subscribed to the filter, which may be empty.
func startMQTTDevice(t *testing.T, c *brokertest.Cluster, id, filter string) *mqttDevice {
	t.Helper()
	d := &mqttDevice{t: t, filter: filter, incoming: make(map[uint16]bool)}
	var running sync.WaitGroup
	running.Go(func() {
		for attempt := 0; d.serve(c.Nodes[attempt%len(c.Nodes)].MQTT, id); attempt++ {
			time.Sleep(20 * time.Millisecond) // pause: a client backs off between attempts
		}
	})
	d.stop = func() {
		d.mu.Lock()
		if d.stopped = true; d.link != nil {
			_ = d.link.Close()
		}
		d.mu.Unlock()
		running.Wait()
	}
	t.Cleanup(d.stop)
	d.await("the session of "+id, func() bool { return d.hasSession && d.filter == "" })
	return d
}

// await polls a condition with the device's lock held. It fails the test if the device has seen a fault.
func (d *mqttDevice) await(what string, done func() bool) {
	d.t.Helper()
	brokertest.EventuallyWithin(d.t, brokertest.ClusterTimeout, what, func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.fault != nil {
			d.t.Fatalf("waiting for %s: %v", what, d.fault)
		}
		return done()
	})
}

// serve uses one connection until it ends, and reports whether the device should connect again.
func (d *mqttDevice) serve(address, id string) bool {
	l, err := tryMQTTLink(address, storedSession(id))
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		defer l.Close()
		err = d.resumeLocked(l)
	}
	for err == nil && !d.stopped {
		var packet mqtt.Packet
		d.mu.Unlock()
		packet, err = l.next()
		d.mu.Lock()
		if err == nil {
			err = d.handleLocked(packet)
		}
	}
	if d.link = nil; errors.Is(err, errMQTTRefused) {
		d.fault = err
	}
	return !d.stopped && d.fault == nil
}

func (d *mqttDevice) resumeLocked(l *mqttLink) error {
	if !d.hasSession {
		d.hasSession, d.resumed = true, l.present
	} else if !l.present {
		return fmt.Errorf("%w: the session is lost", errMQTTRefused)
	}
	if d.link = l; d.filter != "" {
		filter := mqtt.Filter{Name: []byte(d.filter), Options: mqtt.Options{QoS: 2}}
		l.send(mqtt.AppendSubscribe(nil, mqtt.V5, mqtt.SUBSCRIBE, &mqtt.Subscribe{ID: 1<<16 - 1, Filters: []mqtt.Filter{filter}}))
	}
	for _, e := range d.outgoing {
		if e.Dup = true; e.released {
			d.ackLocked(mqtt.PUBREL, e.ID)
		} else {
			l.send(mqtt.AppendPublish(nil, mqtt.V5, &e.Publish))
		}
	}
	return nil
}

func (d *mqttDevice) ackLocked(kind mqtt.Type, id uint16) {
	d.link.send(mqtt.AppendAck(nil, mqtt.V5, mqtt.Ack{Type: kind, ID: id}))
}

func (d *mqttDevice) handleLocked(packet mqtt.Packet) error {
	switch packet.Type {
	case mqtt.PUBLISH:
		m, err := mqtt.ParsePublish(packet, mqtt.V5)
		if err != nil || m.QoS != 2 {
			return fmt.Errorf("%w: PUBLISH with QoS %d: %v", errMQTTRefused, m.QoS, err)
		}
		if !d.incoming[m.ID] {
			d.incoming[m.ID], d.received = true, append(d.received, mqttMessage{string(m.Topic), string(m.Payload)})
		}
		d.ackLocked(mqtt.PUBREC, m.ID)
		return nil
	case mqtt.SUBACK:
		if ack, err := mqtt.ParseSuback(packet, mqtt.V5); err != nil || ack.Codes[0].Failed() {
			return fmt.Errorf("%w: SUBACK says %v: %v", errMQTTRefused, ack.Codes, err)
		}
		d.filter = ""
		return nil
	case mqtt.DISCONNECT:
		why, err := mqtt.ParseDisconnect(packet, mqtt.V5)
		// The CONNECT of an attempt that the device has given up may arrive late, and take the session over.
		if err != nil || why.Code != mqtt.ServerShuttingDown && why.Code != mqtt.SessionTakenOver {
			return fmt.Errorf("%w: DISCONNECT says %v: %v", errMQTTRefused, why.Code, err)
		}
		return net.ErrClosed
	}
	ack, err := mqtt.ParseAck(packet, mqtt.V5)
	if err != nil {
		return fmt.Errorf("%w: %v: %w", errMQTTRefused, packet.Type, err)
	}
	return d.handleAckLocked(ack)
}

func (d *mqttDevice) handleAckLocked(ack mqtt.Ack) error {
	at := slices.IndexFunc(d.outgoing, func(e mqttExchange) bool { return e.ID == ack.ID })
	switch {
	case ack.Type == mqtt.PUBREL:
		delete(d.incoming, ack.ID)
		d.ackLocked(mqtt.PUBCOMP, ack.ID)
	case ack.Type == mqtt.PUBREC && at >= 0 && !ack.Code.Failed():
		d.outgoing[at].released = true
		d.ackLocked(mqtt.PUBREL, ack.ID)
	case ack.Type == mqtt.PUBCOMP && at >= 0: // its code is "not found" if the PUBREL was repeated
		d.outgoing = slices.Delete(d.outgoing, at, at+1)
		if d.completed++; d.onComplete != nil {
			d.onComplete()
		}
	default:
		return fmt.Errorf("%w: %v of %d says %v", errMQTTRefused, ack.Type, ack.ID, ack.Code)
	}
	return nil
}

// publishLocked begins an exchange. It takes the lowest free identifier, so that the broker sees each one again and again.
func (d *mqttDevice) publishLocked(topic, payload string, retain bool) {
	m := mqtt.Publish{QoS: 2, ID: 1, Retain: retain, Topic: []byte(topic), Payload: []byte(payload)}
	for slices.ContainsFunc(d.outgoing, func(e mqttExchange) bool { return e.ID == m.ID }) {
		m.ID++
	}
	if d.outgoing = append(d.outgoing, mqttExchange{Publish: m}); d.link != nil {
		d.link.send(mqtt.AppendPublish(nil, mqtt.V5, &m))
	}
}

// publish returns when the exchange is complete.
func (d *mqttDevice) publish(topic, payload string, retain bool) {
	d.t.Helper()
	d.mu.Lock()
	d.publishLocked(topic, payload, retain)
	d.mu.Unlock()
	d.await("PUBCOMP", func() bool { return len(d.outgoing) == 0 })
}

// take waits for at least n messages, and returns all that have come since the last call.
func (d *mqttDevice) take(n int) (taken []mqttMessage) {
	d.t.Helper()
	d.await(fmt.Sprint(n, " messages"), func() bool {
		if len(d.received) < n {
			return false
		}
		taken, d.received = d.received, nil
		return true
	})
	return taken
}
