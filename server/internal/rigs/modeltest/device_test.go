package modeltest

import (
	"io"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

type deviceName struct{ host, id string }

// device is an MQTT client that reads only while the test waits for a packet.
type device struct {
	*mqtttest.Client
	run      *run
	lazy     bool
	inbox    []mqtt.Publish // received and not yet compared
	awaiting []uint16       // the identifiers of PUBRECs whose PUBREL has not come
}

// newDevice opens a connection that has sent nothing yet.
func (r *run) newDevice(version mqtt.Version, lazy bool) *device {
	d := &device{Client: mqtttest.DialClient(r, r.entry().mqtt, version, brokertest.Timeout), run: r, lazy: lazy}
	d.RequestID, d.OnOther = controlID, d.handleDelivery
	return d
}

// dialDevice connects a client and reports whether its session was present.
func (r *run) dialDevice(name deviceName, c model.Connection) (present bool) {
	version := mqtt.V311
	if c.V5 {
		version = mqtt.V5
	}
	d := r.newDevice(version, c.Lazy)
	r.devices[name] = d
	r.noteSession(name, c)
	return d.Connect(name.id, mqtttest.Login(name.host+":"+model.Admin, model.Admin), func(p *mqtt.Connect) {
		p.Clean = c.CleanStart
		if c.V5 && c.Stored {
			p.Properties = p.Properties.AppendNumber(mqtt.SessionExpiry, 86_400)
		}
		if c.Will != nil {
			p.Will = &mqtt.Will{QoS: uint8(c.Will.QoS), Retain: c.RetainWill, Topic: []byte(c.Will.Topic), Payload: []byte(c.Will.Body)}
		}
	})
}

// handleDelivery handles a PUBLISH or PUBREL, which may arrive at any time. It returns false for other packets.
func (d *device) handleDelivery(p mqtt.Packet) bool {
	switch p.Type {
	case mqtt.PUBLISH:
		d.receive(p)
	case mqtt.PUBREL: // also of an earlier connection, or from before a restore
		release, err := mqtt.ParseAck(p, d.Version)
		d.run.must(err)
		d.awaiting = slices.DeleteFunc(d.awaiting, func(id uint16) bool { return id == release.ID })
		d.Ack(mqtt.PUBCOMP, release.ID)
	default:
		return false
	}
	return true
}

func (d *device) receive(p mqtt.Packet) {
	m, err := mqtt.ParsePublish(p, d.Version)
	d.run.must(err)
	d.inbox = append(d.inbox, m)
	if !m.Retain && (!d.lazy || m.QoS == 0) {
		d.run.ledger.Consume(label(string(m.Payload)))
	}
	switch {
	case d.lazy && !m.Retain:
	case m.QoS == 1:
		d.Ack(mqtt.PUBACK, m.ID)
	case m.QoS == 2:
		d.awaiting = append(d.awaiting, m.ID)
		d.Ack(mqtt.PUBREC, m.ID)
	}
}

// roundTrip returns when the broker has handled all earlier packets. Unlike a ping, UNSUBSCRIBE waits until publishes are in the log.
func (d *device) roundTrip() { d.Unsubscribe("nothing") }

// awaitEnd waits until the broker closes the connection.
func (d *device) awaitEnd() {
	defer d.Close()
	d.ExpectClose()
}

// closeWithBroker closes the socket as soon as the broker has closed its side, so that a clean stop need not wait. It may run in any goroutine.
func (d *device) closeWithBroker() {
	_ = d.Socket.SetReadDeadline(time.Time{})
	_, _ = io.Copy(io.Discard, d.Socket)
	_ = d.Close()
}
