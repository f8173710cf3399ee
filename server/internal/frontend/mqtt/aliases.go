package mqtt

import (
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// topicAliases holds the topic aliases that the server has assigned.
type topicAliases struct {
	most   int
	topics []string // alias i+1 stands for topics[i]
	used   []uint64 // clock at each alias's last use
	clock  uint64

	assigned atomic.Int32 // len(topics), for other goroutines
}

// name returns the topic and properties to send for a message. A new topic gets a free alias if there is one, and
// otherwise takes over the least recently used alias.
func (n *topicAliases) name(topic []byte, p mqtt.Properties) ([]byte, mqtt.Properties) {
	n.clock++
	for i := range n.topics {
		if n.topics[i] == string(topic) {
			n.used[i] = n.clock
			return nil, p.AppendNumber(mqtt.TopicAlias, uint32(i+1))
		}
	}
	at := len(n.topics)
	if at < n.most {
		n.topics, n.used = append(n.topics, ""), append(n.used, 0)
		n.assigned.Add(1)
	} else {
		at = slices.Index(n.used, slices.Min(n.used))
	}
	n.topics[at], n.used[at] = string(topic), n.clock
	return topic, p.AppendNumber(mqtt.TopicAlias, uint32(at+1))
}

// resolveAlias resolves the topic alias of a publish, or records it if the publish also has a topic.
func (c *conn) resolveAlias(m *mqtt.Publish) error {
	if c.version != mqtt.V5 || len(m.Properties) == 0 {
		return nil
	}
	alias, ok := m.Properties.Number(mqtt.TopicAlias)
	if !ok {
		return nil
	}
	if alias == 0 || int(alias) > c.server.cfg.TopicAliases {
		return mqtt.Errorf(mqtt.TopicAliasInvalid, "topic alias %d is out of range; the maximum is %d", alias, c.server.cfg.TopicAliases)
	}
	if len(m.Topic) > 0 {
		for len(c.aliases) < int(alias) {
			c.aliases = append(c.aliases, "")
		}
		c.aliases[alias-1] = string(m.Topic[:min(len(m.Topic), maxTopic+1)]) // a topic that is too long stays too long
		return nil
	}
	if int(alias) > len(c.aliases) || c.aliases[alias-1] == "" {
		return mqtt.Errorf(mqtt.ProtocolError, "topic alias %d is not defined", alias)
	}
	m.Topic = []byte(c.aliases[alias-1])
	return nil
}
