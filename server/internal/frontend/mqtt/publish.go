package mqtt

import (
	"errors"
	"hash/fnv"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// publish handles a PUBLISH. The reply waits until the message is safe.
func (c *conn) publish(p mqtt.Packet) error {
	m, err := mqtt.ParsePublish(p, c.version)
	if err == nil {
		err = c.resolveAlias(&m)
	}
	if err != nil {
		return err
	}
	c.server.received.message(len(m.Payload))
	if m.QoS == 0 {
		return c.publishOnce(&m)
	}
	if c.addPendingAcks(1) > c.server.cfg.ReceiveMaximum && c.version == mqtt.V5 {
		return mqtt.Errorf(mqtt.ReceiveMaximumExceeded, "more than %d unacked messages in flight", c.server.cfg.ReceiveMaximum)
	}
	if m.QoS == 2 && slices.Contains(c.session.received, m.ID) { // a duplicate
		c.addPendingAcks(-1)
		c.resendAck(mqtt.Ack{Type: mqtt.PUBREC, ID: m.ID})
		return nil
	}
	return c.publishOnce(&m)
}

// addPendingAcks changes the number of publishes that need an ack, and returns it.
func (c *conn) addPendingAcks(n int) int {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.out.mu.pendingAcks += int32(n)
	return int(c.out.mu.pendingAcks)
}

// resendAck resends an ack, unless the same ack is still waiting for a sync. What the ack promises is safe: the first one was sent
// by this connection after its sync, or was due on an earlier one, whose records CONNACK has waited for.
func (c *conn) resendAck(a mqtt.Ack) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	if !slices.ContainsFunc(c.out.mu.answers, func(w answer) bool { return w.ack.Type == a.Type && w.ack.ID == a.ID }) {
		c.ackInTurnLocked(a)
	}
}

// ackInTurn sends an ack that needs no sync of its own, behind those that wait for one (MQTT-4.6.0-2, MQTT-4.6.0-3).
func (c *conn) ackInTurn(a mqtt.Ack) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.ackInTurnLocked(a)
}

func (c *conn) ackInTurnLocked(a mqtt.Ack) {
	if waiting := c.out.mu.answers; len(waiting) > 0 {
		c.out.mu.answers = append(waiting, answer{seq: waiting[len(waiting)-1].seq, ack: a})
	} else {
		c.out.ackLocked(c, a)
	}
}

// publishOnce passes a message that is not a duplicate to the broker.
func (c *conn) publishOnce(m *mqtt.Publish) error {
	if c.Client.Quota.IndexFull() && c.Interrupted() != nil { // keepToRate no longer waits, so the rest of the input is not taken
		return c.Interrupted()
	}
	if fault := c.checkTopic(m); fault != nil {
		return c.refusePublish(m, fault)
	}
	if fault := c.admitRetained(m); fault != nil {
		if c.bridge { // see topicfilter.BridgeProperty
			fault.Code = mqtt.ImplementationError
		}
		if m.QoS > 0 { // an ack would promise that the message is retained
			return c.refusePublish(m, fault)
		}
		c.publishUnretained(m, fault)
	}
	if fault := c.admitPacketID(m); fault != nil {
		return c.refusePublish(m, fault)
	}
	routed, err := c.stage(m)
	if refused, ok := errors.AsType[*refusal.Error](err); ok {
		fault := refusalError(refused)
		if c.bridge && checkPropertyLimits(m.Properties) != nil {
			fault.Code = mqtt.ImplementationError
		}
		return c.refusePublish(m, fault)
	}
	if err != nil {
		return err
	}
	if m.Retain {
		c.server.outdateWills(c.Client.VHost(), m.Topic, c.session.will)
	}
	if c.Spend(len(m.Payload)) {
		defer c.keepToRate() // last: it flushes, and a QoS 2 message must share a batch with its packet identifier
	}
	if m.QoS == 0 {
		return nil
	}
	ack := mqtt.Ack{Type: ackType(m), ID: m.ID}
	if !routed && c.version == mqtt.V5 {
		ack.Code = mqtt.NoMatchingSubscribers
	}
	if c.channel.Confirms.Refused() {
		// A refused message is sent again, and the queues that took it get it twice; with QoS 2 of 5.0, none has. Before 5.0 a refusal
		// also ends the connection, so one full queue would have the others flooded with copies. So would a bridge, which retries.
		if c.hearsOfFullQueues() || !c.channel.Confirms.AcceptPartial() {
			return c.refuseForFullQueue(ack)
		}
		c.drop("a queue is full; the other queues still get the message", m.Topic)
		ack = c.reason(ack, queueFull)
		if c.bridge && c.version == mqtt.V5 {
			ack.Properties = ack.Properties.AppendPair([]byte(topicfilter.BridgeProperty), []byte("partial"))
		}
	}
	if m.QoS == 2 {
		c.session.received = append(c.session.received, m.ID)
		if c.session.expiry > 0 {
			c.channel.Remember(packetKey(schema.MQTTReceived, c.session.key.name, m.ID), nil)
		}
	}
	// The ack waits until the message and its identifier are safe; see Confirm. Nothing has flushed since the message was staged, so
	// the two are one batch.
	c.out.await(answer{seq: c.channel.Confirms.Numbered(), ack: ack})
	return nil
}

