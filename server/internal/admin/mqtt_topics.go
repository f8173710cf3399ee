package admin

import (
	"errors"
	"maps"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// On the MQTT exchange, a routing key or binding key that is written with slashes also stands for a topic or a topic filter. It keeps its
// literal meaning, because AMQP clients may use slashes within a word.

func (r *request) isMQTTExchange(name string) bool {
	return name != "" && name == r.api.Broker.Control().TopicExchange()
}

// typesTopics reports whether the request comes from the console or the command line, or asks to be treated like them. For other tools a
// key means only what it means in RabbitMQ.
func (r *request) typesTopics() bool {
	client := r.Header.Get("X-Requested-With")
	return client == "console" || client == "millrace"
}

// topicKeys returns the further routing keys of a key that is written as a topic.
func (r *request) topicKeys(exchange, key string) [][]byte {
	if !r.typesTopics() || !r.isMQTTExchange(exchange) || !strings.Contains(key, "/") || !message.ValidTopic([]byte(key)) {
		return nil
	}
	return [][]byte{message.RoutingKey(nil, []byte(key)), []byte(message.BindingKey(key))}
}

// filterBinding returns the second binding that is made and removed with a binding whose key is a topic filter.
func (r *request) filterBinding(b router.Binding) (second router.Binding, ok bool) {
	if !r.typesTopics() || !r.isMQTTExchange(b.Source) || !message.IsFilter(b.Key) {
		return b, false
	}
	second = b
	second.Key, second.Arguments = message.BindingKey(b.Key), map[string]any{message.FilterArgument: b.Key}
	maps.Copy(second.Arguments, b.Arguments)
	return second, true
}

// addBinding makes a binding, and its filter binding if it has one.
func (r *request) addBinding(c *topology.Caller, b router.Binding) error {
	bind := c.BindQueue
	if b.DestinationKind == router.ToExchange {
		bind = c.BindExchange
	}
	return r.inBothSpellings(b, func(b router.Binding) error { return bind(b.Source, b.Destination, b.Key, b.Arguments) })
}

// removeBinding is the reverse of addBinding.
func (r *request) removeBinding(c *topology.Caller, b router.Binding) error {
	unbind := c.UnbindQueue
	if b.DestinationKind == router.ToExchange {
		unbind = c.UnbindExchange
	}
	return r.inBothSpellings(b, func(b router.Binding) error { return unbind(b.Source, b.Destination, b.Key, b.Arguments) })
}

// inBothSpellings applies a change to a binding and to its filter binding. It skips the second if topic permissions allow only the first.
func (r *request) inBothSpellings(b router.Binding, change func(router.Binding) error) error {
	err := change(b)
	second, ok := r.filterBinding(b)
	if !ok || err != nil {
		return err
	}
	err = change(second)
	if refused, ok := errors.AsType[*refusal.Error](err); ok && refused.Cause == refusal.Forbidden && !refused.Limit {
		return nil
	}
	return err
}
