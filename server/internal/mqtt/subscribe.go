package mqtt

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// The names of queues, as RabbitMQ has them.
const (
	queuePrefix  = "mqtt-subscription-"
	storedSuffix = "qos1"
	simpleSuffix = "qos0" // of a session that ends with its connection and began with QoS 0
	groupPrefix  = "mqtt-shared-"
)

func queueName(id, suffix string) string { return queuePrefix + id + suffix }

// clientOf is the identifier of the client whose queue has a name, empty if it is no such name.
func clientOf(queue string) string {
	id, ok := strings.CutPrefix(queue, queuePrefix)
	if !ok || !strings.HasSuffix(id, storedSuffix) && !strings.HasSuffix(id, simpleSuffix) {
		return ""
	}
	return id[:len(id)-len(storedSuffix)]
}

func groupKey(vhost string, s *subscription) sessionKey {
	return sessionKey{vhost, groupPrefix + s.group + "/" + s.filter}
}

// The arguments of bindings that are subscriptions.
const (
	argumentOptions = "x-mqtt-subscription-opts"
	argumentFilter  = "x-mqtt-filter" // if the binding key does not tell it
)

// plainArguments are those of most bindings, by QoS. They are shared: a table takes more memory than a binding.
var plainArguments = func() (all [3]amqp.Table) {
	for qos := range uint8(len(all)) {
		all[qos] = (&subscription{filter: "#", Options: mqtt.Options{QoS: qos}}).ownArguments()
	}
	return all
}()

// arguments are those of the subscription's binding.
func (s *subscription) arguments() amqp.Table {
	if s.id == 0 && s.Options == (mqtt.Options{QoS: s.QoS}) && filterOf(s.key()) == s.filter {
		return plainArguments[s.QoS]
	}
	return s.ownArguments()
}

func (s *subscription) ownArguments() amqp.Table {
	options := amqp.Table{"qos": int32(s.QoS), "no-local": s.NoLocal, "retain-as-published": s.RetainAsPublished}
	if s.id != 0 {
		options["id"] = int64(s.id)
	}
	t := amqp.Table{argumentOptions: options}
	if filterOf(s.key()) != s.filter {
		t[argumentFilter] = s.filter
	}
	return t
}

// key is that of the subscription's binding.
func (s *subscription) key() string { return message.BindingKey(s.filter) }

// filterOf makes a filter of a binding key.
func filterOf(key string) string {
	levels := strings.Split(key, ".")
	for i, level := range levels {
		if level == "*" {
			levels[i] = "+"
		}
	}
	return strings.Join(levels, "/")
}

// subscriptionOf reads a binding; ok is false if it is no subscription.
func subscriptionOf(b *router.Binding) (s *subscription, ok bool) {
	options, ok := b.Arguments[argumentOptions].(amqp.Table)
	if !ok {
		return nil, false
	}
	s = &subscription{filter: filterOf(b.Key)}
	if filter, ok := b.Arguments[argumentFilter].(string); ok {
		s.filter = filter
	}
	qos, _ := amqp.Int(options["qos"])
	id, _ := amqp.Int(options["id"])
	s.QoS, s.id = min(uint8(qos), 2), uint32(id)
	s.NoLocal, _ = options["no-local"].(bool)
	s.RetainAsPublished, _ = options["retain-as-published"].(bool)
	return s, validFilter(s.filter)
}

