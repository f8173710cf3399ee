package mqtt

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// maxReasons is the number of refused filters in one SUBSCRIBE that are logged and explained to the client.
const maxReasons = 8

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
	var searches newSearches
	var reasons []string
	var fresh []*subscription // subscriptions that get retained messages
	groups, kept := c.session.groups(), c.server.topicsOf(c.Client.VHost())
	c.Client.PutOffSyncs()
	for _, f := range packet.Filters {
		sub := &subscription{filter: string(f.Name), Options: f.Options, id: id}
		sub.RetainHandling = 0 // applies to this packet only
		if c.bridge {
			sub.NoLocal, sub.RetainAsPublished = true, true
		}
		var code mqtt.ReasonCode
		var isNew bool
		var err error
		if f.RetainHandling != 2 && kept.len() > 0 {
			err = c.checkSearch(sub, &searches)
		}
		if err == nil {
			code, isNew, err = c.add(sub)
		}
		if err != nil {
			var fault *mqtt.Error
			if !errors.As(err, &fault) || fault.Code == mqtt.ProtocolError || fault.Code == mqtt.NotAuthorized && c.server.cfg.Unauthorized == alwaysClose {
				return err
			}
			if code = fault.Code; len(reasons) < maxReasons {
				c.Logger().Warn("subscription refused", "filter", string(f.Name[:min(len(f.Name), 2*maxTopic)]), "error", fault.Error())
				reasons = append(reasons, fault.Text)
			}
		} else if sub.group == "" && (f.RetainHandling == 0 || f.RetainHandling == 1 && isNew) {
			fresh = append(fresh, sub)
			c.Client.VHost().AwaitStateWatchers() // kept must have all that the log has before the binding; the queue gets the rest
			if newest := kept.newestRecord(); newest != 0 {
				searches.add(search{of: sub, upTo: newest})
			}
		}
		answer.Codes = append(answer.Codes, code)
	}
	c.oweSearches(searches.list)
	if err := c.storeSubscriptions(groups); err != nil {
		return err
	}
	if c.version == mqtt.V5 && c.wantsReasons && len(reasons) > 0 {
		answer.Properties = c.reasonString(strings.Join(slices.Compact(reasons), "; "), len(answer.Codes))
	}
	c.out.add(c, func(dst []byte) []byte { return mqtt.AppendSuback(dst, c.version, mqtt.SUBACK, &answer) })
	c.listenToSys(fresh)
	c.startBacklog(nil, &searches)
	return nil
}

// storeSubscriptions logs what a SUBSCRIBE or UNSUBSCRIBE has changed besides bindings, and waits for the syncs that its reply stands on.
// before is the earlier result of [session.groups]. A session that ends with its connection stores its groups too, so that the start
// after a crash can tell a group that has lost its last member from an imported one.
func (c *conn) storeSubscriptions(before []byte) error {
	s := c.session
	s.recount()
	now := s.groups()
	regrouped := !bytes.Equal(now, before)
	if !regrouped && !s.dirty {
		return c.Client.AwaitSyncs()
	}
	err := c.withRoom(func() error {
		if err := s.store(); err != nil || !regrouped {
			return err
		}
		return s.key.vhost.StoreState(broker.StateChange{Key: schema.MQTTGroups.Key(s.key.name), Value: now})
	})
	return cmp.Or(err, c.server.broker.AwaitAllSafe(), c.Client.AwaitSyncs())
}

