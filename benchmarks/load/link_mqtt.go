package load

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/buffered"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// linkMQTT speaks MQTT for a link, which has one end.
type linkMQTT struct {
	*link
	conn    *buffered.Conn
	run     *sessions
	session *session
	qos     uint8

	// The answer to a ping shows that the broker has read everything before it.
	pings   atomic.Uint64
	awaited atomic.Uint64 // the number of the ping that ends the producer or the connection

	// Guarded by the link's mu.
	pongs   uint64
	closing bool
	ack     mqtt.Ack // for the last delivery; its ID is 0 at QoS 0
}

const (
	mqttVersion = mqtt.V311
	// endMark is the payload of a message that follows all confirmed ones. A topic keeps its order, so a message that has not
	// arrived before the mark is gone.
	endMark = "millrace bench: end of the run"
)

// dial connects and logs in. When the context ends, so does the connection.
func (s *sessions) dial(ctx context.Context, a client.Address, own *session, readSize int) (*linkMQTT, error) {
	socket, err := dialSocket(ctx, a)
	if err != nil {
		return nil, err
	}
	conn := buffered.New(socket, readSize, client.CallTimeout)
	l := &linkMQTT{link: &link{conn: conn, lossy: s.w.lossy()}, conn: conn, run: s, session: own, qos: s.w.qos}
	l.protocol = l
	hello := mqtt.Connect{Version: mqttVersion, Clean: !own.persistent, ClientID: []byte(own.id)}
	if a.User != "" {
		hello.HasUser, hello.User = true, []byte(a.User)
		hello.HasPassword, hello.Password = true, []byte(a.Password)
	}
	if err = conn.Write(mqtt.AppendConnect(nil, &hello)); err == nil {
		err = l.awaitWelcome()
	}
	if err != nil {
		conn.HangUp()
		return nil, fmt.Errorf("connect to %s: %w", a.Host, err)
	}
	return l, nil
}

// awaitWelcome reads the CONNACK. The deliveries of a resumed session may follow it, and stay in the buffer.
func (l *linkMQTT) awaitWelcome() error {
	var p mqtt.Packet
	for size := 0; size == 0; l.conn.Discard(size) {
		err := l.conn.FillSoon()
		if err == nil {
			p, size, err = mqtt.ParsePacket(l.conn.Unread(), mqttVersion, mqtt.MaxPacket)
		}
		if err != nil {
			return err
		}
	}
	if p.Type != mqtt.CONNACK {
		return fmt.Errorf("the broker sent %v instead of %v", p.Type, mqtt.CONNACK)
	}
	welcome, err := mqtt.ParseConnack(p, mqttVersion)
	switch {
	case err != nil:
		return err
	case welcome.Code == mqtt.ServerUnavailable:
		return fmt.Errorf("the broker refused: %v", welcome.Code)
	case welcome.Code != mqtt.Success:
		return permanent{fmt.Errorf("the broker refused: %v", welcome.Code)}
	case !welcome.SessionPresent:
		l.session.subscribed = false
		clear(l.session.unreleased)
	}
	return nil
}

func (l *linkMQTT) openConsumer(c *consumer, _ *Workload) error {
	if !l.session.subscribed {
		filter := mqtt.Filter{Name: l.run.topic(c.number), Options: mqtt.Options{QoS: l.qos}}
		l.out = mqtt.AppendSubscribe(l.out, mqttVersion, mqtt.SUBSCRIBE, &mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{filter}})
	}
	return nil
}

func (l *linkMQTT) subscribe() error { return l.send() }

func (l *linkMQTT) subscribed() (err error) {
	for err == nil && l.consuming > 0 && !l.session.subscribed {
		if err = l.conn.FillSoon(); err == nil {
			_, err = l.answer()
		}
	}
	return err
}

func (l *linkMQTT) openProducer(p *producer, w *Workload, routes []route) error {
	p.magazine = newMagazine(w, routes, p.first, func(dst []byte, r route, body []byte) ([]byte, slot) {
		dst = mqtt.AppendPublishHead(dst, mqttVersion, &mqtt.Publish{QoS: l.qos, Topic: l.run.topic(r.queues[0])}, len(body))
		return append(dst, body...), slot{body: len(dst)}
	})
	if l.qos == 0 {
		return nil
	}
	var id uint16
	p.magazine.frame = func(buf []byte, slots []slot) []byte {
		for i := range slots {
			id = id%packetIDs + 1
			binary.BigEndian.PutUint16(buf[slots[i].body-2:], id) // the identifier precedes the payload
		}
		return buf[slots[0].start:slots[len(slots)-1].end]
	}
	return nil
}

func (l *linkMQTT) frames() (done bool, err error) {
	c, _ := l.ends[0].(*consumer)
	p, _ := l.ends[0].(*producer)
	for !done {
		if p != nil {
			err = l.confirmInOrder(p)
		}
		if err != nil {
			return false, err
		}
		packet, size, err := mqtt.ParsePacket(l.conn.Unread(), mqttVersion, mqtt.MaxPacket)
		if size == 0 || err != nil {
			return false, err
		}
		l.conn.Discard(size)
		switch {
		case packet.Type == mqtt.PINGRESP:
			done = l.pong(p)
		case p != nil:
			err = l.confirm(p, packet)
		case packet.Type == mqtt.PUBLISH:
			err = l.deliver(c, packet)
			done = l.closing && l.session.drained
		default:
			err = l.control(packet)
		}
		if err != nil {
			return false, permanent{err}
		}
	}
	l.out = mqtt.AppendDisconnect(l.out, mqttVersion, &mqtt.Disconnect{})
	return true, nil
}

