package mqtt

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A message of a shared subscription is requeued when the member's connection is lost. QoS 2 forbids that, because the member may have
// received it. So the message leaves the group's queue before it is sent, and the packet is stored as session state until PUBREC.

// claim removes a message from the group's queue. The message must already have its packet identifier.
func (w *writer) claim(m *mqtt.Publish, body []byte, d *queue.Delivery) error {
	c := w.conn
	group, _, _ := topicfilter.ParseShared(d.Consumer.Tag)
	q := c.Client.VHost().QueueNamed(schema.MQTTSharedQueue(group.Group, group.Filter))
	if q == nil {
		return nil // no other member can get it
	}
	var key string
	var packet []byte
	if c.stored && len(body) > writeSize {
		if err := c.Client.Memory.Reserve(2 * len(body)); err != nil { // the packet, and its copy in the batch
			return err
		}
		defer c.Client.Memory.Release(2 * len(body))
	}
	if c.stored {
		key, packet = packetKey(schema.MQTTClaimed, c.Facts().ClientID, m.ID), append(mqtt.AppendPublishHead(nil, mqtt.V5, m, len(body)), body...)
	}
	record, err := c.Client.Claim(d, q.ID, key, packet)
	if w.needs = max(w.needs, record); err == nil {
		c.out.mu.Lock()
		c.out.mu.sent[m.ID] = sent{qos: 2, claimed: c.stored}
		c.out.mu.Unlock()
	}
	return err
}

// forgetClaim deletes the stored copy of a message that the client has received. It takes effect with the next flush.
func (c *conn) forgetClaim(id uint16, one sent) {
	if one.claimed {
		c.channel.Forget(packetKey(schema.MQTTClaimed, c.session.key.name, id))
	}
}

// releaseErasedClaims ends the claims whose messages have been erased. The client may have received one, so it needs a PUBREL to free the
// packet identifier.
func (c *conn) releaseErasedClaims() {
	s := c.session
	s.claimed = slices.DeleteFunc(s.claimed, func(id uint16) bool {
		erased := c.Client.VHost().ClientKeys.Record(packetKey(schema.MQTTClaimed, s.key.name, id)) == 0
		if erased {
			s.released = append(s.released, id)
		}
		return erased
	})
}

// resendClaimed resends, in their original order, the claimed messages that the client may not have received.
func (c *conn) resendClaimed() error {
	s, vh := c.session, c.Client.VHost()
	if len(s.claimed) == 0 {
		return nil
	}
	records := make(map[uint16]segment.LSN)
	for _, id := range s.claimed { // only this connection changes the session's keys
		records[id] = vh.ClientKeys.Record(packetKey(schema.MQTTClaimed, s.key.name, id))
	}
	ids := s.claimed
	slices.SortFunc(ids, func(a, b uint16) int { return cmp.Compare(records[a], records[b]) })
	if err := c.server.broker.AwaitSafe(records[ids[len(ids)-1]]); err != nil {
		return err
	}
	view := c.server.broker.NewView()
	defer view.Release()
	s.claimed = nil // the outbox takes them
	for i, id := range ids {
		if err := c.awaitAnswers(); err != nil { // together they may be far too large for memory
			s.claimed = append(s.claimed, ids[i:]...)
			return err
		}
		record := records[id]
		if err := view.Read(record, c.repeat); err != nil {
			c.Logger().Error("cannot read message from the log", "lsn", record, "error", err)
			if record != 0 && c.server.broker.AwaitsRepair(record) { // the next leader sends it, and those behind it
				s.claimed = append(s.claimed, ids[i:]...)
				return shuttingDown
			}
		}
	}
	return nil
}

// repeat resends a claimed message, or drops it if the client may no longer read its topic.
func (c *conn) repeat(r segment.Record) error {
	_, value, _, err := state.StateValue(r)
	if err != nil {
		return err
	}
	packet, _, err := mqtt.ParsePacket(value, mqtt.V5, mqtt.MaxPacket)
	if err != nil {
		return err
	}
	m, err := mqtt.ParsePublish(packet, mqtt.V5)
	if err != nil {
		return err
	}
	m.Dup = true
	switch allowed, err := c.mayReceive(nil, m.Topic); {
	case err != nil:
		c.session.claimed = append(c.session.claimed, m.ID)
	case allowed:
		c.out.add(c, func(dst []byte) []byte {
			c.out.beginLocked(m.ID, sent{qos: 2, claimed: true})
			return mqtt.AppendPublish(dst, c.version, &m)
		})
	default: // no other member may get it, because this client may have received it already
		c.drop("the subscriber has no read permission for the topic", m.Topic)
		c.forgetClaim(m.ID, sent{claimed: true})
	}
	return nil
}
