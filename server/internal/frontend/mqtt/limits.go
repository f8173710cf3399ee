package mqtt

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Sessions and retained messages count towards the memory of their virtual host: see [state.Memory]. Package state counts the keys of
// client state, and the queues and bindings. This file counts what a session holds besides, and checks all growth before it is logged.
//
// Something new is refused at the limit. An existing session may go on working within the margin above it.

// Estimates of memory in bytes, without names and payloads. TestEstimatesMatchTheHeap checks them.
const (
	sessionBytes      = 330
	willBytes         = 240
	willTopicBytes    = 200 // for a retained will
	subscriptionBytes = 250 // with its part of the index
	memberBytes       = 700 // a shared subscription, with its consumer
)

const (
	// maxShared limits the shared subscriptions of a session. Each change logs all of them.
	maxShared = 1000
	// maxUserProperties and maxPropertyBytes limit the properties of a message, which are copied for each subscriber.
	maxUserProperties = message.MaxUserProperties
	maxPropertyBytes  = 256 << 10
)

// quotaError converts the refusal of a memory account, which may be nil.
func quotaError(err error) *mqtt.Error {
	if refused, ok := errors.AsType[*refusal.Error](err); ok {
		return refusalError(refused)
	}
	return nil
}

func (s *subscription) size() int {
	if s.group != "" {
		return memberBytes + 2*len(s.group) + 2*len(s.filter)
	}
	return subscriptionBytes + len(s.filter)
}

// footprint is the memory of a session in the two accounts of its virtual host, in bytes.
type footprint struct{ objects, clients int32 }

// add adds memory that outlasts the connection if lasts is true.
func (f *footprint) add(bytes int, lasts bool) {
	if lasts {
		f.objects += int32(bytes)
	} else {
		f.clients += int32(bytes)
	}
}

// baseFootprint returns the footprint of a session without subscriptions. w may be nil. A session that ends with its connection is part of
// the connection's own estimate.
func baseFootprint(id string, expiry uint32, w *will) (f footprint) {
	if expiry > 0 {
		f.add(sessionBytes+len(id), true)
	}
	if w != nil {
		lasts := expiry > 0 && w.delay > 0
		f.add(willBytes+len(w.Topic)+len(w.Payload)+len(w.Properties)+len(w.owner.Name)+len(w.owner.Rights), lasts)
		if w.Retain || w.topic != nil {
			f.add(willTopicBytes+len(w.Topic), lasts)
		}
	}
	return f
}

// recount updates the accounts after the session has changed. The caller owns the session.
func (s *session) recount() {
	now, memory := baseFootprint(s.key.name, s.expiry, s.will), s.key.vhost.Memory
	now.add(int(s.subscriptions.ownBytes), false) // they are loaded from the bindings for each connection
	now.add(int(s.subscriptions.sharedBytes), s.expiry > 0)
	now.add(s.owed.size(), false)
	now.add(sensorSize(s.sensor.Load()), true)
	if grown := now.objects - s.countedObjects.Swap(now.objects); grown != 0 {
		memory.Objects.Add(int64(grown))
	}
	if grown := now.clients - s.countedClients; grown != 0 {
		memory.Clients.Add(int64(grown))
		s.countedClients = now.clients
	}
}

// checkSession refuses a CONNECT if the virtual host has no memory for its session or its will, which may be nil.
func (c *conn) checkSession(id string, expiry uint32, w *will) error {
	vh, need := c.Client.VHost(), baseFootprint(id, expiry, w)
	if w != nil {
		if err := checkPropertyLimits(w.Properties); err != nil {
			return err
		}
	}
	if err := vh.Memory.Clients.Check(int64(need.clients)); err != nil || need.objects == 0 {
		return err
	}
	var has int32
	c.server.mu.Lock()
	if one := c.server.mu.sessions[sessionKey{vh, id}]; one != nil {
		has = one.countedObjects.Load()
	}
	c.server.mu.Unlock()
	switch {
	case has == 0:
		return vh.Memory.Objects.Check(int64(need.objects) + state.KeyBytes(len(id)))
	case has < need.objects:
		return vh.Memory.Objects.CheckMargin()
	}
	return nil
}

