package mqttlink

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// maxHeld limits the bytes of the QoS 0 messages that wait behind a probe. No ack slows their source down.
const maxHeld = 4 << 20

// keepSending sends the pings, and the messages that have had to wait. The destination's reader must not: that broker may read
// nothing until it can write.
func (n *lane) keepSending(ctx context.Context) (err error) {
	for pings := time.Tick(n.to.keepAlive * 3 / 4); err == nil; {
		select {
		case <-ctx.Done():
			return nil
		case <-pings:
			n.sending.Lock()
			err = n.ping()
			n.sending.Unlock()
		case <-n.wake:
			err = n.flush()
		}
	}
	return err
}

// flush sends or sets aside the messages whose turn has come.
func (n *lane) flush() (err error) {
	n.sending.Lock()
	defer n.sending.Unlock()
	for err == nil {
		n.link.mu.Lock()
		m, needsPing := n.nextLocked()
		unacceptable := m != nil && m.cause != nil
		if m != nil && !unacceptable {
			n.beginLocked(m)
		}
		n.link.mu.Unlock()
		switch {
		case needsPing:
			err = n.ping()
		case m == nil:
			return nil
		case unacceptable:
			err = n.setAside(m)
		default:
			err = n.send(m)
		}
	}
	return err
}

// nextLocked returns the first message that need not wait. A refused message holds up those of its topic, which keeps their order.
func (n *lane) nextLocked() (next *message, needsPing bool) {
	blocked := map[string]bool{}
	for _, m := range n.open {
		switch {
		case m.stage != waiting, m.QoS > 0 && blocked[m.mapped], !m.retryAt.IsZero() && time.Now().Before(m.retryAt):
			if m.refusal != nil {
				blocked[m.mapped] = true
			}
		case m.cause != nil:
			return m, false
		case n.heldBytes > maxHeld:
			if m.QoS == 0 {
				return m, false
			}
		case n.probe.message != nil, n.announcing && m.ID == announcementID:
			return nil, false
		case n.suspectedLocked(m):
			return n.startProbeLocked(m)
		case m.QoS == 0, n.unacked < int(n.to.Window): // MQTT-3.3.4-7
			return m, false
		case n.heldBytes == 0:
			return nil, false
		}
	}
	return nil, false
}

// beginLocked notes that a message is about to be written.
func (n *lane) beginLocked(m *message) {
	if min(m.QoS, n.to.maxQoS) > 0 {
		m.stage = sent
		n.unacked++
		return
	}
	n.removeLocked(m)
	if n.probe.watchesQoS0 {
		remember(&n.probe.topics, m.topicHash(), true)
	}
}

func (n *lane) send(m *message) error {
	p := m.to(n.to)
	if err := n.to.request(mqtt.AppendPublish(n.releaseStale(p), n.to.version, p)); err != nil || p.QoS > 0 {
		return err
	}
	n.link.meter.Count(1, 0)
	n.link.mu.Lock()
	probes := n.probe.message == m
	n.link.mu.Unlock()
	if err := n.ackSource(m); err != nil || !probes {
		return err
	}
	return n.ping() // its answer stands in for an ack
}

// releaseStale returns the PUBREL, if any, that frees the identifier of a new QoS 2 message. A source that has lost its session in the
// middle of a handshake uses the identifier again, and the destination would take the message for a duplicate.
func (n *lane) releaseStale(p *mqtt.Publish) []byte {
	if p.QoS != 2 || n.used[p.ID] {
		return nil
	}
	n.used[p.ID] = true
	if p.Dup {
		return nil
	}
	n.link.mu.Lock()
	defer n.link.mu.Unlock()
	n.freeing[p.ID] = true
	return mqtt.AppendAck(nil, n.to.version, mqtt.Ack{Type: mqtt.PUBREL, ID: p.ID})
}

func (n *lane) setAside(m *message) error {
	if err := n.SetAside(m.Publish, m.mapped, m.cause); err != nil {
		err = fmt.Errorf("%w; the message cannot be set aside: %w", m.cause, err)
		if m.QoS == 0 { // its source would send more without limit
			return err
		}
		n.link.mu.Lock()
		defer n.link.mu.Unlock()
		if m.mapped != "" && !m.partial { // the destination may take it by then
			m.cause = n.to.check(m.to(n.to))
		}
		n.postponeLocked(m, err)
		return nil
	}
	n.link.meter.Count(0, 1)
	n.link.mu.Lock()
	n.Suspects.noteSetAside(m)
	n.removeLocked(m)
	n.link.mu.Unlock()
	return n.ackSource(m) // SetAside has waited for the sync of the copy
}