// subscribe handles a SUBSCRIBE: the filters in their order, as if each had its own packet.
func (c *conn) subscribe(p mqtt.Packet) error {
	packet, err := mqtt.ParseSubscribe(p, c.version)
	if err != nil {
		return err
	}
	if err := c.flush(); err != nil { // what was published before goes the old way
		return err
	}
	id, _ := packet.Properties.Number(mqtt.SubscriptionID)
	answer := mqtt.Suback{ID: packet.ID}
	var kept []retained
	var reasons []string
	var fresh []*subscription // get what is retained
	groups := c.session.groups()
	c.client.PutOffSyncs()
	for _, f := range packet.Filters {
		sub := &subscription{filter: string(f.Name), Options: f.Options, id: id}
		sub.RetainHandling = 0 // it is of this packet only
		if c.bridge {
			sub.NoLocal, sub.RetainAsPublished = true, true
		}
		code, isNew, err := c.add(sub)
		if err != nil {
			var fault *mqtt.Error
			if !errors.As(err, &fault) || fault.Code == mqtt.ProtocolError || fault.Code == mqtt.NotAuthorized && c.server.cfg.Unauthorized == alwaysClose {
				return err
			}
			c.logger().Warn("subscription refused", "filter", string(f.Name), "error", fault.Error())
			code, reasons = fault.Code, append(reasons, fault.Text)
		} else if sub.group == "" && (f.RetainHandling == 0 || f.RetainHandling == 1 && isNew) {
			fresh = append(fresh, sub)
			for _, record := range c.server.topicsOf(c.client.VHost()).find(sub.filter) {
				kept = append(kept, retained{record: record, of: sub})
			}
		}
		answer.Codes = append(answer.Codes, code)
	}
	if err := cmp.Or(c.storeGroups(groups), c.client.AwaitSyncs()); err != nil { // the answer stands on these syncs
		return err
	}
	if c.version == mqtt.V5 && c.problems && len(reasons) > 0 {
		answer.Properties = answer.Properties.AppendText(mqtt.ReasonString, []byte(strings.Join(reasons, "; ")))
	}
	c.out.add(c, func(dst []byte) []byte { return mqtt.AppendSuback(dst, c.version, mqtt.SUBACK, &answer) })
	c.listenToSys(fresh)
	c.addRetained(kept)
	return nil
}

// storeGroups brings the shared subscriptions of a stored session to the log, if they are not what they were.
func (c *conn) storeGroups(before []byte) error {
	now := c.session.groups()
	if c.session.expiry == 0 || string(now) == string(before) {
		return nil
	}
	key := stateKey(stateGroups, c.session.key.name)
	if now != nil {
		c.channel.Remember(key, now)
	} else {
		c.channel.Forget(key)
	}
	if err := c.flush(); err != nil {
		return err
	}
	return c.server.broker.Log.AwaitSafe(c.server.broker.Log.Last())
}

// add makes a subscription, or replaces the one of the same name in one step. An *mqtt.Error is of this filter only, unless it is a
// protocol error.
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
	case isSys(sub.filter) && !c.monitors:
		return 0, false, mqtt.Errorf(mqtt.NotAuthorized, "the $SYS topics need the tag monitoring or administrator")
	}
	s := c.session
	if same := s.subscriptions.named(sub.name()); same != nil && *same == *sub {
		return mqtt.ReasonCode(sub.QoS), false, nil
	}
	before := s.subscriptions.put(sub) // the writer must know it before its first message comes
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
	return 0, false, c.ofFilter(err)
}

// ofFilter makes a refusal one of a single filter.
func (c *conn) ofFilter(err error) error {
	var refused *refusal.Error
	if errors.As(err, &refused) {
		return refusedFor(refused)
	}
	return err
}

// bind declares the session's queue if it is the first subscription, and binds it. before is nil, or the one that it replaces.
func (c *conn) bind(sub, before *subscription) error {
	s := c.session
	if s.queue == "" {
		d := topology.QueueDeclaration{Name: queueName(s.key.name, storedSuffix), Durable: s.expiry > 0, Exclusive: s.expiry == 0}
		if s.expiry == 0 && sub.QoS == 0 {
			d.Name = queueName(s.key.name, simpleSuffix)
		}
		if _, err := c.client.DeclareQueue(d); err != nil {
			return err
		}
		s.queue = d.Name
	}
	if err := c.client.BindQueue(c.server.cfg.Exchange, s.queue, sub.key(), sub.arguments()); err != nil {
		return err
	}
	if before == nil {
		return nil
	}
	return c.unbind(before) // of the same key, so nothing is missed between the two
}

func (c *conn) unbind(sub *subscription) error {
	return c.client.UnbindQueue(c.server.cfg.Exchange, c.session.queue, sub.key(), sub.arguments())
}

