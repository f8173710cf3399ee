package model

import (
	"maps"
	"slices"
	"strings"
)

// TopicExchange is the exchange that has the topics of MQTT.
const TopicExchange = "amq.topic"

// Subscription marks the binding of an MQTT subscription.
const Subscription = "x-mqtt-subscription-opts"

// Session is an MQTT session.
type Session struct {
	ID            string
	Stored        bool // it outlives its connection
	Connection    *Connection
	Subscriptions map[string]int // QoS by filter, shared ones too
	Unreleased    *Message       // a message of QoS 2 whose PUBREL the client has not sent

	host  *Host
	queue *Queue // nil before the first subscription that is not shared
}

// Connection is what an MQTT client says in CONNECT, and how it behaves.
type Connection struct {
	V5         bool
	CleanStart bool
	Stored     bool
	Lazy       bool     // it does not acknowledge the messages of its session's queue
	Will       *Message // nil for none
	RetainWill bool
}

// FromTopic returns a message as an MQTT client publishes it.
func FromTopic(topic string, qos int, body string) Message {
	return Message{Exchange: TopicExchange, Key: strings.ReplaceAll(topic, "/", "."), Topic: topic, QoS: qos, Persistent: qos > 0, Body: body}
}

// AsMQTT returns the topic and the highest QoS with which a message reaches MQTT clients.
func (m *Message) AsMQTT() (topic string, qos int) {
	if m.Persistent {
		qos = max(1, m.QoS)
	}
	if strings.ReplaceAll(m.Topic, "/", ".") == m.Key { // a new routing key is a new topic
		return m.Topic, qos
	}
	return strings.ReplaceAll(m.Key, ".", "/"), qos
}

// PublishMQTT publishes a message of FromTopic. A retained message without a body clears its topic.
func (h *Host) PublishMQTT(m Message, retain bool) Outcome {
	outcome := h.Publish(m)
	refused := slices.ContainsFunc(h.deaths, func(d death) bool { return d.refused })
	h.unspecifiedIf(refused && !outcome.Stored, "the model does not tell a publisher where its dead letter has gone")
	if retain {
		h.unspecifiedIf(outcome.Refused, "a refused message may be retained")
		h.log[len(h.log)-1].retained = true
		if h.Retained[m.Topic] = h.log[len(h.log)-1]; m.Body == "" {
			delete(h.Retained, m.Topic)
		}
	}
	return outcome
}

// RefusesOnce reports whether a message of QoS 2 from a 5.0 client reaches no queue, because one of them is full.
func (h *Host) RefusesOnce(m Message, retain bool) bool {
	full := slices.DeleteFunc(h.route(&m), func(q *Queue) bool { return q.isDuplicate(&m, nil) || q.takes(&m) })
	if len(full) == 0 {
		return false
	}
	h.unspecifiedIf(retain || slices.ContainsFunc(full, (*Queue).deadLettersRefused), "a refused message may be retained or dead-lettered")
	m.uncertain = true
	h.store(m, nil)
	return true
}

// Connect connects a client that is not connected, and reports whether its session was present.
func (h *Host) Connect(id string, c Connection) (present bool) {
	if s := h.Sessions[id]; s != nil && c.CleanStart {
		s.end()
	}
	s, present := h.Sessions[id]
	if !present {
		s = &Session{ID: id, host: h, Subscriptions: map[string]int{}}
		h.Sessions[id] = s
	}
	s.Connection, s.Stored = &c, c.Stored
	for _, filter := range slices.Sorted(maps.Keys(s.Subscriptions)) {
		h.declareGroup(filter) // it may have been deleted
	}
	return present
}

// Disconnect ends the connection. If it is lost, the will is published.
func (s *Session) Disconnect(lost bool) {
	c := s.Connection
	s.host.broker.effects.Unsynced = true
	if lost && c.Will != nil {
		for _, q := range s.host.route(c.Will) {
			s.host.unspecifiedIf(slices.Contains(q.subscribers(), s), "a will may be sent to the connection that is ending")
		}
	}
	s.host.unspecifiedIf(s.holds() && (s.queue.Delays(Fail) || s.queue.Delays(Requeue)), "the end of an MQTT connection may delay a retry")
	if s.Connection = nil; s.queue != nil {
		s.queue.release()
	}
	if !s.Stored {
		s.end()
	}
	if lost && c.Will != nil {
		will := *c.Will
		will.uncertain = true
		s.host.PublishMQTT(will, c.RetainWill)
	}
}

// TakeOver ends the connection because its client connects again.
func (s *Session) TakeOver() {
	s.host.unspecifiedIf(s.Connection.Will != nil || s.holds() && s.queue.Drops(), "the end of a connection races with the next one")
	s.Disconnect(true)
}

func (s *Session) end() {
	delete(s.host.Sessions, s.ID)
	if s.queue != nil && s.queue.exists() {
		s.queue.Delete()
	}
	for _, filter := range slices.Sorted(maps.Keys(s.Subscriptions)) {
		s.host.dropUnusedGroup(filter)
	}
}

// groupOf returns the queue and the topic filter of a shared subscription. The queue is empty for other subscriptions.
func groupOf(filter string) (queue, topics string) {
	rest, shared := strings.CutPrefix(filter, "$share/")
	if !shared {
		return "", filter
	}
	_, topics, _ = strings.Cut(rest, "/")
	return "mqtt-shared-" + rest, topics
}

func subscriptionBinding(queue, topics string) Binding {
	return Binding{Source: TopicExchange, Destination: queue, Key: strings.NewReplacer("/", ".", "+", "*").Replace(topics), Marker: Subscription}
}

