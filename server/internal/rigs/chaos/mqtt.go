//go:build linux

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

	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

const (
	mqttVersion = mqtt.V311
	mqttTopic   = "chaos/exactly-once"
	// mqttSilence is how long a client waits for any packet before it reconnects. It pings every second.
	mqttSilence = 4 * time.Second
)

// mqttConn is a connection of a client with a stored session. It batches its writes and pings the broker.
type mqttConn struct {
	*mqtttest.Conn
	out           []byte
	heard, pinged time.Time
}

// connectMQTT logs in. known says that the client has had a CONNACK before, so its session must be present.
func (l *load) connectMQTT(conn net.Conn, id string, known *bool) (*mqttConn, error) {
	login := user
	if l.vhost != defaultHost {
		login = l.vhost + ":" + user
	}
	c := mqtttest.New(conn, mqttVersion, loginTimeout)
	ack, err := c.Handshake(id, mqtttest.Stored, mqtttest.Login(login, password), func(p *mqtt.Connect) { p.KeepAlive = 10 })
	if err != nil || ack.Code.Failed() {
		return nil, errors.Join(fmt.Errorf("CONNACK: %v", ack.Code), err)
	}
	if *known && !ack.SessionPresent {
		l.reportGone("the MQTT session of " + id)
	}
	*known, c.Timeout = true, mqttSilence
	return &mqttConn{Conn: c, heard: time.Now(), pinged: time.Now()}, nil
}

// send adds packets to the next write.
func (c *mqttConn) send(packets []byte) { c.out = append(c.out, packets...) }

// next returns the next packet, or false if there is none by the deadline. It writes c.out before it waits.
func (c *mqttConn) next(deadline time.Time) (p mqtt.Packet, ok bool, err error) {
	if time.Since(c.pinged) > time.Second {
		c.out, c.pinged = mqtt.AppendPing(c.out, mqtt.PINGREQ), time.Now()
	}
	if len(c.out) > 0 && !c.HasPacket() {
		if err := c.Write(c.out); err != nil {
			return p, false, err
		}
		c.out = c.out[:0]
	}
	p, err = c.ReadWithin(time.Until(deadline))
	if errors.Is(err, os.ErrDeadlineExceeded) && time.Since(c.heard) < mqttSilence {
		return p, false, nil
	}
	c.heard = time.Now()
	return p, err == nil, err
}

// packetID returns a message's packet identifier. Identifiers are reused soon, so one that the broker remembers for too long loses a message.
func packetID(s sending) uint16 { return uint16(1 + s.number%(2*window)) }

// mqttPublisher sends a flow with QoS 2, once the subscription exists. After a reconnect it repeats what was not answered.
func (l *load) mqttPublisher(f *flow, subscribed *atomic.Bool) session {
	var (
		known  bool
		state  = mqtttest.NewSession(mqttVersion)
		open   []sending // messages without a PUBCOMP
		newest uint32
	)
	return func(_ context.Context, conn net.Conn, via *node, _ uint32) error {
		c, err := l.connectMQTT(conn, "publisher", &known)
		if err != nil {
			return err
		}
		for i := range open {
			open[i].minority = 0 // a majority may have the first copy
		}
		c.send(state.Resume())
		for due := time.Now(); ; {
			p, ok, err := c.next(due)
			if err != nil {
				return err
			}
			if !ok {
				for n := l.burst(); n > 0 && subscribed.Load() && !f.full() && (len(open) == 0 || newest-open[0].number < window); n-- {
					s := f.send(via, 0) // a session is ordered like one connection
					open, newest = append(open, s), s.number
					c.send(state.Publish(mqtt.Publish{QoS: 2, Topic: []byte(mqttTopic), ID: packetID(s), Payload: s.body()}))
				}
				due = time.Now().Add(tick)
			}
			if p.Type != mqtt.PUBREC && p.Type != mqtt.PUBCOMP {
				continue
			}
			result, err := state.Handle(p)
			switch i := slices.IndexFunc(open, func(s sending) bool { return packetID(s) == result.AckID }); {
			case err != nil:
				l.fail(fmt.Errorf("MQTT: %w", err))
			case p.Type == mqtt.PUBCOMP:
				open = slices.Delete(open, i, i+1)
			default:
				l.confirm(open[i])
				c.send(result.Reply)
			}
		}
	}
}

// mqttSubscriber receives with QoS 2. As the protocol prescribes, it ignores a PUBLISH only if its identifier still waits for PUBREL.
func (l *load) mqttSubscriber(subscribed *atomic.Bool) session {
	known, state := false, mqtttest.NewSession(mqttVersion)
	return func(_ context.Context, conn net.Conn, _ *node, _ uint32) error {
		c, err := l.connectMQTT(conn, "subscriber", &known)
		if err != nil {
			return err
		}
		if !subscribed.Load() {
			c.send(c.SubscribePacket(mqtttest.Filter(mqttTopic, 2)))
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
			case mqtt.PUBLISH, mqtt.PUBREL:
				result, err := state.Handle(p)
				if err != nil {
					return err
				}
				if result.Message != nil {
					m, err := parseMessage(result.Message.Payload)
					l.check(err)
					l.deliver(m, false)
				}
				c.send(result.Reply)
			}
		}
	}
}
