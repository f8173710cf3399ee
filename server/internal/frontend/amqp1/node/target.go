package node

import (
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Target is where a publisher's link leads.
type Target struct {
	Terminus  *wire.Target // for the answer
	Anonymous bool         // each message names its own address

	client    *Client
	address   address // of an anonymous link: the last message's
	route     Route
	watch     *watch // nil unless the link leads to a queue
	temporary temporary

	// The last address of an anonymous link, as it was written. It is valid unless to is empty.
	to      string
	toTopic bool
	foundAt uint64 // 1 + the topology's generation when its queue was last found
}

// Decides reports whether the link carries only the decisions of transactional messages.
func (t *Target) Decides() bool {
	return !t.Anonymous && t.address.exchange == router.TransactionExchange
}

// Route says how to publish a message.
type Route struct {
	Keys   amqp.Keys // valid until the next call of [Target.Route]
	Topic  bool      // a message that reaches no queue is accepted (A1-JMS-11)
	Origin string    // to be stored with the message for no-local subscriptions; empty if it can reach none
}

// OpenTarget resolves the target of a publisher's link. gone is called at most once, and not after [Target.Close], if the link must be
// detached. Any goroutine may call it with any lock held, so it must not block or call this package.
func (c *Client) OpenTarget(a *wire.Attach, gone func(*wire.Error)) (*Target, error) {
	if a.Target == nil { // A1-BAD-07
		return nil, wire.Errorf(wire.InvalidField, "a sending link needs a target; leave only its address out to route by each message's 'to'")
	}
	asked := &a.Target.Terminus
	t := &Target{client: c, Terminus: &wire.Target{Terminus: *asked}}
	t.Terminus.Capabilities, t.Terminus.DynamicNodeProperties = among(asked, kindCapabilities...), nil
	var err error
	topic := has(asked, topicCapabilities...)
	switch {
	case asked.Dynamic:
		// Write permission is left to the first message: JMS clients only hold this link, and publish on others.
		if err = checkDynamic(asked); err == nil {
			t.temporary, t.Terminus.Terminus, err = c.createTemporary(asked, a.Name)
		}
		t.address = t.temporary.address()
	case asked.Address == "":
		t.Anonymous = true
		return t, nil
	default:
		if t.address, err = c.parse(asked); err == nil {
			err = c.checkTarget(&t.address)
		}
	}
	if err == nil && t.address.queue != "" && !isReplyAddress(t.address.queue) {
		if t.watch = (&watch{name{c.vhost, t.address.queue}, gone}); !c.registry.watchQueue(t.watch) {
			err = c.vhost.NoQueue(t.address.queue)
		}
	}
	if err != nil {
		return nil, err
	}
	t.setRoute(topic)
	return t, nil
}

// parse parses the address of a link.
func (c *Client) parse(t *wire.Terminus) (address, error) {
	a, err := parseAddress(t.Address, has(t, topicCapabilities...), &c.cfg)
	if err != nil {
		return a, wire.Errorf(wire.InvalidField, "bad address '%s': %v", excerpt(t.Address), err)
	}
	return a, nil
}

// checkTarget refuses an address that the user may not publish to, or that is missing (A1-LINK-18, A1-ADDR-08). As in RabbitMQ, topic
// permissions are checked only for each message.
func (c *Client) checkTarget(a *address) error {
	if err := c.conn.MayUse(access.Write, access.Exchange(a.exchange)); err != nil {
		return err
	}
	if a.queue != "" {
		if c.vhost.AwaitsReplies(a.queue) {
			return nil
		}
		_, err := c.findOrCreate(a)
		return err
	}
	switch x, ok := c.vhost.ExchangeNamed(a.exchange); {
	case a.exchange == router.TransactionExchange:
	case !ok:
		return c.vhost.NoExchange(a.exchange)
	case x.Internal:
		return c.vhost.InternalExchange(a.exchange)
	}
	return nil
}

// isReplyAddress reports whether a queue's name is one of direct reply-to (A1-DYN-04).
func isReplyAddress(queue string) bool { return strings.HasPrefix(queue, broker.ReplyTo+".") }

// setRoute computes the route of t.address.
func (t *Target) setRoute(topic bool) {
	a, key := &t.address, t.address.key
	if a.queue != "" {
		key = a.queue
	}
	t.route = Route{Keys: amqp.AppendShortstr(amqp.AppendShortstr(t.route.Keys[:0], a.exchange), key)}
	if a.exchange != "" {
		t.route.Topic, t.route.Origin = topic, t.client.origin
	}
}

// Route returns the route of a message. It needs no flush, and does not allocate while the address stays the same.
func (t *Target) Route(s *wire.Sections) (Route, error) {
	if !t.Anonymous && !t.address.bySubject {
		return t.route, nil
	}
	var p wire.Properties
	if err := p.Decode(s.Properties); err != nil {
		return Route{}, err
	}
	if t.Anonymous {
		if err := t.follow(p[wire.To], s.MessageAnnotations.Content()); err != nil {
			return Route{}, err
		}
	}
	if t.address.bySubject { // A1-V1-02, A1-V1-06
		subject, _ := p[wire.Subject].Text()
		if len(subject) > maxName {
			return Route{}, wire.Errorf(wire.InvalidField, "the subject is the routing key, and must not be longer than %d bytes", maxName)
		}
		exchange := t.route.Keys[:1+len(t.address.exchange)]
		t.route.Keys = append(append(exchange, byte(len(subject))), subject...)
	}
	return t.route, nil
}

// The values of the annotation x-opt-jms-dest that mean a topic (A1-ANON-05).
const (
	jmsTopic          = 1
	jmsTemporaryTopic = 3
)

// follow points an anonymous link at a message's address (A1-ANON-01 to A1-ANON-05).
func (t *Target) follow(to, annotations wire.Value) error {
	c := t.client
	text, _ := to.Text()
	if len(text) == 0 {
		return wire.Errorf(wire.PreconditionFailed, "anonymous terminus requires 'to' address to be set")
	}
	kind, _ := annotations.Lookup("x-opt-jms-dest").Int()
	if topic := kind == jmsTopic || kind == jmsTemporaryTopic; string(text) != t.to || topic != t.toTopic {
		to := string(text)
		a, err := parseAddress(to, topic, &c.cfg)
		if err != nil {
			return wire.Errorf(wire.PreconditionFailed, "bad 'to' address string: %s (%v)", excerpt(to), err)
		}
		t.to, t.toTopic, t.address, t.foundAt = to, topic, a, 0
		t.setRoute(topic)
	}
	if !t.address.creates || isReplyAddress(t.address.queue) {
		return nil // the broker finds out what is missing
	}
	if generation := 1 + c.vhost.TopologyGeneration(); generation != t.foundAt {
		if err := c.checkTarget(&t.address); err != nil {
			return err
		}
		t.foundAt = generation
	}
	return nil
}

// Close deletes the temporary queue or topic that the link created. A second call does nothing.
func (t *Target) Close() {
	if t.watch != nil {
		t.client.registry.unwatchQueue(t.watch)
		t.watch = nil
	}
	t.client.deleteTemporary(&t.temporary)
}

// findOrCreate returns the queue of an address, whatever its arguments. It declares a missing one if the address allows that (A1-V1-11).
func (c *Client) findOrCreate(a *address) (*queue.Queue, error) {
	if q := c.vhost.QueueNamed(a.queue); q != nil {
		return q, nil
	}
	if !a.creates || c.cfg.NoAutoCreate || state.IsReserved(a.queue) {
		return nil, c.vhost.NoQueue(a.queue)
	}
	q, _, err := c.conn.EnsureQueue(topology.QueueDeclaration{Name: a.queue, Durable: true, Arguments: topology.JMSQueueArguments()})
	if Condition(err) != nil {
		if q := c.vhost.QueueNamed(a.queue); q != nil { // another client has just declared it differently
			return q, nil
		}
	}
	return q, err
}
