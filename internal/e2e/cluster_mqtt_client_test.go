package e2e_test

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// mqttLink is an MQTT 5.0 connection to a cluster. Its methods return errors, because an election may close it at any time.
type mqttLink struct {
	*mqtttest.Conn
	present bool // CONNACK reported a session
}

// errMQTTRefused is an answer after which a client would give up, or lose a message.
var errMQTTRefused = errors.New("refused")

func tryMQTTLink(address, id string, options ...mqtttest.Option) (*mqttLink, error) {
	c, err := mqtttest.Dial(address, mqtt.V5, brokertest.Timeout)
	if err != nil {
		return nil, err
	}
	ack, err := c.Handshake(id, options...)
	switch _, malformed := errors.AsType[*mqtt.Error](err); {
	case malformed:
		err = fmt.Errorf("%w: %w", errMQTTRefused, err)
	case err != nil:
	case ack.Code == mqtt.ServerUnavailable:
		err = errors.New(ack.Code.String())
	case ack.Code.Failed():
		err = fmt.Errorf("%w: CONNACK says %v", errMQTTRefused, ack.Code)
	default:
		return &mqttLink{c, ack.SessionPresent}, nil
	}
	_ = c.Close()
	return nil, err
}

// dialMQTTLink connects to a node, and repeats that while the cluster has no leader.
func dialMQTTLink(t *testing.T, n *brokertest.Node, id string, options ...mqtttest.Option) (l *mqttLink) {
	t.Helper()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "CONNACK", func() bool {
		var err error
		if l, err = tryMQTTLink(n.MQTT, id, options...); errors.Is(err, errMQTTRefused) {
			t.Fatal(err)
		}
		return err == nil
	})
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// send writes a packet. The next read reports a failure.
func (l *mqttLink) send(packet []byte) { _ = l.Write(packet) }

// awaitClose returns the code of the broker's DISCONNECT, or Success if the connection ends without one.
func (l *mqttLink) awaitClose() mqtt.ReasonCode {
	defer l.Close()
	for packet, err := l.Read(); err == nil; packet, err = l.Read() {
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
	resumed    bool   // the first connection found a session
	filter     string // to subscribe to; empty after SUBACK
	session    *mqtttest.Session
	completed  int
	onComplete func() // called with mu held after each PUBCOMP
	received   []mqttMessage
	fault      error
}

// startMQTTDevice returns once the device is connected and has subscribed to the filter, which may be empty.
func startMQTTDevice(t *testing.T, c *brokertest.Cluster, id, filter string) *mqttDevice {
	t.Helper()
	d := &mqttDevice{t: t, filter: filter, session: mqtttest.NewSession(mqtt.V5)}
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
	l, err := tryMQTTLink(address, id, mqtttest.Stored)
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		defer l.Close()
		l.Timeout = 0 // a device may be idle for any time
		_ = l.Socket.SetDeadline(time.Time{})
		err = d.resumeLocked(l)
	}
	for err == nil && !d.stopped {
		var packet mqtt.Packet
		d.mu.Unlock()
		packet, err = l.Read()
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
		l.RequestID = 1<<16 - 1 // publishes use the lowest identifiers
		l.send(l.SubscribePacket(mqtttest.Filter(d.filter, 2)))
	}
	l.send(d.session.Resume())
	return nil
}

func (d *mqttDevice) handleLocked(packet mqtt.Packet) error {
	switch packet.Type {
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
	result, err := d.session.Handle(packet)
	switch m := result.Message; {
	case err != nil:
		return fmt.Errorf("%w: %w", errMQTTRefused, err)
	case m != nil && m.QoS != 2:
		return fmt.Errorf("%w: PUBLISH with QoS %d", errMQTTRefused, m.QoS)
	case m != nil:
		d.received = append(d.received, mqttMessage{string(m.Topic), string(m.Payload)})
	case packet.Type == mqtt.PUBCOMP:
		if d.completed++; d.onComplete != nil {
			d.onComplete()
		}
	}
	d.link.send(result.Reply)
	return nil
}

// publishLocked begins an exchange. It takes the lowest free identifier, so that the broker sees each one again and again.
func (d *mqttDevice) publishLocked(topic, payload string, retain bool) {
	m := mqtt.Publish{QoS: 2, ID: 1, Retain: retain, Topic: []byte(topic), Payload: []byte(payload)}
	for d.session.Uses(m.ID) {
		m.ID++
	}
	if packet := d.session.Publish(m); d.link != nil {
		d.link.send(packet)
	}
}

// publish returns when the exchange is complete.
func (d *mqttDevice) publish(topic, payload string, retain bool) {
	d.t.Helper()
	d.mu.Lock()
	d.publishLocked(topic, payload, retain)
	d.mu.Unlock()
	d.await("PUBCOMP", func() bool { return d.session.InFlight() == 0 })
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
