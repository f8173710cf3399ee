package mqttlink

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// lane carries the messages of one direction. The link's lock guards the fields that change, unless noted otherwise.
type lane struct {
	Direction
	link          *link
	from, to      *End
	subscriptions *subscriptions
	wake          chan struct{} // has keepSending look for work

	open       []*message // in the source's order
	unacked    int        // the open messages that the destination has got
	heldBytes  int        // of the open messages with QoS 0
	probe      probe
	announcing bool // the ack for End.Announce is due

	sending sync.Mutex      // keeps the order of writes; it comes before the link's lock
	used    [1 << 16]bool   // the identifiers with which QoS 2 has been sent; guarded by sending
	freeing map[uint16]bool // those for which releaseStale awaits a PUBCOMP
}

func newLane(l *link, from, to *End, d Direction) *lane {
	n := &lane{Direction: d, link: l, from: from, to: to, wake: make(chan struct{}, 1), freeing: map[uint16]bool{}}
	n.subscriptions, n.probe = newSubscriptions(n), d.Suspects.newProbe()
	if n.announcing = to.stateTopic != "" && to.maxQoS > 0; n.announcing {
		n.unacked++
	}
	return n
}

// read handles the packets from the lane's source, which is the destination of back.
func (n *lane) read(back *lane) error {
	for {
		p, err := n.from.read(3 * n.from.keepAlive)
		if err != nil {
			return fmt.Errorf("%s: %w", n.from.uri, err)
		}
		switch p.Type {
		case mqtt.PUBLISH:
			err = n.publish(p)
		case mqtt.SUBACK, mqtt.UNSUBACK:
			err = n.subscriptions.answered(p)
		case mqtt.PUBREL:
			err = n.release(p)
		case mqtt.PUBACK, mqtt.PUBREC, mqtt.PUBCOMP:
			err = back.answered(p)
		case mqtt.PINGRESP:
			back.ponged()
		}
		if err != nil {
			return err
		}
	}
}

var errForeign = errors.New("the bridge does not carry the topic: it was removed from mqtt-topics, or another bridge uses this mqtt-client-id")

func (n *lane) publish(p mqtt.Packet) error {
	m, ids, err := parse(p, n.from.version)
	if err != nil {
		return err
	}
	if m.cause == nil && (!n.route(m) || n.subscriptions.isCopy(m, ids)) {
		n.link.meter.Count(0, 1)
		return n.ackSource(m)
	}
	n.link.mu.Lock()
	n.addLocked(m)
	n.link.mu.Unlock()
	return n.flush()
}

// route maps a message's topic, and checks it against the destination's limits. It returns false for a message that only a joined filter
// has fetched, and for one with QoS 0 and no rule.
func (n *lane) route(m *message) bool {
	for _, r := range n.Rules {
		if topic, matches := r.Map(string(m.Topic)); matches {
			m.mapped = topic
			m.cause = n.to.check(m.to(n.to))
			return true
		}
	}
	m.cause = errForeign
	return m.QoS > 0 && !n.subscriptions.fetches(m.Topic)
}

func (n *lane) addLocked(m *message) {
	if old := n.findLocked(m.ID); old != nil && old.stage == received {
		n.removeLocked(old)
	} else if old != nil { // before MQTT 5.0 a source may repeat a message at any time
		return
	}
	if !n.screenLocked(m) {
		return
	}
	n.open = append(n.open, m)
	if m.QoS == 0 {
		n.heldBytes += m.size()
	}
}

func (n *lane) findLocked(id uint16) *message {
	for _, m := range n.open {
		if m.ID == id && m.QoS > 0 {
			return m
		}
	}
	return nil
}

func (n *lane) removeLocked(m *message) {
	n.open = slices.DeleteFunc(n.open, func(other *message) bool { return other == m })
	if m.QoS == 0 {
		n.heldBytes -= m.size()
	}
	if m.stage != waiting {
		n.unacked--
	}
	if m.refusal != nil {
		n.link.reportLocked()
	}
}

