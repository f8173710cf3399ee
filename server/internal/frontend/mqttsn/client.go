package mqttsn

import (
	"cmp"
	"math"
	"net/netip"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	wire "github.com/millrace-mq/millrace/internal/wire/snwire"
	"github.com/millrace-mq/millrace/server/internal/frontend/sensor"
)

type state int

const (
	gone       state = iota
	askingWill       // for the will of a CONNECT
	joining          // the broker's CONNACK is due
	active
	asleep
	awake // it fetches its messages, and then sleeps again
)

// client is the state of one client ID. The gateway's lock guards it.
type client struct {
	gateway *Gateway
	address netip.AddrPort
	state   state
	link    *link

	request     wire.Packet // the last CONNECT
	requestedAt time.Time
	will        mqtt.Will
	joined      wire.Type // tells the client the broker's CONNACK
	saves       bool      // the broker logs the whole session; an older one does not

	sleep   uint16        // the announced duration in seconds, or 0
	silence time.Duration // after which the client is lost
	heardAt time.Time
	timer   *time.Timer

	topics   topics
	requests requests
	outbox   outbox
}

func newClient(g *Gateway) *client {
	c := &client{gateway: g}
	c.timer = time.AfterFunc(lifetime, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		c.proceed()
	})
	return c
}

func (c *client) send(p wire.Packet) {
	if c.gateway.byAddress[c.address] == c {
		c.gateway.send(p, c.address)
	}
}

// allowSilence takes a keep-alive or a sleep in seconds. UDP has no other way to notice a lost client, so 0 is only the longest.
func (c *client) allowSilence(seconds uint16) {
	c.silence = time.Duration(cmp.Or(seconds, math.MaxUint16)) * time.Second * 3 / 2
}

func (c *client) connect(p wire.Packet, from netip.AddrPort) {
	defer c.proceed()
	repeated := c.state == active && p == c.request && from == c.address && time.Since(c.requestedAt) < lifetime
	c.address, c.heardAt = from, time.Now()
	c.topics.doubtAll()
	switch {
	case c.state == joining:
	case repeated && p.Flags&wire.Will == 0: // a late copy must not clean the session
		c.send(wire.Packet{Type: wire.ConnAck})
	case repeated:
		c.send(wire.Packet{Type: wire.WillTopicReq})
	default:
		c.request, c.requestedAt, c.state, c.silence = p, c.heardAt, askingWill, 3*lifetime
		c.sleep = 0
		if p.Flags&wire.Clean != 0 {
			c.link.disconnect(mqtt.Disconnect{})
			c.will, c.topics, c.requests, c.outbox = mqtt.Will{}, topics{}, requests{}, outbox{}
		}
		if p.Flags&wire.Will != 0 {
			c.send(wire.Packet{Type: wire.WillTopicReq})
		} else {
			c.join(wire.ConnAck)
		}
	}
}

// handle handles a packet from the client.
func (c *client) handle(p wire.Packet) {
	defer c.proceed()
	switch c.heardAt = time.Now(); {
	case c.state == joining, c.state == askingWill && p.Type != wire.WillTopic && p.Type != wire.WillMsg:
	case p.Type == wire.WillTopic, p.Type == wire.WillMsg, p.Type == wire.WillTopicUpd, p.Type == wire.WillMsgUpd:
		c.setWill(p)
	case p.Type == wire.Disconnect && p.Duration == 0:
		c.save(wire.Packet{})
		c.leave(mqtt.Success)
	case p.Type == wire.RegAck, p.Type == wire.PubAck, p.Type == wire.PubRec, p.Type == wire.PubComp:
		c.acknowledged(p)
	case p.Type == wire.PingReq && c.state == active:
		c.send(wire.Packet{Type: wire.PingResp})
	case !c.link.hasRoom():
	case p.Type == wire.Disconnect:
		c.state, c.sleep = asleep, p.Duration
		c.allowSilence(p.Duration)
		c.save(wire.Packet{Type: wire.Disconnect})
	case p.Type == wire.PingReq:
		c.wake()
	default:
		c.forward(p)
		if c.state == asleep { // its sleep starts again
			c.save(wire.Packet{})
		}
	}
}

