package mqtt

import (
	"strings"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// Queue names, as in RabbitMQ.
const (
	queuePrefix  = "mqtt-subscription-"
	storedSuffix = "qos1"
	simpleSuffix = "qos0" // for a session that ends with its connection and first subscribed with QoS 0
	groupPrefix  = "mqtt-shared-"
)

func queueName(id, suffix string) string { return queuePrefix + id + suffix }

// clientOf returns the client identifier in the name of a session queue, or "" for any other name.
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

// The binding arguments that mark a binding as a subscription.
const (
	argumentOptions = "x-mqtt-subscription-opts"
	argumentFilter  = "x-mqtt-filter" // set if the filter cannot be derived from the binding key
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

// subscriptionOf converts a binding to a subscription; ok is false if the binding is not one.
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