func (n *lane) obstacleLocked() error {
	for _, m := range n.open {
		if m.refusal != nil {
			return m.refusal
		}
	}
	return n.subscriptions.obstacleLocked()
}

// ackSource acks a message whose handshake the destination does not share.
func (n *lane) ackSource(m *message) error {
	switch m.QoS {
	case 0:
		return nil
	case 1:
		return n.from.ack(mqtt.PUBACK, m.ID)
	}
	if !m.partial {
		n.link.mu.Lock()
		remember(&n.Suspects.unsent, m.ID, true)
		n.link.mu.Unlock()
	}
	return n.from.ack(mqtt.PUBREC, m.ID)
}

// release handles the source's PUBREL.
func (n *lane) release(p mqtt.Packet) error {
	a, err := mqtt.ParseAck(p, n.from.version)
	if err != nil {
		return err
	}
	n.link.mu.Lock()
	unsent := n.Suspects.unsent[a.ID]
	n.link.mu.Unlock()
	if unsent || n.to.maxQoS < 2 {
		return n.from.ack(mqtt.PUBCOMP, a.ID)
	}
	return n.to.ack(mqtt.PUBREL, a.ID)
}

// answered handles an ack from the destination.
func (n *lane) answered(p mqtt.Packet) error {
	a, err := mqtt.ParseAck(p, n.to.version)
	if err != nil {
		return err
	}
	n.link.mu.Lock()
	answer := n.settleLocked(a)
	more := len(n.open) > n.unacked || n.announcing
	n.link.mu.Unlock()
	if answer != 0 {
		err = n.from.ack(answer, a.ID) // it promises what the other broker's ack does
	}
	if more {
		chans.Signal(n.wake)
	}
	return err
}

// settleLocked returns the ack that the source gets now, or 0. A refused message gets none yet, so it stays at its source.
func (n *lane) settleLocked(a mqtt.Ack) mqtt.Type {
	m := n.findLocked(a.ID)
	switch {
	case a.Type == mqtt.PUBACK && a.ID == announcementID && n.announcing:
		n.announcing = false
		n.unacked--
		return 0
	case a.Type == mqtt.PUBCOMP && n.freeing[a.ID]:
		delete(n.freeing, a.ID)
		return 0
	case a.Type == mqtt.PUBCOMP:
		if m != nil && m.stage == received {
			n.removeLocked(m)
		}
		return a.Type
	case m == nil || m.stage != sent:
		return 0
	}
	n.clearSuspicionLocked(m)
	if a.Code.Failed() || isPartial(a) {
		n.refusedLocked(m, a)
		return 0
	}
	n.link.meter.Count(1, 0)
	if a.Type == mqtt.PUBREC {
		m.stage = received
	} else {
		n.removeLocked(m)
	}
	return [...]mqtt.Type{1: mqtt.PUBACK, 2: mqtt.PUBREC}[m.QoS]
}

// refusedLocked decides whether a message is sent again or set aside.
func (n *lane) refusedLocked(m *message, a mqtt.Ack) {
	why := fmt.Errorf("%s refuses the topic %.255q: %s", n.to.uri, m.mapped, reason(a.Code, a.Properties))
	m.stage = waiting
	n.unacked--
	if a.Code == mqtt.UnspecifiedError || a.Code == packetIDInUse {
		m.failures++
	}
	switch {
	case !a.Code.Failed():
		m.partial, m.cause = true, fmt.Errorf("a queue at %s is full, and only the other subscribers have got the message", n.to.uri)
	case blamesMessage(a.Code), m.failures >= maxStrikes:
		m.cause = why
	default:
		n.postponeLocked(m, why)
	}
}

func (n *lane) postponeLocked(m *message, why error) {
	m.refusal, m.retryAt = why, time.Now().Add(retryAfter)
	time.AfterFunc(retryAfter, func() { chans.Signal(n.wake) })
	n.link.reportLocked()
}