// consume has the session's queue deliver to the connection. Where no subscription has more than QoS 0 nothing is acknowledged.
func (c *conn) consume() error {
	noAck := c.session.subscriptions.acked == 0
	if c.consumer != nil && c.consumer.NoAck == noAck {
		return nil
	}
	if err := c.client.MayUse(access.Read, access.Queue(c.session.queue)); err != nil {
		return c.ofFilter(err)
	}
	if c.consumer != nil {
		c.client.CancelConsumer(c.consumer)
	}
	consumer, err := c.consumeFrom(c.session.queue, "", noAck)
	c.consumer = consumer
	return c.ofFilter(err)
}

// consumeFrom starts a consumer. tag is the name of a shared subscription, or empty.
func (c *conn) consumeFrom(name, tag string, noAck bool) (*queue.Consumer, error) {
	consumer := &queue.Consumer{Tag: tag, Session: c.channel.Session, NoAck: noAck}
	consumer.Patience = -1 // only a reconnect repeats a message
	if !noAck {
		consumer.Limit = c.out.mu.quota
	}
	return consumer, c.client.Consume(name, consumer, func() {})
}

// joinGroup makes the client a member of a shared subscription.
func (c *conn) joinGroup(sub *subscription, isNew bool) (err error) {
	if !isNew {
		return nil // only its options have changed, which are the member's own
	}
	name := groupKey("", sub).name
	if err := cmp.Or(c.client.MayUse(access.Read, access.Queue(name)), c.client.MayUse(access.Configure, access.Queue(name))); err != nil {
		return err
	}
	c.server.joinGroup(c.session.key.vhost, sub) // first, so that the last member to leave does not take the queue along
	defer func() {
		if err != nil {
			c.server.leaveGroup(c.client.VHost(), sub)
		}
	}()
	if _, err := c.client.DeclareQueue(topology.QueueDeclaration{Name: name, Durable: true}); err != nil {
		return err
	}
	whole := subscription{filter: sub.filter, Options: mqtt.Options{QoS: 1}} // the same for all members
	if err := c.client.BindQueue(c.server.cfg.Exchange, name, whole.key(), whole.arguments()); err != nil {
		return err
	}
	return c.takeFromGroup(sub)
}

func (c *conn) takeFromGroup(sub *subscription) error {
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
	c.client.PutOffSyncs()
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
	if err := cmp.Or(c.storeGroups(groups), c.client.AwaitSyncs()); err != nil { // the answer stands on these syncs
		return err
	}
	c.out.add(c, func(dst []byte) []byte { return mqtt.AppendSuback(dst, c.version, mqtt.UNSUBACK, &answer) })
	return nil
}

// remove ends a subscription. What is in the queue already is still delivered.
func (c *conn) remove(sub *subscription) error {
	if sub.group != "" {
		if i := slices.IndexFunc(c.members, func(m *queue.Consumer) bool { return m.Tag == sub.name() }); i >= 0 {
			c.client.CancelConsumer(c.members[i])
			c.members = slices.Delete(c.members, i, i+1)
		}
		c.server.leaveGroup(c.client.VHost(), sub)
	} else if err := c.unbind(sub); err != nil {
		return c.ofFilter(err)
	}
	c.session.subscriptions.remove(sub.name())
	return nil
}

// recall finds out what the session had subscribed, if it is one from before the last start, and whether its queue is still there.
func (c *conn) recall() (present bool) {
	s, vh := c.session, c.client.VHost()
	if s.queue == "" && s.known {
		return true // it had no subscription
	}
	name := queueName(s.key.name, storedSuffix)
	// A crash may have come while a subscription was replaced. The client had no SUBACK then, so either of the two bindings may stay.
	var twins []*subscription
	defer func() {
		for _, twin := range twins {
			_ = c.unbind(twin) // else it is found again after the next start
		}
	}()
	vh.Topology.RLock()
	defer vh.Topology.RUnlock()
	_, there := vh.Topology.Router.Queue(name)
	if s.known {
		if !there { // somebody has deleted it: the client has to subscribe again
			s.queue = ""
			s.subscriptions.clear()
		}
		return there
	}
	s.known = true
	if !there {
		return true
	}
	s.queue = name
	for b := range vh.Topology.Router.BindingsTo(router.ToQueue, name) {
		if sub, ok := subscriptionOf(&b); ok && b.Source == c.server.cfg.Exchange {
			if twin := s.subscriptions.put(sub); twin != nil {
				twins = append(twins, twin)
			}
		}
	}
	return true
}

