package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/mqtt"
)

const (
	mqttVersion = mqtt.V311
	mqttTopic   = "chaos/exactly-once"
	// mqttSilence is how long a client waits for any packet before it reconnects. It pings every second.
	mqttSilence = 4 * time.Second
)

// mqttConn is a connection of a client with a stored session.
type mqttConn struct {
	net.Conn
	in, out       []byte
	heard, pinged time.Time
}

// connectMQTT logs in. known says that the client has had a CONNACK before, so its session must be present.
func (l *load) connectMQTT(conn net.Conn, id string, known *bool) (*mqttConn, error) {
	c := &mqttConn{Conn: conn, heard: time.Now().Add(loginTimeout - mqttSilence), pinged: time.Now().Add(loginTimeout)}
	login := user
	if l.vhost != defaultHost {
		login = l.vhost + ":" + user
	}
	c.out = mqtt.AppendConnect(nil, &mqtt.Connect{
		Version: mqttVersion, KeepAlive: 10, ClientID: []byte(id),
		HasUser: true, User: []byte(login), HasPassword: true, Password: []byte(password),
	})
	p, _, err := c.next(time.Now().Add(loginTimeout))
	if err != nil || p.Type != mqtt.CONNACK {
		return nil, errors.Join(errors.New("no CONNACK"), err)
	}
	ack, err := mqtt.ParseConnack(p, mqttVersion)
	if err != nil || ack.Code.Failed() {
		return nil, errors.Join(fmt.Errorf("CONNACK: %v", ack.Code), err)
	}
	if *known && !ack.SessionPresent {
		l.reportGone("the MQTT session of " + id)
	}
	*known, c.pinged = true, time.Now()
	return c, nil
}

// next returns the next packet, or false if there is none by the deadline. It sends c.out before it waits.
func (c *mqttConn) next(deadline time.Time) (p mqtt.Packet, ok bool, err error) {
	for {
		p, n, err := mqtt.ParsePacket(c.in, mqttVersion, mqtt.MaxPacket)
		if err != nil || n > 0 {
			c.in = c.in[n:]
			return p, err == nil, err
		}
		if time.Since(c.pinged) > time.Second {
			c.out, c.pinged = mqtt.AppendPing(c.out, mqtt.PINGREQ), time.Now()
		}
		if len(c.out) > 0 {
			_ = c.SetWriteDeadline(time.Now().Add(mqttSilence)) // Write reports a closed connection
			if _, err := c.Write(c.out); err != nil {
				return p, false, err
			}
			c.out = c.out[:0]
		}
		_ = c.SetReadDeadline(deadline) // and so does Read
		c.in = slices.Grow(c.in, 4096)
		n, err = c.Read(c.in[len(c.in):cap(c.in)])
		if errors.Is(err, os.ErrDeadlineExceeded) && time.Since(c.heard) < mqttSilence {
			return p, false, nil
		} else if err != nil {
			return p, false, err
		}
		c.in, c.heard = c.in[:len(c.in)+n], time.Now()
	}
}

func (c *mqttConn) ack(t mqtt.Type, id uint16) {
	c.out = mqtt.AppendAck(c.out, mqttVersion, mqtt.Ack{Type: t, ID: id})
}

// exchange is a QoS 2 message that has not had its PUBCOMP.
type exchange struct {
	sending
	received bool // PUBREC has come
}

// id returns the packet identifier. Identifiers are used again soon, so one that the broker remembers for too long loses a message.
func (e *exchange) id() uint16 { return uint16(1 + e.number%(2*window)) }

// send sends the packet that the broker has yet to answer.
func (e *exchange) send(c *mqttConn, again bool) {
	if e.received {
		c.ack(mqtt.PUBREL, e.id())
		return
	}
	c.out = mqtt.AppendPublish(c.out, mqttVersion, &mqtt.Publish{Dup: again, QoS: 2, Topic: []byte(mqttTopic), ID: e.id(), Payload: e.body()})
}

// mqttPublisher sends a flow with QoS 2, once the subscription exists. After a reconnect it repeats what was not answered.
func (l *load) mqttPublisher(f *flow, subscribed *atomic.Bool) session {
	var (
		known  bool
		open   []*exchange
		newest uint32
	)
	return func(_ context.Context, conn net.Conn, via *node, _ uint32) error {
		c, err := l.connectMQTT(conn, "publisher", &known)
		if err != nil {
			return err
		}
		for _, e := range open {
			e.minority = 0 // a majority may have the first copy
			e.send(c, true)
		}
		for due := time.Now(); ; {
			p, ok, err := c.next(due)
			if err != nil {
				return err
			}
			if !ok {
				for n := l.burst(); n > 0 && subscribed.Load() && !f.full() && (len(open) == 0 || newest-open[0].number < window); n-- {
					e := &exchange{sending: f.send(via, 0)} // a session is ordered like one connection
					open, newest = append(open, e), e.number
					e.send(c, false)
				}
				due = time.Now().Add(tick)
			}
			if p.Type != mqtt.PUBREC && p.Type != mqtt.PUBCOMP {
				continue
			}
			ack, err := mqtt.ParseAck(p, mqttVersion)
			if err != nil {
				return err
			}
			switch i := slices.IndexFunc(open, func(e *exchange) bool { return e.id() == ack.ID }); {
			case i < 0:
				l.fail(fmt.Errorf("MQTT: %v for packet %d, which is not in use", p.Type, ack.ID))
			case p.Type == mqtt.PUBCOMP:
				open = slices.Delete(open, i, i+1)
			default:
				l.check(f.confirm(open[i].sending))
				open[i].received = true
				open[i].send(c, false)
			}
		}
	}
}

// mqttSubscriber receives with QoS 2. As the protocol prescribes, it ignores a PUBLISH only if its identifier still waits for PUBREL.
func (l *load) mqttSubscriber(subscribed *atomic.Bool) session {
	known, unreleased := false, map[uint16]bool{}
	return func(_ context.Context, conn net.Conn, _ *node, _ uint32) error {
		c, err := l.connectMQTT(conn, "subscriber", &known)
		if err != nil {
			return err
		}
		if !subscribed.Load() {
			filter := mqtt.Filter{Name: []byte(mqttTopic), Options: mqtt.Options{QoS: 2}}
			c.out = mqtt.AppendSubscribe(c.out, mqttVersion, mqtt.SUBSCRIBE, &mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{filter}})
		}
		for {
			p, _, err := c.next(time.Now().Add(time.Second))
			if err != nil {
				return err
			}
			switch p.Type {
			case mqtt.SUBACK:
				if ack, err := mqtt.ParseSuback(p, mqttVersion); err != nil || !slices.Equal(ack.Codes, []mqtt.ReasonCode{mqtt.GrantedQoS2}) {
					return errors.Join(fmt.Errorf("SUBACK: %v", ack.Codes), err)
				}
				subscribed.Store(true)
			case mqtt.PUBLISH:
				publish, err := mqtt.ParsePublish(p, mqttVersion)
				if err != nil {
					return err
				}
				if !unreleased[publish.ID] {
					m, err := parseMessage(publish.Payload)
					l.check(err)
					l.deliver(m, false)
				}
				unreleased[publish.ID] = true
				c.ack(mqtt.PUBREC, publish.ID)
			case mqtt.PUBREL:
				release, err := mqtt.ParseAck(p, mqttVersion)
				if err != nil {
					return err
				}
				delete(unreleased, release.ID)
				c.ack(mqtt.PUBCOMP, release.ID)
			}
		}
	}
}
