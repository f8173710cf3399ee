package mqtt

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// subscribe handles a SUBSCRIBE. It processes the filters in order, as if each had its own packet.
func (c *conn) subscribe(p mqtt.Packet) error {
	packet, err := mqtt.ParseSubscribe(p, c.version)
	if err != nil {
		return err
	}
	if err := c.flush(); err != nil { // earlier publishes are routed with the old bindings
		return err
	}
	id, _ := packet.Properties.Number(mqtt.SubscriptionID)
	answer := mqtt.Suback{ID: packet.ID}
	var kept []retained
	var reasons []string
	var fresh []*subscription // subscriptions that get retained messages
	groups := c.session.groups()
	c.Client.PutOffSyncs()
	for _, f := range packet.Filters {
		sub := &subscription{filter: string(f.Name), Options: f.Options, id: id}
		sub.RetainHandling = 0 // applies to this packet only
		if c.bridge {
			sub.NoLocal, sub.RetainAsPublished = true, true
		}
		code, isNew, err := c.add(sub)
		if err != nil {
			var fault *mqtt.Error
			if !errors.As(err, &fault) || fault.Code == mqtt.ProtocolError || fault.Code == mqtt.NotAuthorized && c.server.cfg.Unauthorized == alwaysClose {
				return err
			}
			c.Logger().Warn("subscription refused", "filter", string(f.Name), "error", fault.Error())
			code, reasons = fault.Code, append(reasons, fault.Text)
		} else if sub.group == "" && (f.RetainHandling == 0 || f.RetainHandling == 1 && isNew) {
			fresh = append(fresh, sub)
			for _, record := range c.server.topicsOf(c.Client.VHost()).find(sub.filter) {
				kept = append(kept, retained{record: record, of: sub})
			}
		}
		answer.Codes = append(answer.Codes, code)
	}
	_, err = c.store()                                                                // the session may now have a queue
	if err := cmp.Or(err, c.storeGroups(groups), c.Client.AwaitSyncs()); err != nil { // the reply waits for these syncs
		return err
	}
	if c.version == mqtt.V5 && c.wantsReasons && len(reasons) > 0 {
		answer.Properties = answer.Properties.AppendText(mqtt.ReasonString, []byte(strings.Join(reasons, "; ")))
	}
	c.out.add(c, func(dst []byte) []byte { return mqtt.AppendSuback(dst, c.version, mqtt.SUBACK, &answer) })
	c.listenToSys(fresh)
	c.addRetained(kept)
	return nil
}

// storeGroups writes the shared subscriptions of a stored session to the log if they have changed.
func (c *conn) storeGroups(before []byte) error {
	now := c.session.groups()
	if c.session.expiry == 0 || string(now) == string(before) {
		return nil
	}
	key := schema.MQTTGroups.Key(c.session.key.name)
	if now != nil {
		c.channel.Remember(key, now)
	} else {
		c.channel.Forget(key)
	}
	if err := c.flush(); err != nil {
		return err
	}
	return c.server.broker.AwaitAllSafe()
}

// add creates a subscription, or atomically replaces the one with the same name. An *mqtt.Error applies only to this
// filter, unless it is a protocol error.
func (c *conn) add(sub *subscription) (code mqtt.ReasonCode, isNew bool, err error) {
	group, isShared, valid := parseShared(sub.filter)
	if !isShared {
		valid = validFilter(sub.filter)
	}
	switch {
	case !valid || isShared && len(group.group)+len(group.filter) > maxGroup:
		return 0, false, mqtt.Errorf(mqtt.TopicFilterInvalid, "topic filter %.64q", sub.filter)
	case isShared && sub.NoLocal && !c.bridge:
		return 0, false, mqtt.Errorf(mqtt.ProtocolError, "no local with a shared subscription")
	case isShared:
		sub.group, sub.filter, sub.NoLocal = group.group, group.filter, false
	case isSys(sub.filter) && !c.mayMonitor:
		return 0, false, mqtt.Errorf(mqtt.NotAuthorized, "the $SYS topics need the tag monitoring or administrator")
	}
	s := c.session
	if same := s.subscriptions.named(sub.name()); same != nil && *same == *sub {
		return mqtt.ReasonCode(sub.QoS), false, nil
	}
	before := s.subscriptions.put(sub) // the writer needs it before its first message arrives
	if isShared {
		err = c.joinGroup(sub, before == nil)
	} else {
		err = c.bind(sub, before)
	}
	switch {
	case err == nil && !isShared:
		return mqtt.ReasonCode(sub.QoS), before == nil, c.consume()
	case err == nil:
		return mqtt.ReasonCode(sub.QoS), before == nil, nil
	case before != nil:
		s.subscriptions.put(before)
	default:
		s.subscriptions.remove(sub.name())
	}
	return 0, false, c.filterError(err)
}

// filterError converts a refusal to an error for a single filter.
func (c *conn) filterError(err error) error {
	var refused *refusal.Error
	if errors.As(err, &refused) {
		return refusalError(refused)
	}
	return err
}

