package mqtt

import (
	"errors"
	"hash/fnv"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// publish takes a message. Its answer waits until the message is safe.
func (c *conn) publish(p mqtt.Packet) error {
	m, err := mqtt.ParsePublish(p, c.version)
	if err == nil {
		err = c.aliased(&m)
	}
	if err != nil {
		return err
	}
	if c.server.received.message(len(m.Payload)); m.QoS == 0 {
		return c.publishOnce(&m)
	}
	if c.owe() > c.server.cfg.ReceiveMaximum && c.version == mqtt.V5 {
		return mqtt.Errorf(mqtt.ReceiveMaximumExceeded, "more than %d messages at once", c.server.cfg.ReceiveMaximum)
	}
	if m.QoS == 2 && slices.Contains(c.session.received, m.ID) { // a repetition
		c.settleDebt()
		c.repeatAnswer(mqtt.Ack{Type: mqtt.PUBREC, ID: m.ID})
		return nil
	}
	return c.publishOnce(&m)
}

// owe counts a publish that is to be answered, and returns how many there are.
func (c *conn) owe() int {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.out.mu.owed++
	return c.out.mu.owed
}

func (c *conn) settleDebt() {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.out.mu.owed--
}

// repeatAnswer answers again what was answered before, or will be: then once is enough.
func (c *conn) repeatAnswer(a mqtt.Ack) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	if !slices.ContainsFunc(c.out.mu.answers, func(w answer) bool { return w.ack.Type == a.Type && w.ack.ID == a.ID }) {
		c.out.ackLocked(c, a)
	}
}

// publishOnce hands a message to the broker.
func (c *conn) publishOnce(m *mqtt.Publish) error {
	if fault := c.checkTopic(m); fault != nil {
		return c.refusePublish(m, fault)
	}
	if c.version == mqtt.V5 && m.QoS > 0 && c.retainsTooMany(m) {
		return c.refusePublish(m, mqtt.Errorf(mqtt.QuotaExceeded, "there are %d retained messages already", c.server.cfg.MaxRetained))
	}
	routed, err := c.bring(m)
	var refused *refusal.Error
	if errors.As(err, &refused) {
		return c.refusePublish(m, refusedFor(refused))
	}
	if err != nil {
		return err
	}
	if c.Spend(len(m.Payload)) {
		defer c.keepToRate() // last: it flushes, and a QoS 2 message must share a batch with its packet identifier
	}
	if m.QoS == 0 {
		return nil
	}
	if c.channel.Refused() {
		if c.version == mqtt.V5 {
			c.out.ack(c, c.reason(mqtt.Ack{Type: answerTo(m), ID: m.ID, Code: mqtt.QuotaExceeded}, "a queue is full"))
		} else {
			c.settleDebt() // the client sends it again with its next connection
		}
		return nil
	}
	code := mqtt.Success
	if !routed && c.version == mqtt.V5 {
		code = mqtt.NoMatchingSubscribers
	}
	if m.QoS == 2 {
		c.session.received = append(c.session.received, m.ID)
		if c.session.expiry > 0 {
			c.channel.Remember(packetKey(schema.MQTTReceived, c.session.key.name, m.ID), nil)
		}
	}
	// The answer stands on the sync of the message, and of its identifier: see Confirm.
	c.out.await(answer{seq: c.channel.Numbered(), ack: mqtt.Ack{Type: answerTo(m), ID: m.ID, Code: code}})
	return nil
}

func answerTo(m *mqtt.Publish) mqtt.Type {
	if m.QoS == 2 {
		return mqtt.PUBREC
	}
	return mqtt.PUBACK
}