func (c *client) setWill(p wire.Packet) {
	answer := cmp.Or(map[wire.Type]wire.Type{wire.WillTopicUpd: wire.WillTopicResp, wire.WillMsgUpd: wire.WillMsgResp}[p.Type], wire.ConnAck)
	repeated := answer == wire.ConnAck && c.state != askingWill
	switch {
	case len(p.Data) > sensor.MaxWill || p.Flags.QoS() == wire.Unconnected:
		c.send(wire.Packet{Type: answer, Code: wire.NotSupported})
		return
	case repeated:
	case p.Type == wire.WillTopic || p.Type == wire.WillTopicUpd:
		c.will.Topic, c.will.QoS, c.will.Retain = []byte(p.Data), p.Flags.QoS(), p.Flags&wire.Retain != 0
	default:
		c.will.Payload = []byte(p.Data)
	}
	switch {
	case p.Type == wire.WillTopic && p.Data != "":
		c.send(wire.Packet{Type: wire.WillMsgReq})
	case repeated:
		c.send(wire.Packet{Type: answer})
	default:
		c.join(answer)
	}
}

// receive handles a packet from the broker, or with nil the end of a link.
func (c *client) receive(l *link, p *mqtt.Packet) {
	for p != nil && p.Type == mqtt.PUBLISH && !l.closing && c.outbox.full() && (c.state == active || c.state == awake) {
		l.changed.Wait()
	}
	switch {
	case l != c.link:
	case p == nil:
		c.link = nil
		if l.left && c.state == gone && c.gateway.byAddress[c.address] == nil { // the broker has logged that the will is not due
			c.gateway.send(wire.Packet{Type: wire.Disconnect}, c.address)
		}
		if c.state != askingWill {
			c.drop()
		}
	case l.closing, c.state == gone:
	case p.Type == mqtt.CONNACK:
		a, _ := mqtt.ParseConnack(*p, mqtt.V5) // the broker's packets are valid
		c.connected(a)
	case p.Type == mqtt.AUTH:
		fields, _ := mqtt.ParseDisconnect(*p, mqtt.V5)
		c.saved(fields.Code)
	case p.Type == mqtt.PUBLISH, p.Type == mqtt.PUBREL:
		c.outbox.add(p)
	default:
		c.answer(p)
	}
	c.proceed()
}

// proceed does what is due after any event, and sets the timer for the next.
func (c *client) proceed() {
	if c.link != nil {
		defer c.link.changed.Broadcast()
	}
	if c.state != gone && time.Since(c.heardAt) >= c.silence {
		c.leave(mqtt.DisconnectWithWill)
	}
	if c.state == asleep {
		c.returnPrefetched()
	}
	next := c.silence - time.Since(c.heardAt)
	if c.state == active || c.state == awake {
		next = min(next, c.deliver())
	}
	if c.state != gone {
		c.timer.Reset(next)
	}
}

func (c *client) leave(code mqtt.ReasonCode) {
	d := mqtt.Disconnect{Code: code}
	if c.isClean() {
		d.Properties = d.Properties.AppendNumber(mqtt.SessionExpiry, 0)
	}
	c.link.disconnect(d)
	if code == mqtt.Success {
		c.link.left = true
	} else {
		c.send(wire.Packet{Type: wire.Disconnect})
	}
	c.forget()
}

// drop ends a client whose link or gateway ends. A sleeper need not know, because its next PINGREQ finds the session in the log.
func (c *client) drop() {
	sleeps := c.state == asleep && c.saves || c.state == joining && c.joined == wire.PingResp
	if !sleeps {
		c.send(wire.Packet{Type: wire.Disconnect})
	}
	c.forget()
}

// forget ends the client. Its ID stays until its link has ended, so that the next link waits for that.
func (c *client) forget() {
	g := c.gateway
	c.will, c.outbox, c.topics, c.sleep = mqtt.Will{}, outbox{}, topics{}, 0
	if g.byAddress[c.address] == c {
		delete(g.byAddress, c.address)
	}
	if c.state = gone; c.link != nil {
		c.link.changed.Broadcast()
	} else {
		delete(g.byID, c.request.Data)
	}
	c.timer.Stop()
}

func codeOf(code mqtt.ReasonCode) byte {
	switch {
	case !code.Failed():
		return wire.Accepted
	case code == mqtt.QuotaExceeded, code == mqtt.ServerUnavailable:
		return wire.Congestion
	}
	return wire.NotSupported
}
