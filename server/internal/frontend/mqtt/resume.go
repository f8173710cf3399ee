package mqtt

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// resume resends the session's in-flight packets and starts delivering new messages.
func (c *conn) resume() error {
	s, o := c.session, &c.out
	if s.queue != "" || len(s.subscriptions.list)+len(s.released)+len(s.claimed) > 0 || s.owed != nil {
		if err := c.begin(); err != nil {
			return err
		}
	}
	c.releaseErasedClaims()
	o.mu.Lock()
	for _, id := range s.released {
		o.beginLocked(id, sent{qos: 2, released: true})
		o.ackLocked(c, mqtt.Ack{Type: mqtt.PUBREL, ID: id})
	}
	o.mu.Unlock()
	if err := c.resendClaimed(); err != nil {
		return err
	}
	c.listenToSys(nil)
	if err := c.consumeGroups(); err != nil {
		return err
	}
	if s.queue != "" {
		if err := c.consume(); err != nil {
			return err
		}
	}
	c.resumeBacklog()
	return nil
}

// keepUnfinished saves in the session the claimed and retained messages that the client has not received.
func (c *conn) keepUnfinished() {
	defer c.revertUnlogged()
	defer c.session.recount()
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, one := range o.mu.sent {
		if one.claimed {
			c.session.claimed = append(c.session.claimed, id)
		}
	}
	c.keepBacklogLocked()
}

// revertUnlogged takes the state of the unanswered packet identifiers from the log. The session changes when a packet is staged, but
// a connection that ends on a full disk drops its batch. A resent message would then pass for a duplicate, and be lost.
func (c *conn) revertUnlogged() {
	s, vh := c.session, c.Client.VHost()
	c.out.mu.Lock()
	unanswered := slices.Clone(c.out.mu.answers)
	c.out.mu.Unlock()
	if s.expiry == 0 || len(unanswered) == 0 {
		return
	}
	revert := func(ids *[]uint16, kind schema.KeyPrefix, id uint16) {
		logged := vh.ClientKeys.Record(packetKey(kind, s.key.name, id)) != 0
		if at := slices.Index(*ids, id); logged && at < 0 {
			*ids = append(*ids, id)
		} else if !logged && at >= 0 {
			*ids = slices.Delete(*ids, at, at+1)
		}
	}
	for _, a := range unanswered {
		switch {
		case a.frees != 0:
			revert(&s.released, schema.MQTTReleased, a.frees)
		case a.ack.Type == mqtt.PUBREL:
			revert(&s.released, schema.MQTTReleased, a.ack.ID)
			revert(&s.claimed, schema.MQTTClaimed, a.ack.ID)
		case a.ack.Type == mqtt.PUBREC, a.ack.Type == mqtt.PUBCOMP:
			revert(&s.received, schema.MQTTReceived, a.ack.ID)
		}
	}
}