// hearsOfFullQueues reports whether the client is told of every queue that refuses its message.
func (c *conn) hearsOfFullQueues() bool { return c.version == mqtt.V5 && !c.bridge }

const queueFull = "a queue is full"

// refuseForFullQueue reports that a queue has refused a message. Before 5.0 there is no code for that, and an ack would mean
// success, so the connection ends. Earlier messages get their acks first, or the client would repeat them with every attempt.
func (c *conn) refuseForFullQueue(a mqtt.Ack) error {
	if c.server.termEnding() {
		return shuttingDown
	}
	if c.version == mqtt.V5 {
		a.Code = mqtt.QuotaExceeded
		c.ackInTurn(c.reason(a, queueFull))
		return nil
	}
	if err := c.flush(); err != nil {
		return err
	}
	if err := c.Client.Confirms.Await(); err != nil {
		return err
	}
	return &ending{code: mqtt.QuotaExceeded, text: queueFull}
}

func ackType(m *mqtt.Publish) mqtt.Type {
	if m.QoS == 2 {
		return mqtt.PUBREC
	}
	return mqtt.PUBACK
}

// checkTopic rejects invalid and reserved topics.
func (c *conn) checkTopic(m *mqtt.Publish) *mqtt.Error {
	switch {
	case len(m.Topic) == 0 && c.version == mqtt.V5:
		return mqtt.Errorf(mqtt.ProtocolError, "PUBLISH has neither a topic nor a topic alias")
	case !message.ValidTopic(m.Topic):
		return mqtt.Errorf(mqtt.TopicNameInvalid, "invalid topic %.64q", m.Topic)
	case len(m.Topic) > maxTopic:
		return mqtt.Errorf(mqtt.TopicNameInvalid, "the topic is %d bytes long; the maximum is %d", len(m.Topic), maxTopic)
	case reserved(m.Topic):
		return mqtt.Errorf(mqtt.NotAuthorized, "topic %.64q is reserved for the broker", m.Topic)
	}
	return nil
}

// stage stages a message.
func (c *conn) stage(m *mqtt.Publish) (routed bool, err error) {
	terms, now := &c.publisher().terms, c.lastInput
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
		kept = string(m.Topic) // even if the message is empty, so that it is staged and can reach a subscriber that binds meanwhile
	}
	p := &c.published.message
	if err := terms.Message(p, c.server.cfg.Exchange, m.Payload, now, kept); err != nil {
		return false, err
	}
	if c.server.cfg.SkipOfflineQoS0 && c.channel.Skips == nil {
		c.channel.Skips = c.skipsOffline
	}
	c.channel.AllOrNone = m.QoS == 2 && m.ID != 0 && c.hearsOfFullQueues() // a will has no id, and is never sent again
	if routed, err = c.channel.Publish(p); err == nil && m.Retain && len(m.Payload) == 0 {
		c.channel.Forget(kept) // after the message, which subscribers still receive
	}
	return routed, err
}

