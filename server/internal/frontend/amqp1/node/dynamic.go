package node

import (
	"strings"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// dynamicPrefix begins the names of temporary queues and topics.
const dynamicPrefix = "amq.dyn-"

// temporary is a queue or a topic that lasts as long as the link that created it (A1-DYN-02). The zero value is neither.
type temporary struct {
	queue *queue.Queue
	topic string
}

// createTemporary creates the node that a dynamic terminus asks for, and returns the terminus for the answer.
func (c *Client) createTemporary(asked *wire.Terminus, link string) (t temporary, answer wire.Terminus, err error) {
	if has(asked, topicCapabilities...) {
		t.topic = dynamicPrefix + topology.RandomName() // a container id could bring dots and wildcards into the key
		c.registry.addTopic(name{c.vhost, t.topic})
		answer = dynamicTerminus(modeCopy, among(asked, topicCapabilities...)...)
		answer.Address = exchangeAddress(topicExchange, t.topic)
		return t, answer, nil
	}
	t.queue, _, err = c.conn.EnsureQueue(topology.QueueDeclaration{Name: temporaryQueueName(c.container.id, link), Generated: true, Exclusive: true})
	if err != nil {
		return t, answer, err
	}
	answer = dynamicTerminus(modeMove, among(asked, queueCapabilities...)...)
	answer.Address = QueueAddress(t.queue.Name)
	return t, answer, nil
}

// dynamicTerminus describes a node that ends with its link, whatever lifetime the client asked for.
func dynamicTerminus(mode wire.Symbol, capabilities ...wire.Symbol) wire.Terminus {
	const deleteOnClose uint64 = 0x2b
	return wire.Terminus{
		Dynamic: true, ExpiryPolicy: "link-detach", Capabilities: capabilities,
		DynamicNodeProperties: wire.Map{
			{Key: wire.Symbol("lifetime-policy"), Value: wire.Described{Descriptor: deleteOnClose, Value: wire.List{}}},
			{Key: wire.Symbol("supported-dist-modes"), Value: wire.Array{mode}},
		},
	}
}

// temporaryQueueName returns a new name that tells operators whose queue it is, if there is room for that (A1-DYN-01).
func temporaryQueueName(container, link string) string {
	const room = 150
	if len(container)+len(link) >= room {
		return dynamicPrefix + topology.RandomName()
	}
	return dynamicPrefix + container + "-" + link + "-" + topology.RandomName()
}

func checkDynamic(asked *wire.Terminus) error {
	if asked.Address != "" {
		return wire.Errorf(wire.InvalidField, "a dynamic terminus must not have an address")
	}
	return nil
}

// address returns where the node's messages go.
func (t *temporary) address() address {
	if t.queue != nil {
		return address{queue: t.queue.Name}
	}
	return address{exchange: topicExchange, key: t.topic}
}

func (c *Client) deleteTemporary(t *temporary) {
	switch {
	case t.queue != nil:
		c.vhost.DeleteIf(t.queue, func() bool { return true })
	case t.topic != "":
		c.registry.deleteTopic(name{c.vhost, t.topic})
	}
	*t = temporary{}
}

func isTemporaryTopic(a *address) bool {
	return a.exchange == topicExchange && strings.HasPrefix(a.key, dynamicPrefix)
}

func (r *Registry) addTopic(topic name) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.topics[topic] = make(watches)
}

// deleteTopic detaches the subscribers of a temporary topic (A1-DYN-03).
func (r *Registry) deleteTopic(topic name) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for w := range r.mu.topics[topic] {
		w.gone(wire.Errorf(wire.ResourceDeleted, "temporary topic '%s' in vhost '%s' was deleted", topic.text, topic.vhost.Name))
	}
	delete(r.mu.topics, topic)
}

// watchTopic has a subscriber detached when its temporary topic is deleted. It returns false if the topic is missing.
func (r *Registry) watchTopic(w *watch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	subscribers, ok := r.mu.topics[w.of]
	if ok {
		subscribers[w] = struct{}{}
	}
	return ok
}

func (r *Registry) unwatchTopic(w *watch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.topics[w.of], w)
}