// pong takes the answer to a ping, and reports whether the connection may close. p is nil on a consumer's link.
func (l *linkMQTT) pong(p *producer) (done bool) {
	l.pongs++
	if awaited := l.awaited.Load(); awaited == 0 || l.pongs < awaited {
		return false
	}
	if p != nil && !p.ended.Swap(true) {
		close(p.moved)
	}
	return l.closing
}

// confirmInOrder takes the confirms of the next publishes in one step. It is the fast path of confirm.
func (l *linkMQTT) confirmInOrder(p *producer) error {
	const size = 4 // the type, the remaining length 2, and the identifier
	head := uint32(mqtt.PUBACK)<<28 | 2<<16
	if l.qos == 2 {
		head = uint32(mqtt.PUBCOMP)<<28 | 2<<16
	}
	floor := p.confirms.Floor()
	last := floor
	for in := l.conn.Unread(); len(in) >= size && binary.BigEndian.Uint32(in) == head|uint32(last%packetIDs+1); in = in[size:] {
		last++
	}
	if last == floor {
		return nil
	}
	l.conn.Discard(size * int(last-floor))
	return p.settle(last, true)
}

// confirm takes an answer to a publish. At QoS 2 only PUBCOMP confirms it, since a broker may hold a message until its PUBREL.
func (l *linkMQTT) confirm(p *producer, packet mqtt.Packet) error {
	a, err := mqtt.ParseAck(packet, mqttVersion)
	switch {
	case err != nil:
		return err
	case l.qos == 2 && a.Type == mqtt.PUBREC:
		l.out = mqtt.AppendAck(l.out, mqttVersion, mqtt.Ack{Type: mqtt.PUBREL, ID: a.ID})
		return nil
	case a.Type != mqtt.PUBACK && a.Type != mqtt.PUBCOMP:
		return fmt.Errorf("unexpected %v", a.Type)
	}
	floor := p.confirms.Floor()
	ahead := (uint64(a.ID) - 1 + packetIDs - floor%packetIDs) % packetIDs
	return p.settle(floor+1+ahead, false)
}

func (l *linkMQTT) deliver(c *consumer, packet mqtt.Packet) error {
	m, err := mqtt.ParsePublish(packet, mqttVersion)
	if err != nil {
		return err
	}
	l.ack.Type, l.ack.ID = mqtt.PUBACK, m.ID
	resent := false
	if m.QoS == 2 {
		l.ack.Type = mqtt.PUBREC
		if l.session.persistent {
			resent = m.Dup && l.session.unreleased[m.ID]
			l.session.unreleased[m.ID] = true
		}
	}
	switch {
	case string(m.Payload) == endMark:
		l.session.drained = true
		l.acknowledge(c)
	case resent: // a client hides this from its application
		l.acknowledge(c)
	default:
		c.head, c.redelivered = m.Payload, m.Dup && m.QoS == 1 // at QoS 2, no flag excuses a repeat
		c.message()
	}
	return nil
}

// control takes a consumer's packets other than deliveries.
func (l *linkMQTT) control(packet mqtt.Packet) error {
	switch packet.Type {
	case mqtt.SUBACK:
		granted, err := mqtt.ParseSuback(packet, mqttVersion)
		if err == nil && (len(granted.Codes) != 1 || granted.Codes[0] != mqtt.ReasonCode(l.qos)) {
			err = fmt.Errorf("the subscription with QoS %d was answered with %v", l.qos, granted.Codes)
		}
		l.session.subscribed = err == nil
		return err
	case mqtt.PUBREL:
		a, err := mqtt.ParseAck(packet, mqttVersion)
		delete(l.session.unreleased, a.ID)
		l.out = mqtt.AppendAck(l.out, mqttVersion, mqtt.Ack{Type: mqtt.PUBCOMP, ID: a.ID})
		return err
	case mqtt.PUBREC: // of the end mark
		a, err := mqtt.ParseAck(packet, mqttVersion)
		l.out = mqtt.AppendAck(l.out, mqttVersion, mqtt.Ack{Type: mqtt.PUBREL, ID: a.ID})
		return err
	case mqtt.PUBACK, mqtt.PUBCOMP: // likewise
		return nil
	}
	return fmt.Errorf("unexpected %v", packet.Type)
}

// acknowledge covers one delivery, which is why AckEvery is 1.
func (l *linkMQTT) acknowledge(*consumer) {
	if l.ack.ID != 0 {
		l.out = mqtt.AppendAck(l.out, mqttVersion, l.ack)
	}
}

func (l *linkMQTT) sendEndMark(c *consumer, id uint16) error {
	return l.conn.Write(mqtt.AppendPublish(nil, mqttVersion, &mqtt.Publish{QoS: l.qos, ID: id, Topic: l.run.topic(c.number), Payload: []byte(endMark)}))
}

func (l *linkMQTT) ping() error {
	l.pings.Add(1)
	return l.conn.Write(mqtt.AppendPing(nil, mqtt.PINGREQ))
}

func (l *linkMQTT) conclude(*producer) error {
	l.awaited.Store(l.pings.Load() + 1)
	return l.ping()
}

// wind looks for missing messages in a clean session now, because that session ends with its connection.
func (l *linkMQTT) wind() error {
	l.conn.SetTimeout(client.CallTimeout)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closing = true
	if c, ok := l.ends[0].(*consumer); ok && !l.lossy && !l.session.persistent && !l.session.drained && !chans.Closed(c.progress.all.done) {
		return l.sendEndMark(c, 1)
	}
	return l.conclude(nil)
}

// leave closes a connection that has no reader.
func (l *linkMQTT) leave() {
	l.conn.SetTimeout(leaveTime)
	_ = l.conn.Write(mqtt.AppendDisconnect(nil, mqttVersion, &mqtt.Disconnect{})) // closing the socket has the same effect
	l.conn.HangUp()
}
