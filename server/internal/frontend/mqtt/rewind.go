package mqtt

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// Rewind changes the stored sessions of a broker that has lost its newest records, while their clients have gone on. The broker must have
// no [Server].
//
// The identifiers that a client had not released are forgotten: it has probably released them since, and uses them for new messages.
// The client in turn may wait for the PUBREL of any of our identifiers, so the session is marked: see [writer.releaseFirst]. And it may have
// been connected until the end, so it counts as that.
func Rewind(b *broker.Broker) error {
	for _, host := range b.Hosts() {
		if err := rewindHost(host.Leader().(*broker.VHost)); err != nil {
			return fmt.Errorf("MQTT sessions of virtual host %q: %w", host.Name, err)
		}
	}
	return nil
}

func rewindHost(vh *broker.VHost) error {
	const changesAtOnce = 256
	var changes []broker.StateChange
	for _, k := range vh.StoredKeys(func(p schema.KeyPrefix) bool { return p == schema.MQTTSession || p == schema.MQTTReceived }) {
		change := broker.StateChange{Key: k.Key}
		if kind, id, _ := parseStateKey(k.Key); kind == schema.MQTTSession {
			one := &session{key: sessionKey{vh, id}}
			value, err := vh.LoadState(k.Key)
			if err == nil {
				err = one.read(value)
			}
			if err != nil {
				return fmt.Errorf("session %q: %w", id, err)
			}
			one.unretainReplacedWill() // that depends on the order of the records, which changes now
			one.rewound, one.leftAt = true, 0
			change = one.record()
		}
		if changes = append(changes, change); len(changes) == changesAtOnce {
			if err := vh.StoreState(changes...); err != nil {
				return err
			}
			changes = changes[:0]
		}
	}
	return vh.StoreState(changes...)
}

// releaseFirst sends a PUBREL ahead of a new QoS 2 message. If the client still holds the identifier for a message of the lost time, it would
// otherwise acknowledge the new one as a duplicate and drop it. Its PUBCOMP is ignored, because it comes before the message's PUBREC.
//
// Releasing all 65,535 identifiers once would flood small devices, and many return together after a restore.
func (w *writer) releaseFirst(m *mqtt.Publish) {
	if m.QoS == 2 && !m.Dup {
		w.Buf = mqtt.AppendAck(w.Buf, w.conn.version, mqtt.Ack{Type: mqtt.PUBREL, ID: m.ID})
		w.conn.server.sent.packets.Add(1)
	}
}