// checkTopic refuses topics that nobody, or no client, may publish to.
func (c *conn) checkTopic(m *mqtt.Publish) *mqtt.Error {
	switch {
	case len(m.Topic) == 0 && c.version == mqtt.V5:
		return mqtt.Errorf(mqtt.ProtocolError, "a publish without topic and alias")
	case !message.ValidTopic(m.Topic):
		return mqtt.Errorf(mqtt.TopicNameInvalid, "topic %.64q", m.Topic)
	case len(m.Topic) > maxTopic:
		return mqtt.Errorf(mqtt.TopicNameInvalid, "topic of %d bytes; the longest has %d", len(m.Topic), maxTopic)
	case c.reserved(m.Topic):
		return mqtt.Errorf(mqtt.NotAuthorized, "only the broker publishes to topic %.64q", m.Topic)
	}
	return nil
}

// retainsTooMany reports whether a message would be a retained one beyond their limit.
func (c *conn) retainsTooMany(m *mqtt.Publish) bool {
	most := c.server.cfg.MaxRetained
	if most == 0 || !m.Retain || len(m.Payload) == 0 {
		return false
	}
	_ = c.Client.Flush() // so that those before it count; what is wrong shows at the next flush
	kept := c.server.topicsOf(c.Client.VHost())
	return kept.len() >= most && kept.record(string(m.Topic)) == 0
}

// bring stages a message.
func (c *conn) bring(m *mqtt.Publish) (routed bool, err error) {
	if c.published == nil {
		c.published = &published{}
	}
	if c.retainsTooMany(m) {
		m.Retain = false
		c.drop("there are too many retained messages: only present subscribers get it", m.Topic)
	}
	terms, now := &c.published.terms, c.heard
	terms.QoS, terms.Retain, terms.Topic, terms.Origin = m.QoS, m.Retain, m.Topic, 0
	if c.session != nil && c.session.subscriptions.noLocal > 0 { // a delayed will has no session
		terms.Origin = originOf(c.session.key.name)
	}
	if terms.Properties = m.Properties; len(m.Properties) > 0 {
		if err := c.checkProperties(terms); err != nil {
			return false, err
		}
	}
	kept := ""
	if m.Retain {
		if err := c.Client.VHost().HoldClientState(); err != nil {
			return false, err
		}
		if len(m.Payload) > 0 {
			kept = string(m.Topic)
		}
	}
	p := &c.published.message
	if err := terms.Message(p, c.server.cfg.Exchange, m.Payload, now, kept); err != nil {
		return false, err
	}
	if routed, err = c.channel.Publish(p); err == nil && m.Retain && kept == "" {
		c.channel.Forget(string(m.Topic)) // behind the message, which the subscribers get
	}
	return routed, err
}

// checkProperties refuses what a client may not say, and takes the alias out, which is the connection's.
func (c *conn) checkProperties(terms *message.MQTT) error {
	alias := false
	for p := range terms.Properties.All() {
		switch p.ID {
		case mqtt.SubscriptionID:
			return mqtt.Errorf(mqtt.ProtocolError, "a subscription identifier from a client")
		case mqtt.ResponseTopic:
			if !message.ValidTopic(p.Text) {
				return mqtt.Errorf(mqtt.ProtocolError, "response topic %.64q", p.Text)
			}
		case mqtt.TopicAlias:
			alias = true
		}
	}
	if alias {
		var rest mqtt.Properties
		for p := range terms.Properties.All() {
			if p.ID != mqtt.TopicAlias {
				rest = rest.AppendProperty(p)
			}
		}
		terms.Properties = rest
	}
	return nil
}

// refusePublish tells a client that a message was not taken. Where its version has no word for that, the connection ends: an answer
// would mean success.
func (c *conn) refusePublish(m *mqtt.Publish, fault *mqtt.Error) error {
	hasCode, rule := c.version == mqtt.V5 && m.QoS > 0, codeOrClose
	if fault.Code == mqtt.NotAuthorized {
		rule = c.server.cfg.Unauthorized
	}
	if !hasCode && rule == neverClose {
		if c.drop(fault.Text, m.Topic); m.QoS > 0 {
			c.out.ack(c, mqtt.Ack{Type: answerTo(m), ID: m.ID})
		}
		return nil
	}
	if !hasCode || rule == alwaysClose || fault.Code == mqtt.ProtocolError || fault.Code == mqtt.TopicNameInvalid && len(m.Topic) <= maxTopic {
		return fault
	}
	c.Logger().Warn("publish refused", "error", fault.Error())
	c.out.ack(c, c.reason(mqtt.Ack{Type: answerTo(m), ID: m.ID, Code: fault.Code}, fault.Text))
	return nil
}

