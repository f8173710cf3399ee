package mqtt

import (
	"bytes"
	"fmt"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Rewind changes the stored sessions of a broker that has lost its newest records, while their clients have gone on. The broker must have
// no [Server].
//
// The identifiers that a client had not released are forgotten: it has probably released them since, and uses them for new messages.
// The client in turn may wait for the PUBREL of any of our identifiers, so the session is marked: see [staleIDs]. And it may have
// been connected until the end, so it counts as that.
func Rewind(b *broker.Broker) error {
	for _, host := range b.Hosts() {
		if err := rewindHost(host.Leader().(*broker.VHost), b.Now()); err != nil {
			return fmt.Errorf("MQTT sessions of virtual host %q: %w", host.Name, err)
		}
	}
	return nil
}

func rewindHost(vh *broker.VHost, now int64) error {
	const changesAtOnce = 256
	var changes []broker.StateChange
	for _, k := range vh.ClientKeys.Stored(func(p schema.KeyPrefix) bool { return p == schema.MQTTSession || p == schema.MQTTReceived }) {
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
			one.staleIDs, one.leftAt = (*staleIDs)(bytes.Repeat([]byte{0xFF}, len(staleIDs{}))), 0
			if state := one.sensor.Load(); state != nil {
				state.Heard(now)
			}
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

// staleIDs has a bit for each block of our packet identifiers that the client may still hold for messages of the lost time. The client would
// acknowledge a new QoS 2 message with such an identifier as a duplicate, and drop it.
//
// So a block is released before its first use, and the message waits until the log has that. After a crash, a block that is still stale
// has therefore carried no new message, and can be released again without doubling one. Releasing all 65,535 identifiers at once would
// flood small devices, and many return together after a restore.
type staleIDs [1 << 16 / staleBlock / 8]byte

const staleBlock = 64

func (s *staleIDs) has(id uint16) bool {
	return s != nil && s[id/staleBlock/8]&(1<<(id/staleBlock%8)) != 0
}
func (s *staleIDs) remove(id uint16) { s[id/staleBlock/8] &^= 1 << (id / staleBlock % 8) }

// releaseStaleLocked sends the PUBRELs that must precede a QoS 2 message, and reports whether the message must wait. Its own identifier comes
// last, so that one PUBCOMP answers for all.
func (w *writer) releaseStaleLocked(own uint16) bool {
	c, o := w.conn, &w.conn.out
	if c.session.staleIDs == nil {
		return false
	}
	for i := range uint16(staleBlock) {
		if o.mu.sent[own^i].stale { // the release is under way
			return true
		}
	}
	if !c.session.staleIDs.has(own) {
		return false
	}
	for i := staleBlock - 1; i >= 0; i-- {
		if id := own ^ uint16(i); id != 0 && o.mu.sent[id].qos != 2 {
			o.noteAckLocked(c, mqtt.Ack{Type: mqtt.PUBREL, ID: id})
		}
	}
	o.beginLocked(own, sent{qos: 2, released: true, stale: true})
	return true
}

// forgetStale logs that the client has released the block of an identifier. The identifier is free after the sync of that record.
func (c *conn) forgetStale(id uint16) {
	s, o := c.session, &c.out
	o.mu.Lock()
	s.staleIDs.remove(id)
	if *s.staleIDs == (staleIDs{}) {
		s.staleIDs = nil
	}
	o.mu.Unlock()
	s.dirty = true
	err := s.store()
	if err == nil {
		err = c.server.broker.AwaitAllSafe()
	}
	if err != nil {
		c.Interrupt(&ending{code: mqtt.ImplementationError, text: "the session cannot be stored", cause: err})
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.finishLocked(c, id)
}

// assumeReleased is called for each PINGREQ, and lets the second one stand in for a PUBCOMP. A client that ignores the PUBREL of an unknown
// identifier would otherwise get no more messages. It has read the first PINGRESP by then, and so the PUBRELs before it.
func (c *conn) assumeReleased() {
	if c.session.staleIDs == nil {
		return
	}
	var released []uint16
	c.out.mu.Lock()
	for id, one := range c.out.mu.sent {
		if one.pinged {
			released = append(released, id)
		} else if one.stale {
			one.pinged = true
			c.out.mu.sent[id] = one
		}
	}
	c.out.mu.Unlock()
	for _, id := range released {
		c.forgetStale(id)
	}
}
