package broker

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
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

// addTopicRoute is [intake.Intake.WithTopic] if the user may publish to that topic. A delayed message is refused otherwise, because nothing
// checks the permission when it is due. Errors are *refusal.Error.
func (r *routes) addTopicRoute(p *message.Message, route *state.Route, permits *access.Cache) (*state.Route, error) {
	extended, err := r.intake.WithTopic(r.host, p, route)
	if err != nil {
		return nil, r.refusalFor(err)
	}
	if extended == route && !route.Delayed() {
		return route, nil
	}
	exact := intake.KeyAsTopic(r.host, p)
	if exact == "" {
		return route, nil
	}
	if err = r.vhost.mayWriteAsTopic(permits, string(p.Keys.Exchange()), exact); err == nil {
		return extended, nil
	} else if route.Delayed() {
		return nil, err
	}
	return route, nil
}
