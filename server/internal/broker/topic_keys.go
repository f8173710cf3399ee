package broker

import (
	"bytes"
	"slices"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A routing key of the MQTT exchange is a topic with dots for slashes, so it cannot name a topic that contains a dot. Publishers that do
// not speak MQTT have two other ways: a header with the exact topic, or a routing key written with slashes.

// mayNameTopic reports whether a message goes to the MQTT exchange and does not already carry an exact topic.
func (c *Connection) mayNameTopic(p *message.Message) bool {
	exchange := p.Keys.Exchange()
	return len(exchange) > 0 && string(exchange) == c.vhost.broker.state.Control.TopicExchange() && p.Flags&segment.FlagNative == 0
}

// useTopicHeader routes and authorizes a message with a topic header like one that an MQTT client published to that topic.
func useTopicHeader(p *message.Message) {
	if topic := p.HeaderTopic(); topic != nil {
		p.ExtraKeys = [][]byte{[]byte(message.BindingKey(string(topic)))}
	}
}

// addTopicRoute adds the MQTT subscribers of a routing key that is written as a topic. Other queues see the key as it is, as in RabbitMQ,
// unless the message has [message.Message.KeyMayBeTopic].
func (c *Connection) addTopicRoute(p *message.Message, route *state.Route) (*state.Route, error) {
	exchange, topic := p.Keys.Split()
	if bytes.IndexByte(topic, '/') < 0 || !message.ValidTopic(topic) {
		return route, nil
	}
	exact := message.BindingKey(string(topic))
	if !c.mayWriteAsTopic(string(exchange), exact) {
		return route, nil
	}
	control := c.vhost.broker.state.Control
	queues, err := c.queuesFor(p, []byte(exact))
	if err != nil {
		return nil, err
	}
	if !p.KeyMayBeTopic {
		return route.With(c.host, slices.DeleteFunc(queues, func(q *queue.Queue) bool { return !control.IsTopicQueue(q.Name) })), nil
	}
	// The key with dots is ambiguous, so it must not reach MQTT subscribers.
	plain, err := c.queuesFor(p, message.RoutingKey(nil, topic))
	plain = slices.DeleteFunc(plain, func(q *queue.Queue) bool { return control.IsTopicQueue(q.Name) })
	return route.With(c.host, append(queues, plain...)), err
}

// mayWriteAsTopic reports whether the user could publish to a topic as an MQTT client. A permission that excludes "secret.x" must not be
// bypassed with "secret/x".
func (c *Connection) mayWriteAsTopic(exchange, exact string) bool {
	if !c.Permits.RestrictsAnyTopics() || !c.Permits.RestrictsTopics(exchange) {
		return true
	}
	who := c.Permits.Subject()
	if who.Authority != nil {
		return c.Permits.CheckTopic(access.Write, exchange, exact) == nil
	}
	who.ClientID = access.NoClientID
	return c.vhost.broker.Access().CheckTopic(who, access.Write, exchange, exact) == nil
}

// queuesFor returns the queues that a message would reach with another routing key. The caller owns the result.
func (c *Connection) queuesFor(p *message.Message, key []byte) ([]*queue.Queue, error) {
	decision, _, err := c.decide(p, key, nil)
	if err != nil {
		return nil, err
	}
	return slices.Clone(decision.Set.Queues()), nil
}