// bind binds the session's queue, and declares it first if necessary. before is the subscription being replaced, or nil.
func (c *conn) bind(sub, before *subscription) error {
	s := c.session
	if s.queue == "" {
		d := topology.QueueDeclaration{Name: queueName(s.key.name, storedSuffix), Durable: s.expiry > 0, Exclusive: s.expiry == 0}
		if s.expiry == 0 && sub.QoS == 0 {
			d.Name = queueName(s.key.name, simpleSuffix)
		}
		if _, err := c.Client.DeclareQueue(d); err != nil {
			return err
		}
		s.queue = d.Name
	}
	if err := c.Client.BindQueue(c.server.cfg.Exchange, s.queue, sub.key(), sub.arguments()); err != nil {
		return err
	}
	if before == nil {
		return nil
	}
	return c.unbind(before) // both have the same key, so no message is missed in between
}

func (c *conn) unbind(sub *subscription) error {
	return c.Client.UnbindQueue(c.server.cfg.Exchange, c.session.queue, sub.key(), sub.arguments())
}

// consume starts consuming from the session's queue. The consumer is no-ack if all subscriptions are QoS 0.
func (c *conn) consume() error {
	noAck := c.session.subscriptions.acked == 0
	if c.consumer != nil && c.consumer.NoAck == noAck {
		return nil
	}
	if err := c.Client.MayUse(access.Read, access.Queue(c.session.queue)); err != nil {
		return c.filterError(err)
	}
	if c.consumer != nil {
		c.Client.CancelConsumer(c.consumer)
	}
	consumer, err := c.consumeFrom(c.session.queue, "", noAck)
	c.consumer = consumer
	return c.filterError(err)
}

// consumeFrom starts a consumer. tag is the name of a shared subscription, or empty.
func (c *conn) consumeFrom(name, tag string, noAck bool) (*queue.Consumer, error) {
	consumer := &queue.Consumer{Tag: tag, Session: c.channel.Session, NoAck: noAck}
	consumer.Patience = -1 // no ack timeout: only a reconnect redelivers a message
	if !noAck {
		consumer.Limit = c.out.mu.quota
	}
	return consumer, c.Client.Consume(name, consumer, func() {})
}

// joinGroup makes the client a member of a shared subscription.
func (c *conn) joinGroup(sub *subscription, isNew bool) (err error) {
	if !isNew {
		return nil // only the options changed, and they are per member
	}
	name := groupKey("", sub).name
	if err := cmp.Or(c.Client.MayUse(access.Read, access.Queue(name)), c.Client.MayUse(access.Configure, access.Queue(name))); err != nil {
		return err
	}
	c.server.joinGroup(c.session.key.vhost, sub) // first, so that a departing last member does not delete the queue
	defer func() {
		if err != nil {
			c.server.leaveGroup(c.Client.VHost(), sub)
		}
	}()
	if _, err := c.Client.DeclareQueue(topology.QueueDeclaration{Name: name, Durable: true}); err != nil {
		return err
	}
	whole := subscription{filter: sub.filter, Options: mqtt.Options{QoS: 1}} // the same for all members
	if err := c.Client.BindQueue(c.server.cfg.Exchange, name, whole.key(), whole.arguments()); err != nil {
		return err
	}
	return c.consumeGroup(sub)
}

func (c *conn) consumeGroup(sub *subscription) error {
	consumer, err := c.consumeFrom(groupKey("", sub).name, sub.name(), false)
	if err == nil {
		c.members = append(c.members, consumer)
	}
	return err
}

// unsubscribe handles an UNSUBSCRIBE.
func (c *conn) unsubscribe(p mqtt.Packet) error {
	packet, err := mqtt.ParseSubscribe(p, c.version)
	if err != nil {
		return err
	}
	if err := c.flush(); err != nil {
		return err
	}
	answer := mqtt.Suback{ID: packet.ID}
	groups := c.session.groups()
	c.Client.PutOffSyncs()
	for _, f := range packet.Filters {
		code := mqtt.Success
		if sub := c.session.subscriptions.named(string(f.Name)); sub == nil {
			code = mqtt.NoSubscriptionExisted
		} else if err := c.remove(sub); err != nil {
			var fault *mqtt.Error
			if !errors.As(err, &fault) {
				return err
			}
			code = fault.Code
		}
		answer.Codes = append(answer.Codes, code)
	}
	if err := cmp.Or(c.storeGroups(groups), c.Client.AwaitSyncs()); err != nil { // the reply waits for these syncs
		return err
	}
	c.out.add(c, func(dst []byte) []byte { return mqtt.AppendSuback(dst, c.version, mqtt.UNSUBACK, &answer) })
	return nil
}

// remove ends a subscription. Messages already in the queue are still delivered.
func (c *conn) remove(sub *subscription) error {
	if sub.group != "" {
		if i := slices.IndexFunc(c.members, func(m *queue.Consumer) bool { return m.Tag == sub.name() }); i >= 0 {
			c.Client.CancelConsumer(c.members[i])
			c.members = slices.Delete(c.members, i, i+1)
		}
		c.server.leaveGroup(c.Client.VHost(), sub)
	} else if err := c.unbind(sub); err != nil {
		return c.filterError(err)
	}
	c.session.subscriptions.remove(sub.name())
	return nil
}

// addRetained queues retained messages for sending.
func (c *conn) addRetained(kept []retained) {
	if len(kept) == 0 {
		return
	}
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.out.mu.retained = append(c.out.mu.retained, kept...)
	if !c.out.mu.stuck {
		c.out.writeLocked(c)
	}
}