// reason adds what people want to know, if the client wants to hear it.
func (c *conn) reason(a mqtt.Ack, text string) mqtt.Ack {
	if c.problems && c.version == mqtt.V5 {
		a.Properties = mqtt.Properties(nil).AppendText(mqtt.ReasonString, []byte(text))
	}
	return a
}

// refusedFor is a refusal of the broker in the terms of MQTT.
func refusedFor(e *refusal.Error) *mqtt.Error {
	if e.Limit {
		return mqtt.Errorf(mqtt.QuotaExceeded, "%s", e.Text)
	}
	switch e.Cause {
	case refusal.Forbidden, refusal.NotAllowed:
		return mqtt.Errorf(mqtt.NotAuthorized, "%s", e.Text)
	case refusal.Gone:
		return mqtt.Errorf(mqtt.AdministrativeAction, "%s", e.Text)
	}

	return mqtt.Errorf(mqtt.ImplementationError, "%s", e.Text)
}

// acknowledged handles the four packets that finish messages of QoS 1 and 2.
func (c *conn) acknowledged(a mqtt.Ack) error {
	switch a.Type {
	case mqtt.PUBREL:
		c.release(a.ID)
	case mqtt.PUBACK:
		if one, ok := c.finished(a.ID, 1); ok {
			c.settle(one.tag, a.Code)
		}
	case mqtt.PUBREC:
		c.receivedBy(a)
	case mqtt.PUBCOMP:
		c.completed(a.ID)
	}
	return nil
}

// settle tells the queue what has become of a message. A code that tells of a failure is an acknowledgement all the same: the message
// is not sent again.
func (c *conn) settle(tag queue.Tag, code mqtt.ReasonCode) {
	outcome := queue.Acked
	if code.Failed() {
		outcome = queue.Rejected
	}
	if tag != 0 {
		c.channel.Settle(0, tag, false, outcome)
	}
}

// finished ends a message that was sent with that QoS, and has not been released.
func (c *conn) finished(id uint16, qos uint8) (sent, bool) {
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	one, ok := o.mu.sent[id]
	if !ok || one.qos != qos || one.released {
		return one, false
	}
	o.finishLocked(c, id)
	return one, true
}

// release takes back an identifier of the client's that was received.
func (c *conn) release(id uint16) {
	at := slices.Index(c.session.received, id)
	done := mqtt.Ack{Type: mqtt.PUBCOMP, ID: id}
	if at < 0 {
		if c.version == mqtt.V5 {
			done.Code = mqtt.PacketIDNotFound
		}
		c.repeatAnswer(done)
		return
	}
	c.session.received = slices.Delete(c.session.received, at, at+1)
	if c.session.expiry == 0 {
		c.out.ack(c, done)
		return
	}
	c.channel.Forget(packetKey(schema.MQTTReceived, c.session.key.name, id))
	// Behind PUBCOMP the client may use the identifier for another message, which must not pass for this one after a crash.
	c.out.await(answer{seq: c.channel.Numbered(), ack: done})
}

