package broker

import (
	"bytes"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A routing key of the MQTT exchange is a topic with dots for slashes, so it cannot name a topic that contains a dot. Publishers that do
// not speak MQTT have two other ways: a header with the exact topic, or a routing key written with slashes.

// mayNameTopic reports whether a message goes to the MQTT exchange and does not already carry an exact topic.
func (r *routes) mayNameTopic(p *message.Message) bool {
	return r.toTopicExchange(p.Keys) && !p.FromMQTT()
}

func (r *routes) toTopicExchange(keys amqp.Keys) bool {
	exchange := keys.Exchange()
	return len(exchange) > 0 && string(exchange) == r.vhost.broker.state.Control.TopicExchange()
}

// useTopicHeader routes and authorizes a message with a topic header like one that an MQTT client published to that topic.
func useTopicHeader(p *message.Message) {
	if topic := p.HeaderTopic(); topic != nil {
		p.ExtraKeys = [][]byte{[]byte(message.BindingKey(string(topic)))}
	}
}

// addTopicRoute adds the MQTT subscribers of a routing key that is written as a topic, if the user may publish to that topic. Other queues
// see the key as it is, as in RabbitMQ, unless the message has [message.Message.KeyMayBeTopic].
func (r *routes) addTopicRoute(p *message.Message, route *state.Route, permits *access.Cache) (*state.Route, error) {
	exchange, topic := p.Keys.Split()
	if bytes.IndexByte(topic, '/') < 0 || !message.ValidTopic(topic) {
		return route, nil
	}
	exact := message.BindingKey(string(topic))
	extended, err := r.withSubscribers(p, route, exact)
	if err == nil && p.KeyMayBeTopic {
		extended, err = r.withOtherQueues(p, extended, []byte(exact), message.RoutingKey(nil, topic))
	}
	if err != nil || extended == route || r.vhost.mayWriteAsTopic(permits, string(exchange), exact) != nil {
		return route, err
	}
	return extended, nil
}

// routeAndSet identifies a route that was extended by the subscribers in a set of queues.
type routeAndSet struct {
	route *state.Route
	set   *router.Set[*queue.Queue]
}

// withSubscribers adds the MQTT queues of a topic to a route. The result is reused within a batch, because each new route with many queues
// costs a record.
func (r *routes) withSubscribers(p *message.Message, route *state.Route, exact string) (*state.Route, error) {
	decision, cached, err := r.decide(p, []byte(exact), nil)
	if err != nil || len(decision.Set.Queues()) == 0 {
		return route, err
	}
	key := routeAndSet{route, decision.Set}
	if extended := r.extended[key]; extended != nil {
		return extended, nil
	}
	control := r.vhost.broker.state.Control
	extended := route.With(r.host, slices.DeleteFunc(slices.Clone(decision.Set.Queues()), func(q *queue.Queue) bool { return !control.IsTopicQueue(q.Name) }))
	if cached {
		if r.extended == nil {
			r.extended = make(map[routeAndSet]*state.Route)
		}
		r.extended[key] = extended
	}
	return extended, nil
}

// withOtherQueues adds the queues that are not MQTT's and that one of the keys reaches.
func (r *routes) withOtherQueues(p *message.Message, route *state.Route, keys ...[]byte) (*state.Route, error) {
	control := r.vhost.broker.state.Control
	for _, key := range keys {
		decision, _, err := r.decide(p, key, nil)
		if err != nil {
			return nil, err
		}
		route = route.With(r.host, slices.DeleteFunc(slices.Clone(decision.Set.Queues()), func(q *queue.Queue) bool { return control.IsTopicQueue(q.Name) }))
	}
	return route, nil
}
