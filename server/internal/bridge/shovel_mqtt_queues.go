package bridge

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/bridge/mqttlink"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// mqttQueues names the queues in which an MQTT bridge's outgoing messages wait: its session's, and one for each shared subscription.
type mqttQueues struct {
	session string // it exists only if a subscription is not shared
	own     []spec.TopicRule
	shared  []topicfilter.Shared
}

func newMQTTQueues(clientID string, out []spec.TopicRule) mqttQueues {
	q := mqttQueues{session: schema.MQTTQueue(clientID, schema.MQTTStoredSuffix), own: slices.DeleteFunc(slices.Clone(out), spec.TopicRule.IsShared)}
	for _, filter := range mqttlink.Filters(spec.Shared(out)) {
		s, _, _ := topicfilter.ParseShared(filter) // package spec has checked it
		q.shared = append(q.shared, s)
	}
	return q
}

// all returns the names of the queues. It returns at least one.
func (q *mqttQueues) all() (names []string) {
	if len(q.own) > 0 || len(q.shared) == 0 {
		names = append(names, q.session)
	}
	for _, s := range q.shared {
		names = append(names, schema.MQTTSharedQueue(s.Group, s.Filter))
	}
	return names
}

// of returns the queue to which a retry must return a message, so that it crosses the bridge.
func (q *mqttQueues) of(topic []byte) string {
	isOwn := slices.ContainsFunc(q.own, func(r spec.TopicRule) bool { return topicfilter.Matches(r.Filter, topic) })
	for _, s := range q.shared {
		if !isOwn && topicfilter.Matches(s.Filter, topic) {
			return schema.MQTTSharedQueue(s.Group, s.Filter)
		}
	}
	return q.session
}
