package access

import (
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/refusal"
)

// TopicQueues names the queues that hold the subscriptions of clients with an identifier (MQTT). Those clients are checked for each topic
// that they receive. Other clients and the API take messages without that check, so they need a permission for all topics to use such a
// queue.
type TopicQueues struct {
	Exchange string   // the topic exchange
	Prefixes []string // of the queues' names
}

// TopicExchange returns the exchange of the [TopicQueues].
func (c *Control) TopicExchange() string { return c.topicQueues.Exchange }

// IsTopicQueue reports whether a queue is one of the [TopicQueues].
func (c *Control) IsTopicQueue(name string) bool {
	return slices.ContainsFunc(c.topicQueues.Prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// NoClientID is a client identifier that no topic can contain. With it, topic permissions apply to a subject as to an MQTT client.
const NoClientID = "\x00"

// checkTopicQueue refuses an operation on one of the [TopicQueues], or on an MQTT bridge's set-aside queue, that would bypass
// the subject's topic permissions.
func (c *Cache) checkTopicQueue(o Operation, r Resource) error {
	t := &c.control.topicQueues
	if c.all || c.who.ClientID != "" || r.Kind != KindQueue || !c.control.IsTopicQueue(r.Name) && !aside.IsMQTTQueue(r.Name) {
		return nil
	}
	allowed := c.allowsAllTopics(Read, t.Exchange)
	switch o {
	case Read:
		allowed = allowed && c.permission.check(c.who, Read, Exchange(t.Exchange)) == nil
	case Write: // a binding from another exchange can bring any topic
		allowed = allowed && c.allowsAllTopics(Write, t.Exchange)
	}
	if allowed {
		return nil
	}
	return refusal.Errorf(refusal.Forbidden, "%s access to queue '%s' in vhost '%s' refused for user '%s': it needs access to all topics of exchange '%s'",
		o, r.Name, c.who.VHost, c.who.User, t.Exchange)
}

// matchAll lists the patterns that are known to permit every topic. Testing the key "#" is not enough: ^(?!secret) matches it.
var matchAll = []string{".*", "^.*", ".*$", "^.*$", "^"}

// allowsAllTopics reports whether the subject may write, or read, every topic of an exchange.
func (c *Cache) allowsAllTopics(o Operation, exchange string) bool {
	if c.who.Authority != nil {
		return c.who.Authority.AllowsTopic(c.who.VHost, o, exchange, "#")
	}
	p := c.topicPermission(exchange)
	return p == nil || slices.Contains(matchAll, [...]string{Write: p.Write, Read: p.Read}[o])
}

// ReadsAllTopics reports whether CheckTopic is known to permit reading any topic of an exchange. It never asks another authority.
func (c *Cache) ReadsAllTopics(exchange string) bool {
	return c.who.Authority == nil && c.allowsAllTopics(Read, exchange)
}