func matchFilter(filter, topic string) bool {
	return matchWords(strings.Split(filter, "/"), strings.Split(topic, "/"), "+")
}

// Subscribe adds a subscription or changes its QoS. One that is not shared brings the retained messages.
func (s *Session) Subscribe(filter string, qos int) {
	h := s.host
	h.unspecifiedIf(s.holds(), "a message may be sent again with its old or its new QoS")
	s.Subscriptions[filter] = qos
	if h.declareGroup(filter) {
		return
	}
	if s.queue == nil {
		d := Declaration{Name: "mqtt-subscription-" + s.ID + "qos1", Type: Classic, Durable: s.Stored, Exclusive: !s.Stored}
		if !s.Stored && qos == 0 {
			d.Name = "mqtt-subscription-" + s.ID + "qos0"
		}
		s.queue = h.DeclareQueue(d)
		s.queue.session = s
	}
	h.addBinding(subscriptionBinding(s.queue.Name, filter))
	for _, m := range Sorted(h.Retained) {
		if matchFilter(filter, m.Topic) {
			h.deliver(Delivery{Entry: Entry{Message: m}, Clients: []string{s.ID}, QoS: min(qos, m.QoS), Retain: true})
		}
	}
}

// Unsubscribe removes a subscription that the session has.
func (s *Session) Unsubscribe(filter string) {
	s.host.unspecifiedIf(s.holds(), "a message may be sent again with its old or its new QoS")
	delete(s.Subscriptions, filter)
	if name, _ := groupOf(filter); name == "" {
		s.host.Unbind(subscriptionBinding(s.queue.Name, filter))
	}
	s.host.dropUnusedGroup(filter)
}

func (s *Session) holds() bool { return s.queue != nil && len(s.queue.Ready()) < len(s.queue.Entries) }

// declareGroup makes sure that a shared subscription has its queue. It returns false for other subscriptions.
func (h *Host) declareGroup(filter string) bool {
	name, topics := groupOf(filter)
	if name == "" {
		return false
	}
	if h.Queues[name] == nil {
		h.DeclareQueue(Declaration{Name: name, Type: Classic, Durable: true})
	}
	h.addBinding(subscriptionBinding(name, topics))
	return true
}

// endSubscribers disconnects the clients of a deleted queue, and ends the session that owned it.
func (q *Queue) endSubscribers() {
	for _, s := range q.subscribers() {
		q.host.unspecifiedIf(s.Connection.Will != nil, "a will races with a deletion")
		s.Disconnect(false)
	}
	if s := q.session; s != nil && q.host.Sessions[s.ID] == s {
		s.end()
	}
}

// adopt makes a session for a queue that an import or an undo has declared. former is the session that had it; nil for a shared queue.
func (h *Host) adopt(q *Queue, former *Session) {
	if former == nil {
		h.unspecifiedIf(len(q.subscribers()) > 0, "members may notice the queue at any time")
		return
	}
	h.unspecifiedIf(h.Sessions[former.ID] != nil || len(former.Subscriptions) == 0, "the client may find its session present or not")
	q.session = &Session{ID: former.ID, Stored: true, Subscriptions: maps.Clone(former.Subscriptions), host: h, queue: q}
	h.Sessions[former.ID] = q.session
	h.unspecifiedIf(former.Unreleased != nil, "an undo may bring packet identifiers back")
}

// dropUnusedGroup deletes the queue of a shared subscription that has no member left.
func (h *Host) dropUnusedGroup(filter string) {
	for _, s := range h.Sessions {
		if _, member := s.Subscriptions[filter]; member {
			return
		}
	}
	if name, _ := groupOf(filter); h.Queues[name] != nil {
		h.Queues[name].Delete()
	}
}

// OfMQTT reports whether the queue belongs to a session or to a shared subscription.
func (q *Queue) OfMQTT() bool { return strings.HasPrefix(q.Name, "mqtt-") }

// subscribers returns the connected sessions that read the queue.
func (q *Queue) subscribers() (all []*Session) {
	if !q.OfMQTT() {
		return nil
	}
	for _, s := range Sorted(q.host.Sessions) {
		_, member := s.Subscriptions["$share/"+strings.TrimPrefix(q.Name, "mqtt-shared-")]
		if s.Connection != nil && (s.queue == q || member) {
			all = append(all, s)
		}
	}
	return all
}

// mqttPrefetch is the default of --mqtt-prefetch.
const mqttPrefetch = 100

// sendToSubscriber delivers a message over MQTT. Members of a shared subscription must not be lazy.
func (q *Queue) sendToSubscriber(seq Seq) {
	h, subscribers := q.host, q.subscribers()
	d := Delivery{Entry: q.hold(seq), QoS: -1}
	topic, qos := d.AsMQTT()
	for _, s := range subscribers {
		d.Clients = append(d.Clients, s.ID)
	}
	if s := subscribers[0]; s.queue == q {
		for filter, granted := range s.Subscriptions {
			if matchFilter(filter, topic) {
				d.QoS = max(d.QoS, min(qos, granted))
			}
		}
		h.unspecifiedIf(d.QoS < 0, "no subscription matches the topic")
		h.unspecifiedIf(len(q.Entries) >= mqttPrefetch, "the client's window is full")
	} else {
		_, topics := groupOf("$share/" + strings.TrimPrefix(q.Name, "mqtt-shared-"))
		h.unspecifiedIf(!matchFilter(topics, topic), "no subscription matches the topic")
	}
	h.deliver(d)
	if d.QoS <= 0 || !subscribers[0].Connection.Lazy {
		q.finish(seq)
	}
}