// checkProperties rejects properties that a client may not send, and removes the topic alias, which is local to the connection.
func (c *conn) checkProperties(terms *message.MQTT) error {
	if err := checkPropertyLimits(terms.Properties); err != nil {
		return err
	}
	alias := false
	for p := range terms.Properties.All() {
		switch p.ID {
		case mqtt.SubscriptionID:
			return mqtt.Errorf(mqtt.ProtocolError, "a client must not publish with a subscription identifier")
		case mqtt.ResponseTopic:
			if !message.ValidTopic(p.Text) {
				return mqtt.Errorf(mqtt.ProtocolError, "invalid response topic %.64q", p.Text)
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

// refusePublish reports a rejected message to the client. If the protocol version has no reason code for that, the
// connection ends, because an ack would mean success.
func (c *conn) refusePublish(m *mqtt.Publish, fault *mqtt.Error) error {
	if c.server.termEnding() { // the client would not offer a refused message to the next leader
		return shuttingDown
	}
	hasCode, rule := c.version == mqtt.V5 && m.QoS > 0, codeOrClose
	if fault.Code == mqtt.NotAuthorized {
		rule = c.server.cfg.Unauthorized
		if isBridgeState(m.Topic) { // a bridge publishes it after every CONNECT, so it could never stay connected
			rule = neverClose
		}
	}
	if !hasCode && rule == neverClose {
		c.drop(fault.Text, m.Topic)
		if m.QoS > 0 {
			c.ackInTurn(mqtt.Ack{Type: ackType(m), ID: m.ID})
		}
		return nil
	}
	if !hasCode || rule == alwaysClose || fault.Code == mqtt.ProtocolError || fault.Code == mqtt.TopicNameInvalid && len(m.Topic) <= maxTopic {
		return fault
	}
	if fault.Code == mqtt.QuotaExceeded {
		c.drop(fault.Text, m.Topic) // a limit refuses messages by the thousand
	} else {
		c.Logger().Warn("publish refused", "error", fault.Error())
	}
	c.ackInTurn(c.reason(mqtt.Ack{Type: ackType(m), ID: m.ID, Code: fault.Code}, fault.Text))
	return nil
}

// reason adds a reason string to an ack if the client asked for problem information.
func (c *conn) reason(a mqtt.Ack, text string) mqtt.Ack {
	if c.wantsReasons && c.version == mqtt.V5 {
		a.Properties = c.reasonString(text, 0)
	}
	return a
}

// refusalError converts a refusal from the broker to an MQTT error.
func refusalError(e *refusal.Error) *mqtt.Error {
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

// handleAck handles PUBACK, PUBREC, PUBREL and PUBCOMP.
func (c *conn) handleAck(a mqtt.Ack) {
	switch a.Type {
	case mqtt.PUBREL:
		c.release(a.ID)
	case mqtt.PUBACK:
		if one, ok := c.finished(a.ID, 1); ok {
			c.settle(one.tag, a.Code)
		}
	case mqtt.PUBREC:
		c.handlePubrec(a)
	case mqtt.PUBCOMP:
		c.handlePubcomp(a.ID)
	}
}

// settle reports a message's outcome to its queue. An ack with a failure code is still an ack: the message is not sent
// again.
func (c *conn) settle(tag queue.Tag, code mqtt.ReasonCode) {
	outcome := queue.Acked
	if code.Failed() {
		outcome = queue.Rejected
	}
	if tag != 0 {
		c.channel.Settle(0, tag, false, outcome)
	}
}

// finished completes the in-flight message id, if it has the given QoS and PUBREL has not been sent for it.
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

// release handles a PUBREL: it frees one of the client's packet identifiers.
func (c *conn) release(id uint16) {
	at := slices.Index(c.session.received, id)
	done := mqtt.Ack{Type: mqtt.PUBCOMP, ID: id}
	if at < 0 {
		if c.version == mqtt.V5 {
			done.Code = mqtt.PacketIDNotFound
		}
		c.resendAck(done)
		return
	}
	c.session.received = slices.Delete(c.session.received, at, at+1)
	if c.session.expiry == 0 {
		c.out.ack(c, done)
		return
	}
	c.channel.Forget(packetKey(schema.MQTTReceived, c.session.key.name, id))
	// After PUBCOMP the client may reuse the identifier. The new message must not be mistaken for this one after a crash.
	c.out.await(answer{seq: c.channel.Confirms.Numbered(), ack: done})
}

// handlePubrec handles a PUBREC: the client has the message.
func (c *conn) handlePubrec(a mqtt.Ack) {
	o, release := &c.out, mqtt.Ack{Type: mqtt.PUBREL, ID: a.ID}
	if c.getsCopies() {
		c.releaseTwins(a.ID)
	}
	if a.Code.Failed() {
		if one, ok := c.finished(a.ID, 2); ok {
			c.forgetClaim(a.ID, one)
			c.settle(one.tag, a.Code)
		}
		return
	}
	o.mu.Lock()
	one, ok := o.mu.sent[a.ID]
	if one.isTwin {
		o.mu.Unlock()
		return
	}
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
		c.resendAck(release)
	case c.session.expiry == 0:
		c.settle(one.tag, mqtt.Success)
		o.ack(c, release)
	default:
		c.session.released = append(c.session.released, a.ID)
		if one.tag != 0 {
			c.channel.SettleSafely(one.tag, queue.Acked)
		} else if one.retained.record != 0 {
			c.session.owed.noteReceived()
		}
		c.channel.Remember(packetKey(schema.MQTTReleased, c.session.key.name, a.ID), nil)
		// After PUBREL the client forgets the identifier, so the message must not be redelivered after a crash.
		o.await(answer{seq: c.channel.Confirms.Numbered(), ack: release})
	}
}

// handlePubcomp handles a PUBCOMP: the client has forgotten the identifier.
func (c *conn) handlePubcomp(id uint16) {
	o := &c.out
	o.mu.Lock()
	one, ok := o.mu.sent[id]
	waits := slices.ContainsFunc(o.mu.answers, func(a answer) bool { return a.frees == id })
	o.mu.Unlock()
	if !ok || !one.released || waits {
		return
	}
	if one.stale {
		c.forgetStale(id)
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
	o.await(answer{seq: c.channel.Confirms.Numbered(), frees: id})
}

// originOf hashes a client identifier, so that No Local subscriptions can recognize the client's own messages.
func originOf(id string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(id))
	return max(h.Sum64(), 1)
}

// keepToRate waits for the rate limits. An interrupt or a failed flush shows again at the next read or flush.
func (c *conn) keepToRate() {
	_ = c.KeepRate(c.flushBatch)
	c.lastInput = c.server.broker.Now()
}