// receivedBy handles a PUBREC: the client has the message.
func (c *conn) receivedBy(a mqtt.Ack) {
	o, release := &c.out, mqtt.Ack{Type: mqtt.PUBREL, ID: a.ID}
	if a.Code.Failed() {
		if one, ok := c.finished(a.ID, 2); ok {
			c.forgetClaim(a.ID, one)
			c.settle(one.tag, a.Code)
		}
		return
	}
	o.mu.Lock()
	one, ok := o.mu.sent[a.ID]
	first := ok && one.qos == 2 && !one.released
	if first {
		o.mu.sent[a.ID] = sent{qos: 2, released: true}
	}
	o.mu.Unlock()
	c.forgetClaim(a.ID, one)
	switch {
	case !ok || one.qos != 2:
		if c.version == mqtt.V5 {
			release.Code = mqtt.PacketIDNotFound
		}
		o.ack(c, release)
	case !first:
		c.repeatAnswer(release)
	case c.session.expiry == 0:
		c.settle(one.tag, mqtt.Success)
		o.ack(c, release)
	default:
		c.session.released = append(c.session.released, a.ID)
		if one.tag != 0 {
			c.channel.SettleSafely(one.tag, queue.Acked)
		}
		c.channel.Remember(packetKey(schema.MQTTReleased, c.session.key.name, a.ID), nil)
		// Behind PUBREL the client forgets the identifier, so the message must not come again after a crash.
		o.await(answer{seq: c.channel.Numbered(), ack: release})
	}
}

// completed handles a PUBCOMP: the client has forgotten the identifier.
func (c *conn) completed(id uint16) {
	o := &c.out
	o.mu.Lock()
	one, ok := o.mu.sent[id]
	waits := slices.ContainsFunc(o.mu.answers, func(a answer) bool { return a.frees == id })
	o.mu.Unlock()
	if !ok || !one.released || waits {
		return
	}
	at := slices.Index(c.session.released, id)
	if at >= 0 {
		c.session.released = slices.Delete(c.session.released, at, at+1)
	}
	if c.session.expiry == 0 || at < 0 {
		o.mu.Lock()
		o.finishLocked(c, id)
		o.mu.Unlock()
		return
	}
	c.channel.Forget(packetKey(schema.MQTTReleased, c.session.key.name, id))
	o.await(answer{seq: c.channel.Numbered(), frees: id})
}

// originOf tells a client's messages from others', for those who do not want their own back.
func originOf(id string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(id))
	return max(h.Sum64(), 1)
}

// While memory or disk are low, publishes wait here, and what comes behind them is handled: acknowledgements make room, and a client
// whose pings are not answered connects anew.

// mostDeferred is how many bytes of publishes wait before nothing more is read.
const mostDeferred = 64 << 10

// deferPublish keeps a publish for later; wire is the whole packet.
func (c *conn) deferPublish(wire []byte) error {
	if len(c.deferred) == 0 {
		c.SetBlocked(c.Config.Alarms.Active())
	}
	c.deferred = append(c.deferred, wire...)
	if len(c.deferred) > mostDeferred {
		return c.awaitAlarms()
	}
	c.SetReadDeadline(time.Now().Add(pollInterval))
	return nil
}

// awaitAlarms reads nothing until the alarms are over, and then publishes what has waited.
func (c *conn) awaitAlarms() error {
	if len(c.deferred) == 0 {
		return nil
	}
	if err := c.flush(); err != nil {
		return err
	}
	if err := c.AwaitAlarms(); err != nil {
		return err
	}
	return c.publishDeferred()
}

// publishDeferred publishes the deferred packets. The caller has seen the alarms end.
func (c *conn) publishDeferred() error {
	rest := c.deferred
	c.deferred = nil
	c.SetBlocked(0)
	c.heard = c.server.broker.Now()
	for len(rest) > 0 {
		p, n, err := mqtt.ParsePacket(rest, c.version, c.server.cfg.MaxPacket)
		if err == nil {
			err = c.publish(p)
		}
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	c.SetReadDeadline(c.nextLook())
	return c.flush()
}

// keepToRate waits for the rate limits. An interrupt or a failed flush shows again at the next read or flush.
func (c *conn) keepToRate() {
	_ = c.KeepRate(c.flush)
	c.heard = c.server.broker.Now()
}
