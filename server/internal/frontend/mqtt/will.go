package mqtt

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// message converts the will to a PUBLISH.
func (w *will) message() mqtt.Publish {
	m := mqtt.Publish{QoS: w.QoS, Retain: w.Retain, Topic: w.Topic, Payload: w.Payload}
	for p := range w.Properties.All() {
		if p.ID != mqtt.WillDelay {
			m.Properties = m.Properties.AppendProperty(p)
		}
	}
	return m
}

// publishOwnWill publishes the will of a connection that is closing.
func (c *conn) publishOwnWill() {
	m := c.session.will.message()
	c.session.will = nil
	c.lastInput = c.server.broker.Now() // the message expiry starts now
	err := c.begin()
	if err == nil {
		_, err = c.stage(&m)
	}
	if err != nil {
		c.Logger().Warn("will not published", "topic", string(m.Topic), "error", err)
		return
	}
	if err := c.flush(); err != nil {
		c.Logger().Warn("will not published", "topic", string(m.Topic), "error", err)
	}
}

// publishWill publishes the will of an offline session, as the user who set it.
func (s *Server) publishWill(one *session) {
	w := one.will
	one.will = nil
	c := &conn{server: s, lastInput: s.broker.Now(), version: mqtt.V5}
	c.Config = &frontend.Config{Logger: s.logger} // it has no socket, and only logs
	refused := func(err error) {
		s.logger.Warn("will not published", "client", one.key.name, "vhost", one.key.vhost, "user", w.user, "topic", string(w.Topic), "error", err)
	}
	user := broker.UserOf(access.Login{User: access.User{Name: w.user}, ClientID: one.key.name})
	var err error
	if c.Client, err = s.broker.Connect(user, one.key.vhost, silent{c}); err != nil {
		refused(err)
		return
	}
	defer c.Client.Gone()
	defer c.Client.Close()
	if c.channel, err = c.Client.OpenSession(1); err != nil {
		refused(err)
		return
	}
	defer c.channel.Close()
	m := w.message()
	if _, err = c.stage(&m); err == nil {
		if one.expiry > 0 && one.stored != nil { // stored atomically with the will's publish
			one.stored = one.record()
			c.channel.Remember(schema.MQTTSession.Key(one.key.name), one.stored)
		}
		err = c.Client.Flush()
	}
	if err != nil {
		refused(err)
	}
}

// silent is the sink of a connection that only publishes a will. It is hidden from operators.
type silent struct{ *conn }

// Facts implements [broker.Sink].
func (silent) Facts() *broker.Facts { return nil }

// CloseConnection implements [broker.Sink]. The connection is too short-lived to need closing.
func (silent) CloseConnection(*refusal.Error) {}