// add creates a subscription, or atomically replaces the one with the same name. An *mqtt.Error applies only to this
// filter, unless it is a protocol error.
func (c *conn) add(sub *subscription) (code mqtt.ReasonCode, isNew bool, err error) {
	group, isShared, valid := topicfilter.ParseShared(sub.filter)
	if !isShared {
		valid = topicfilter.Valid(sub.filter)
	}
	switch {
	case !valid || isShared && len(group.Group)+len(group.Filter) > maxGroup:
		return 0, false, mqtt.Errorf(mqtt.TopicFilterInvalid, "invalid topic filter %.64q", sub.filter)
	case isShared && sub.NoLocal && !c.bridge:
		return 0, false, mqtt.Errorf(mqtt.ProtocolError, "No Local is not allowed on a shared subscription")
	case isShared:
		sub.group, sub.filter, sub.NoLocal = group.Group, group.Filter, false
	case isSys(sub.filter) && !c.maySeeSys():
		return 0, false, mqtt.Errorf(mqtt.NotAuthorized, "$SYS topics require the tag monitoring or administrator")
	}
	s := c.session
	if same := s.subscriptions.named(sub.name()); same != nil && *same == *sub && c.subscribed(sub) && c.maySubscribe([]*subscription{sub}) == nil {
		return mqtt.ReasonCode(sub.QoS), false, nil
	}
	if !isShared && s.queue == "" {
		if name := findQueue(s.key); name != "" { // it was imported or restored during this connection
			s.queue, s.durable, s.dirty = name, true, true
			c.loadSubscriptions()
		}
	}
	if s.subscriptions.named(sub.name()) == nil {
		if err := c.checkSubscription(sub); err != nil {
			return 0, false, err
		}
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

// filterError converts a refusal to an error for a single filter. At the end of a term it ends the connection instead, so that the client
// asks the next leader.
func (c *conn) filterError(err error) error {
	if err != nil && c.server.termEnding() {
		return shuttingDown
	}
	if refused, ok := errors.AsType[*refusal.Error](err); ok {
		return refusalError(refused)
	}
	return err
}

// subscribed reports whether a subscription of the session is in effect. An operator may have removed its binding.
func (c *conn) subscribed(sub *subscription) bool {
	if sub.group != "" {
		return c.memberIndex(sub) >= 0 && c.Client.VHost().HasBinding(c.groupBinding(sub))
	}
	return c.consumer != nil && c.Client.VHost().HasBinding(sub.binding(c.server.cfg.Exchange, c.session.queue))
}

// loadSubscriptions reads the session's own subscriptions from the bindings of its queues. The session must not have any yet.
func (c *conn) loadSubscriptions() {
	s := c.session
	if !s.durable {
		return
	}
	var queues []string
	for _, suffix := range queueSuffixes {
		if q := storedQueue(s.key.vhost, queueName(s.key.name, suffix)); q != nil {
			queues = append(queues, q.Name)
		}
	}
	for _, sub := range subscriptionsOf(c.bindingsOf(queues), s.queue) {
		s.subscriptions.put(sub)
	}
}

// classicQueue holds the arguments that ask for a classic queue.
var classicQueue = amqp.Table{"x-queue-type": "classic"}

// declare declares a classic queue, whatever the virtual host's default type. A quorum queue would reorder messages by priority, and a
// stream would not remove them. Arguments take memory in each queue, so they name the type only if they have to.
func (c *conn) declare(d topology.QueueDeclaration) error {
	if c.Client.VHost().DefaultType().String() != "classic" {
		d.Arguments = classicQueue
	}
	_, err := c.Client.DeclareQueue(d)
	return err
}

// bind binds the session's queue, and declares it first if necessary. before is the subscription being replaced, or nil.
func (c *conn) bind(sub, before *subscription) error {
	defer c.openFilters()()
	s := c.session
	if s.queue == "" {
		d := topology.QueueDeclaration{Name: queueName(s.key.name, storedSuffix), Durable: s.expiry > 0, Exclusive: s.expiry == 0}
		if s.expiry == 0 && sub.QoS == 0 {
			d.Name = queueName(s.key.name, simpleSuffix)
		}
		if err := c.declare(d); err != nil {
			return err
		}
		s.queue, s.durable, s.dirty = d.Name, d.Durable, d.Durable
	}
	b := sub.binding(c.server.cfg.Exchange, s.queue)
	if err := c.Client.BindQueue(b.Source, b.Destination, b.Key, b.Arguments); err != nil || before == nil {
		return err
	}
	// All have the same key, so no message is missed in between.
	return c.unbind(slices.DeleteFunc(before.bindings(b.Source, s.queue), func(old router.Binding) bool { return old.Same(&b) }))
}

func (c *conn) unbind(bindings []router.Binding) error {
	defer c.openFilters()()
	for _, b := range bindings {
		if err := c.Client.UnbindQueue(b.Source, b.Destination, b.Key, b.Arguments); err != nil {
			return err
		}
	}
	return nil
}

// consume starts consuming from the session's queues. The consumer is no-ack if there are subscriptions, and all are QoS 0.
func (c *conn) consume() error {
	s, before := c.session, c.consumer
	noAck := s.subscriptions.acked == 0 && s.subscriptions.own() > 0
	if before != nil && before.NoAck == noAck {
		return nil
	}
	consumer, err := c.consumeFrom(s.queue, "", noAck)
	if err != nil {
		return c.filterError(err)
	}
	if c.consumer = consumer; before != nil {
		c.Client.CancelConsumer(before) // only now, or an imported auto-delete queue would be deleted
		return nil
	}
	if second := queueName(s.key.name, simpleSuffix); s.durable && second != s.queue && storedQueue(s.key.vhost, second) != nil {
		if consumer, err = c.consumeFrom(second, "", false); err == nil {
			c.members = append(c.members, consumer)
		}
	}
	return c.filterError(err)
}

// consumeFrom starts a consumer. tag is the name of a shared subscription, or empty.
func (c *conn) consumeFrom(name, tag string, noAck bool) (*queue.Consumer, error) {
	if err := c.Client.MayUse(access.Read, access.Queue(name)); err != nil {
		return nil, err
	}
	// The queue may be a quorum queue that was imported. MQTT repeats a message however often the connection is lost.
	consumer := &queue.Consumer{Tag: tag, Session: c.channel.Session, NoAck: noAck, NeverFails: true}
	consumer.AckTimeout = -1 // no ack timeout: only a reconnect redelivers a message
	if !noAck {
		consumer.Limit = c.out.mu.quota
	}
	if state := c.session.sensor.Load(); state != nil {
		consumer.UseCredit()
		consumer.SetCredit(creditOf(state))
	}
	return consumer, c.Client.Consume(name, consumer, func() {})
}

// joinGroup makes the client a member of a shared subscription. Options are per member, so a change of them changes no binding.
func (c *conn) joinGroup(sub *subscription, isNew bool) (err error) {
	name := sub.groupQueue()
	if err := cmp.Or(c.Client.MayUse(access.Read, access.Queue(name)), c.Client.MayUse(access.Configure, access.Queue(name))); err != nil {
		return err
	}
	if isNew {
		c.server.joinGroup(c.Client.VHost(), sub) // first, so that a departing last member does not delete the queue
		defer func() {
			if err != nil {
				c.server.leaveGroup(c.Client.VHost(), sub)
			}
		}()
	}
	if err := c.bindGroup(sub); err != nil || c.memberIndex(sub) >= 0 {
		return err
	}
	return c.consumeGroup(sub)
}

// groupBinding returns the binding of a shared subscription's queue. It is the same for all members.
func (c *conn) groupBinding(sub *subscription) router.Binding {
	whole := subscription{filter: sub.filter, Options: mqtt.Options{QoS: 1}}
	return whole.binding(c.server.cfg.Exchange, sub.groupQueue())
}

// bindGroup binds the queue of a shared subscription, and declares it if it is missing. An existing queue keeps its type and arguments.
func (c *conn) bindGroup(sub *subscription) error {
	b := c.groupBinding(sub)
	if storedQueue(c.Client.VHost(), b.Destination) == nil {
		if err := c.declare(topology.QueueDeclaration{Name: b.Destination, Durable: true}); err != nil {
			return err
		}
	}
	return c.Client.BindQueue(b.Source, b.Destination, b.Key, b.Arguments)
}

// repairGroups brings back the queues and bindings that the session's groups lost while the client was away.
func (c *conn) repairGroups() error {
	c.Client.PutOffSyncs()
	for sub := range c.session.subscriptions.groups {
		if !c.Client.VHost().HasBinding(c.groupBinding(sub)) {
			if err := c.skipRefused(sub, c.bindGroup(sub)); err != nil {
				return err
			}
		}
	}
	return c.Client.AwaitSyncs()
}

// consumeGroups starts the consumers of a resumed session's shared subscriptions.
func (c *conn) consumeGroups() error {
	for sub := range c.session.subscriptions.groups {
		if err := c.skipRefused(sub, c.consumeGroup(sub)); err != nil {
			return err
		}
	}
	return nil
}

// skipRefused logs a refusal to resume a shared subscription, and returns any other error. The client must still get its other
// messages. Its next CONNECT or SUBSCRIBE tries again.
func (c *conn) skipRefused(sub *subscription, err error) error {
	if _, refused := errors.AsType[*refusal.Error](err); !refused {
		return err
	}
	c.Logger().Warn("shared subscription not resumed", "filter", sub.name(), "error", err)
	return nil
}

func (c *conn) consumeGroup(sub *subscription) error {
	consumer, err := c.consumeFrom(sub.groupQueue(), sub.name(), false)
	if err == nil {
		c.members = append(c.members, consumer)
	}
	return err
}

// memberIndex returns the index of a shared subscription's consumer in c.members, or -1.
func (c *conn) memberIndex(sub *subscription) int {
	name := sub.name()
	return slices.IndexFunc(c.members, func(m *queue.Consumer) bool { return m.Tag == name })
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
	if err := c.storeSubscriptions(groups); err != nil {
		return err
	}
	c.out.add(c, func(dst []byte) []byte { return mqtt.AppendSuback(dst, c.version, mqtt.UNSUBACK, &answer) })
	return nil
}

// remove ends a subscription. Messages already in the queue are still delivered.
func (c *conn) remove(sub *subscription) error {
	if sub.group != "" {
		if i := c.memberIndex(sub); i >= 0 {
			c.Client.CancelConsumer(c.members[i])
			c.members = slices.Delete(c.members, i, i+1)
		}
		c.server.leaveGroup(c.Client.VHost(), sub)
	} else if err := c.unbind(sub.bindings(c.server.cfg.Exchange, c.session.queue)); err != nil {
		return c.filterError(err)
	}
	c.session.subscriptions.remove(sub.name())
	return nil
}
