package node

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/filter"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The beginnings of the names of subscriptions' queues (A1-SUB-01 to A1-SUB-04).
const (
	plainPrefix   = "amq.sub-"
	durablePrefix = "jms.durable:"
	sharedPrefix  = "jms.shared:"
)

// partEscaper keeps the parts of a name apart. It escapes line breaks too, because the broker drops them from names.
var partEscaper = strings.NewReplacer("%", "%25", ":", "%3A", "\r", "%0D", "\n", "%0A")

// subscriptionQueue returns the name of the queue of a named subscription (A1-SUB-05). A global one has no client id.
func subscriptionQueue(prefix, clientID, link string) string {
	name, _, _ := strings.Cut(link, "|")
	parts := partEscaper.Replace(clientID) + ":" + partEscaper.Replace(name)
	if len(prefix)+len(parts) > maxName {
		return prefix + "#" + digest(parts)
	}
	return prefix + parts
}

// subscribe prepares the consumer of an exchange.
func (s *Source) subscribe(a *wire.Attach, from *address, gone func(*wire.Error)) error {
	c, asked := s.client, &a.Source.Terminus
	filters, err := filter.Parse(a.Source.Filter, filter.Subscription, c.origin)
	if err != nil {
		return err
	}
	if filters.HasBindingKey { // A1-FILT-09
		if err := checkKey(filters.BindingKey); err != nil {
			return wire.Errorf(wire.InvalidField, "bad binding key in a filter: %v", err)
		}
		from.key = filters.BindingKey
	}
	if isTemporaryTopic(from) {
		w := &watch{name{c.vhost, from.key}, gone}
		if !c.registry.watchTopic(w) {
			return refusal.Errorf(refusal.NotFound, "no temporary topic '%s' in vhost '%s'", from.key, c.vhost.Name)
		}
		s.watch = w
	}
	sub := topology.Subscription{
		Address: s.Terminus.Address, Durable: s.Terminus.Durable != 0, Shared: has(asked, capShared),
		Exchange: from.exchange, Key: from.key, Arguments: filters.Binding, KeyInAddress: from.key != "" && !filters.HasBindingKey,
	}
	clientID := c.container.id
	if has(asked, capGlobal) {
		clientID = ""
	}
	switch {
	case sub.Durable:
		sub.Queue = subscriptionQueue(durablePrefix, clientID, a.Name)
	case sub.Shared:
		sub.Queue = subscriptionQueue(sharedPrefix, clientID, a.Name)
	default:
		sub.Queue = plainPrefix + topology.RandomName()
	}
	s.durable = sub.Durable
	if s.joined, err = c.conn.Subscribe(sub, c.registry); err != nil {
		return err
	}
	s.Queue, s.Stream, s.Quorum = s.joined.Name, s.joined.Stream, s.joined.Quorum
	s.Exclusive = sub.Durable && !sub.Shared && !c.vhost.QueueRules(s.joined).SingleActive // such a queue refuses exclusive consumers
	s.Arguments = amqp.Table{broker.SubscribedExchange: sub.Exchange, broker.SubscribedKey: sub.Key}
	maps.Copy(s.Arguments, filters.Consumer)
	s.Terminus.Filter, s.Terminus.DistributionMode = filters.InForce, modeCopy
	s.Terminus.Capabilities = append(s.Terminus.Capabilities, among(asked, capShared, capGlobal)...)
	if sub.Durable {
		s.Terminus.ExpiryPolicy, s.Terminus.Timeout = "never", 0
	}
	return nil
}

// lookUpSubscription answers a link without a source, by which a client finds a durable subscription to delete it (A1-SUB-07).
func (s *Source) lookUpSubscription(a *wire.Attach) error {
	c := s.client
	clientID, global := c.container.id, slices.Contains(a.DesiredCapabilities, capGlobal) || strings.HasSuffix(a.Name, "|global")
	if global {
		clientID = ""
	}
	q, sub, err := c.conn.FindSubscription(subscriptionQueue(durablePrefix, clientID, a.Name))
	if err != nil {
		return err
	}
	s.found = q
	s.Terminus = &wire.Source{
		Terminus:         wire.Terminus{Address: sub.Address, Durable: 2, ExpiryPolicy: "never", Capabilities: []wire.Symbol{capTopic}},
		DistributionMode: modeCopy, Filter: filter.OfBinding(sub.Arguments),
	}
	if sub.Address == "" && sub.Exchange != "" { // an operator has declared it
		s.Terminus.Address = exchangeAddress(sub.Exchange, sub.Key)
	}
	if sub.Shared {
		s.Terminus.Capabilities = append(s.Terminus.Capabilities, capShared)
	}
	if global {
		s.Terminus.Capabilities = append(s.Terminus.Capabilities, capGlobal)
	}
	return nil
}

func (s *Source) leaveSubscription(closed bool) error {
	c, r, joined, found := s.client, s.client.registry, s.joined, s.found
	s.joined, s.found = nil, nil
	if found != nil && closed {
		return c.conn.Unsubscribe(found, r)
	}
	if joined == nil {
		return nil
	}
	r.leave(joined)
	switch {
	case !s.durable:
		c.vhost.DeleteIf(joined, func() bool { return !r.Joined(joined) && !topology.IsPrepared(joined) })
	case closed:
		err := c.conn.Unsubscribe(joined, r)
		if why, ok := errors.AsType[*refusal.Error](err); !ok || why.Cause != refusal.Locked { // else its other consumers keep it
			return err
		}
	}
	return nil
}

// Join implements [topology.Subscribers].
func (r *Registry) Join(q *queue.Queue) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.subscribers[q]++
}

// Joined implements [topology.Subscribers].
func (r *Registry) Joined(q *queue.Queue) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.subscribers[q] > 0
}

func (r *Registry) leave(q *queue.Queue) {
	r.mu.Lock()
	defer r.mu.Unlock()
	decrement(r.mu.subscribers, q)
}