// checkSubscription refuses a new subscription if the session or its virtual host has too many.
func (c *conn) checkSubscription(sub *subscription) error {
	s, memory := c.session, c.Client.VHost().Memory
	switch most := c.server.cfg.MaxSubscriptions; {
	case len(s.subscriptions.list) >= most:
		return mqtt.Errorf(mqtt.QuotaExceeded, "mqtt-max-subscriptions (%d) is reached", most)
	case sub.group != "" && s.subscriptions.shared >= maxShared:
		return mqtt.Errorf(mqtt.QuotaExceeded, "the limit of %d shared subscriptions in a session is reached", maxShared)
	}
	s.recount()
	if sub.group != "" && s.expiry > 0 {
		return c.filterError(memory.Objects.Check(int64(sub.size())))
	}
	return c.filterError(memory.Clients.Check(int64(sub.size())))
}

// checkPropertyLimits refuses a message with too many properties. Errors are *refusal.Error.
func checkPropertyLimits(all mqtt.Properties) error {
	const smallest = 5 // bytes of a user property
	if len(all) <= maxUserProperties*smallest {
		return nil
	}
	if len(all) > maxPropertyBytes {
		return refusal.AtLimit(refusal.Precondition, "the limit of %d bytes of properties in a message is exceeded", maxPropertyBytes)
	}
	n := 0
	for p := range all.All() {
		if p.ID == mqtt.UserProperty {
			n++
		}
	}
	if n > maxUserProperties {
		return refusal.AtLimit(refusal.Precondition, "the limit of %d user properties in a message is exceeded", maxUserProperties)
	}
	return nil
}

// admitRetained refuses a message that would add a retained topic beyond a limit. Replacing or clearing one is always allowed.
func (c *conn) admitRetained(m *mqtt.Publish) *mqtt.Error {
	if !m.Retain || len(m.Payload) == 0 {
		return nil
	}
	vh, most := c.Client.VHost(), c.server.cfg.MaxRetained
	kept, bytes := c.server.topicsOf(vh), state.KeyBytes(len(m.Topic))
	// While the count is limited, or memory is short, the staged messages decide too. They may set or clear topics.
	for flush := most > 0; ; flush = true {
		if flush && c.flushBatch() == nil { // the next flush reports any error
			c.releaseStaged()
		}
		if kept.record(string(m.Topic)) != 0 {
			return nil
		}
		if most > 0 && kept.len() >= most {
			return mqtt.Errorf(mqtt.QuotaExceeded, "mqtt-max-retained (%d) is reached", most)
		}
		err := vh.Memory.Objects.Reserve(bytes)
		if err == nil {
			c.publisher().staged += bytes
		}
		if err == nil || flush {
			return quotaError(err)
		}
	}
}

// publishUnretained clears the retain flag of a message whose sender cannot be told that a limit refuses it.
func (c *conn) publishUnretained(m *mqtt.Publish, why *mqtt.Error) {
	m.Retain = false
	c.drop(why.Text+": the message is delivered to current subscribers but not retained", m.Topic)
}

// admitPacketID refuses a QoS 2 message if there is no memory to store its packet identifier.
func (c *conn) admitPacketID(m *mqtt.Publish) *mqtt.Error {
	if m.QoS != 2 || c.session.expiry == 0 {
		return nil
	}
	objects, bytes := c.Client.VHost().Memory.Objects, state.KeyBytes(len(c.session.key.name))
	if err := objects.CheckMargin(); err != nil {
		return quotaError(err)
	}
	objects.Add(bytes)
	c.publisher().staged += bytes
	return nil
}

// releaseStaged gives back the memory that was reserved for staged keys. The log has them now, and they count by themselves, or they have
// been dropped.
func (c *conn) releaseStaged() {
	if p := c.published; p != nil && p.staged != 0 {
		c.Client.VHost().Memory.Objects.Add(-p.staged)
		p.staged = 0
	}
}

// publisher returns the state that only publishers need, and creates it on first use.
func (c *conn) publisher() *published {
	if c.published == nil {
		c.published = &published{}
	}
	return c.published
}
