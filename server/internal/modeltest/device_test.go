package modeltest

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/internal/modeltest/model"
	"github.com/millrace-mq/millrace/server/mqtt"
)

type deviceName struct{ host, id string }

// device is an MQTT client that reads only while the test waits for a packet.
type device struct {
	run      *run
	socket   net.Conn
	version  mqtt.Version
	lazy     bool
	input    []byte
	inbox    []mqtt.Publish // received and not yet compared
	awaiting int            // PUBRECs whose PUBREL has not come
}

// dialDevice connects a client and reports whether its session was present.
func (r *run) dialDevice(name deviceName, c model.Connection) (present bool) {
	socket, err := net.DialTimeout("tcp", r.entry().mqtt, brokertest.Timeout)
	r.must(err)
	d := &device{run: r, socket: socket, version: mqtt.V311, lazy: c.Lazy}
	r.devices[name] = d
	r.noteSession(name, c)
	p := mqtt.Connect{
		Clean: c.CleanStart, ClientID: []byte(name.id), HasUser: true, User: []byte(name.host + ":" + model.Admin), HasPassword: true, Password: []byte(model.Admin),
	}
	if c.V5 {
		d.version = mqtt.V5
	}
	if c.V5 && c.Stored {
		p.Properties = p.Properties.AppendNumber(mqtt.SessionExpiry, 86_400)
	}
	if c.Will != nil {
		p.Will = &mqtt.Will{QoS: uint8(c.Will.QoS), Retain: c.RetainWill, Topic: []byte(c.Will.Topic), Payload: []byte(c.Will.Body)}
	}
	p.Version = d.version
	d.send(mqtt.AppendConnect(nil, &p))
	answer, err := mqtt.ParseConnack(d.await(mqtt.CONNACK), d.version)
	r.must(err)
	r.expect("CONNACK", answer.Code, mqtt.Success)
	return answer.SessionPresent
}

func (d *device) send(packet []byte) {
	_, err := d.socket.Write(packet)
	d.run.must(err)
}

func (d *device) ack(kind mqtt.Type, id uint16) {
	d.send(mqtt.AppendAck(nil, d.version, mqtt.Ack{Type: kind, ID: id}))
}

func (d *device) read() (mqtt.Packet, error) {
	for {
		p, n, err := mqtt.ParsePacket(d.input, d.version, mqtt.MaxPacket)
		if d.input = d.input[n:]; n > 0 || err != nil {
			return p, err
		}
		d.input = slices.Grow(d.input, 4096)
		_ = d.socket.SetReadDeadline(time.Now().Add(brokertest.Timeout))
		if n, err = d.socket.Read(d.input[len(d.input):cap(d.input)]); err != nil {
			return p, err
		}
		d.input = d.input[:len(d.input)+n]
	}
}

// await returns the next packet of a type, and handles the deliveries that come before it.
func (d *device) await(kind mqtt.Type) mqtt.Packet {
	for {
		p, err := d.read()
		switch {
		case err != nil:
			d.run.failf("waiting for %v: %v", kind, err)
		case p.Type == kind:
			return p
		case p.Type == mqtt.PUBLISH:
			d.receive(p)
		case p.Type == mqtt.PUBREL: // also of an earlier connection
			d.awaiting = max(0, d.awaiting-1)
			d.ack(mqtt.PUBCOMP, d.parseAck(p).ID)
		default:
			d.run.failf("waiting for %v: the broker has sent %v %q", kind, p.Type, p.Body)
		}
	}
}

func (d *device) parseAck(p mqtt.Packet) mqtt.Ack {
	a, err := mqtt.ParseAck(p, d.version)
	d.run.must(err)
	return a
}

func (d *device) receive(p mqtt.Packet) {
	m, err := mqtt.ParsePublish(p, d.version)
	d.run.must(err)
	d.inbox = append(d.inbox, m)
	if !m.Retain && (!d.lazy || m.QoS == 0) {
		d.run.ledger.Consume(label(string(m.Payload)))
	}
	switch {
	case d.lazy && !m.Retain:
	case m.QoS == 1:
		d.ack(mqtt.PUBACK, m.ID)
	case m.QoS == 2:
		d.awaiting++
		d.ack(mqtt.PUBREC, m.ID)
	}
}

// roundTrip returns when the broker has handled all earlier packets. Unlike a ping, UNSUBSCRIBE waits until publishes are in the log.
func (d *device) roundTrip() { d.unsubscribe("nothing") }

func (d *device) unsubscribe(filter string) {
	d.send(mqtt.AppendSubscribe(nil, d.version, mqtt.UNSUBSCRIBE, &mqtt.Subscribe{ID: controlID, Filters: []mqtt.Filter{{Name: []byte(filter)}}}))
	d.await(mqtt.UNSUBACK)
}

// awaitEnd waits until the broker closes the connection.
func (d *device) awaitEnd() {
	defer d.socket.Close()
	for {
		if _, err := d.read(); errors.Is(err, os.ErrDeadlineExceeded) {
			d.run.failf("the broker has not closed an MQTT connection")
		} else if err != nil {
			return
		}
	}
}

// closeWithBroker closes the socket as soon as the broker has closed its side, so that a clean stop need not wait. It may run in any goroutine.
func (d *device) closeWithBroker() {
	_ = d.socket.SetReadDeadline(time.Time{})
	_, _ = io.Copy(io.Discard, d.socket)
	_ = d.socket.Close()
}
