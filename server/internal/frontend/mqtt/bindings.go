package mqtt

import (
	"cmp"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// Queue names, as in RabbitMQ.
const (
	queuePrefix  = schema.MQTTQueuePrefix
	storedSuffix = schema.MQTTStoredSuffix
	simpleSuffix = "qos0" // for a session that ends with its connection and first subscribed with QoS 0
	groupPrefix  = schema.MQTTSharedPrefix
)

// queueSuffixes lists the queues that a session may have, the preferred one first. Only a session imported from RabbitMQ has both.
var queueSuffixes = [...]string{storedSuffix, simpleSuffix}

func queueName(id, suffix string) string { return schema.MQTTQueue(id, suffix) }

// clientOf returns the client identifier in the name of a session queue, or "" for any other name.
func clientOf(queue string) string {
	id, ok := strings.CutPrefix(queue, queuePrefix)
	if !ok || !strings.HasSuffix(id, storedSuffix) && !strings.HasSuffix(id, simpleSuffix) {
		return ""
	}
	return id[:len(id)-len(storedSuffix)]
}

// groupQueue returns the name of a shared subscription's queue.
func (s *subscription) groupQueue() string { return schema.MQTTSharedQueue(s.group, s.filter) }

// The binding arguments that mark a binding as a subscription.
const (
	argumentOptions = "x-mqtt-subscription-opts"
	argumentFilter  = message.FilterArgument // set if the filter cannot be derived from the binding key
)

// plainArguments holds the arguments of most bindings, by QoS. They are shared because a table takes more memory than a binding.
var plainArguments = func() (all [3]amqp.Table) {
	for qos := range uint8(len(all)) {
		all[qos] = (&subscription{filter: "#", Options: mqtt.Options{QoS: qos}}).ownArguments()
	}
	return all
}()

// arguments returns the arguments of the subscription's binding.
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

// key returns the subscription's binding key.
func (s *subscription) key() string { return message.BindingKey(s.filter) }

// filterOf converts a binding key to a topic filter.
func filterOf(key string) string {
	levels := strings.Split(key, ".")
	for i, level := range levels {
		if level == "*" {
			levels[i] = "+"
		}
	}
	return strings.Join(levels, "/")
}

// subscriptionOf converts a binding of a session's queue to a subscription; ok is false if no filter has the binding's key. A binding
// without options has the QoS in its queue's name. RabbitMQ makes such bindings for clients of MQTT 3.
func subscriptionOf(b *router.Binding) (s *subscription, ok bool) {
	s = &subscription{filter: filterOf(b.Key)}
	if filter, ok := b.Arguments[argumentFilter].(string); ok {
		s.filter = filter
	}
	if options, ok := b.Arguments[argumentOptions].(amqp.Table); ok {
		qos, _ := amqp.Int(options["qos"])
		id, _ := amqp.Int(options["id"])
		s.QoS, s.id = min(uint8(qos), 2), uint32(id)
		s.NoLocal, _ = options["no-local"].(bool)
		s.RetainAsPublished, _ = options["retain-as-published"].(bool)
	} else if strings.HasSuffix(b.Destination, storedSuffix) {
		s.QoS = 1
	}
	_, isShared, _ := topicfilter.ParseShared(s.filter)
	return s, topicfilter.Valid(s.filter) && !isShared && s.key() == b.Key
}

// subscriptionsOf converts the bindings of a session's queues to one subscription for each filter. Several bindings can have one filter:
// an import adds its own, and a crash can leave the old binding beside the one that replaces it. A binding that the session has made
// then gives the options. own is the queue that the session binds.
func subscriptionsOf(bindings []router.Binding, own string) []*subscription {
	var all []*subscription
	byFilter := make(map[string]*subscription)
	for _, b := range bindings {
		sub, ok := subscriptionOf(&b)
		if !ok {
			continue
		}
		usual := sub.binding(b.Source, own)
		first := byFilter[sub.filter]
		switch {
		case first == nil:
			first = sub
			all, byFilter[sub.filter] = append(all, sub), sub
		case usual.Same(&b):
			first.Options, first.id, first.others = sub.Options, sub.id, new(first.bindings(b.Source, own))
		}
		if !usual.Same(&b) {
			first.others = cmp.Or(first.others, new([]router.Binding))
			*first.others = append(*first.others, b)
		}
	}
	return all
}

// binding returns the binding that the session makes for the subscription.
func (s *subscription) binding(exchange, queue string) router.Binding {
	return router.Binding{Source: exchange, Destination: queue, DestinationKind: router.ToQueue, Key: s.key(), Arguments: s.arguments()}
}

// bindings returns all bindings that the subscription may have.
func (s *subscription) bindings(exchange, queue string) []router.Binding {
	all := []router.Binding{s.binding(exchange, queue)}
	if s.others != nil {
		all = append(all, *s.others...)
	}
	return all
}