// resume sends what the session has not finished, and lets new messages come.
func (c *conn) resume() error {
	s, o := c.session, &c.out
	s.known = true
	if s.queue != "" || len(s.subscriptions.list)+len(s.released)+len(s.retained)+len(s.claimed) > 0 {
		if err := c.begin(); err != nil {
			return err
		}
	}
	o.mu.Lock()
	for _, id := range s.released {
		o.beginLocked(id, sent{qos: 2, released: true})
		o.ackLocked(c, mqtt.Ack{Type: mqtt.PUBREL, ID: id})
	}
	o.mu.Unlock()
	if err := c.repeatClaimed(); err != nil {
		return err
	}
	c.listenToSys(nil)
	for sub := range s.subscriptions.groups {
		if err := c.takeFromGroup(sub); err != nil {
			return err
		}
	}
	if s.queue != "" {
		if err := c.consume(); err != nil {
			return err
		}
	}
	kept := s.retained
	s.retained = nil
	c.addRetained(kept)
	return nil
}

// addRetained has retained messages sent.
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

// keepUnfinished leaves to the session the messages of no queue that its client has not got.
func (c *conn) keepUnfinished() {
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, one := range o.mu.sent {
		if one.claimed {
			c.session.claimed = append(c.session.claimed, id)
		}
		if one.retained.record != 0 && !one.released {
			one.retained.again = true
			c.session.retained = append(c.session.retained, one.retained)
		}
	}
	slices.SortFunc(c.session.retained, func(a, b retained) int { return int(a.record) - int(b.record) })
	c.session.retained = append(c.session.retained, o.mu.retained...)
}

// subscribed finds out how the client wants a message of which w.terms tell: with which QoS and flag, and with which identifiers, which
// are in w.ids then.
func (w *writer) subscribed(d *queue.Delivery, of *subscription) (qos uint8, retain, wanted bool) {
	c, m := w.conn, &w.terms
	w.ids = w.ids[:0]
	add := func(s *subscription) {
		qos, wanted = max(qos, s.QoS), true
		retain = retain || s.RetainAsPublished && m.Retain
		if s.id != 0 {
			w.ids = append(w.ids, s.id)
		}
	}
	if of != nil { // retained
		add(of)
		return qos, true, true
	}
	own := false
	w.wanting = c.appendWanting(w.wanting[:0], d.Consumer.Tag, m.Topic)
	for _, s := range w.wanting {
		if s.NoLocal && m.Origin != 0 && m.Origin == originOf(c.session.key.name) {
			own = true
		} else {
			add(s)
		}
	}
	if wanted || own {
		return qos, retain, wanted
	}
	// No subscription has brought it here, but perhaps a binding that an AMQP program has made, or one that has gone since.
	return 1, false, !m.Exact && m.Topic[0] != '$'
}

// appendWanting appends the subscriptions for which a message has come: the shared one of a name, or without a name all others that match
// its topic. Anybody may call it.
func (c *conn) appendWanting(dst []*subscription, shared string, topic []byte) []*subscription {
	all := &c.session.subscriptions
	all.Lock()
	defer all.Unlock()
	if shared == "" {
		return all.appendMatching(dst, topic)
	}
	if sub := all.named(shared); sub != nil {
		dst = append(dst, sub)
	}
	return dst
}

// stillRetained reports whether a retained message is still that of its topic, and its time is not over.
func (w *writer) stillRetained(p *segment.Publish, r segment.Record) bool {
	now := w.conn.server.broker.Now()
	if !w.terms.Read(p, r, now, false) {
		return false
	}
	vh, topic := w.conn.client.VHost(), string(w.terms.Topic)
	if w.conn.server.topicsOf(vh).record(topic) != r.LSN() {
		return false
	}
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return false
	}
	if ttl := message.ExpirationOf(&header); ttl >= 0 && r.Time()+ttl <= now {
		vh.DropState(topic, r.LSN())
		return false
	}
	return true
}

// String names the subscription for the log.
func (s *subscription) String() string { return fmt.Sprintf("%s with QoS %d", s.name(), s.QoS) }
