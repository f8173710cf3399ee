package mqtt

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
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

// publishOwnWill publishes the will of a connection that is closing, with the permissions of its login. If that fails, the will stays
// in the session, and the next review publishes it.
func (c *conn) publishOwnWill() {
	if !c.server.deleted(c.Client.VHost()) && c.begin() == nil {
		_ = c.withRoom(func() error { return c.sendWill(c.session) })
	}
}

// resumeOwner returns the login that the will of an absent client is published with. A will without a delay was due when its
// connection ended, while its login was still valid, so only a delayed will expires with the login.
func (s *Server) resumeOwner(one *session) (access.Login, error) {
	if one.will.delay > 0 && one.will.owner.Expired(s.broker.TimeOfDay().Now()) {
		return access.Login{}, broker.LoginExpired
	}
	login, err := s.broker.Control().ResumeClient(one.will.owner, one.key.vhost.Name)
	login.ClientID = one.key.name
	return login, err
}

// dropWill removes a will that cannot be published.
func (s *Server) dropWill(one *session, why error) {
	s.logger.Warn("will not published",
		"client", one.key.name, "vhost", one.key.vhost.Name, "user", one.will.owner.Name, "topic", string(one.will.Topic), "error", why)
	one.will, one.dirty = nil, true
}

// publishWill publishes the will of an absent client, with the permissions that its owner has now. After an error the session still has
// the will.
func (s *Server) publishWill(one *session) error {
	login, err := s.resumeOwner(one)
	if errors.Is(err, access.ErrUnavailable) {
		return err
	} else if err != nil {
		s.dropWill(one, err)
		return nil
	}
	c := &conn{server: s, version: mqtt.V5}
	c.Config = &frontend.Config{Logger: s.logger} // it has no socket, and only logs
	vh := one.key.vhost
	// A will is no client, so connection limits do not apply. The user's permissions do.
	if c.Client, err = s.broker.ConnectOperator(broker.UserOf(login), vh.Name, silent{c}); err != nil {
		return err
	}
	defer c.Client.Gone()
	defer c.Client.Close()
	c.Client.CountAs(queue.MQTT50)
	if c.Client.VHost() != vh {
		return topology.Gone(vh.Name)
	}
	c.Client.Permits = access.NewCache(s.broker.Control(), login.In(vh.Name))
	if c.channel, err = c.Client.OpenSession(1); err != nil {
		return err
	}
	defer c.channel.Close()
	return c.sendWill(one)
}

// sendWill logs a will and its removal from the session's record as one batch, so a crash neither loses nor repeats it. A will that the
// broker refuses is dropped. After an error the session still has its will.
func (c *conn) sendWill(one *session) error {
	defer c.releaseStaged()
	w := one.will
	if w.Retain {
		w.topic.mu.Lock()
		defer w.topic.mu.Unlock()
		one.unretainOutdatedWill()
	}
	m := w.message()
	c.lastInput = c.server.broker.Now() // the message expiry starts now
	if fault := c.admitRetained(&m); fault != nil {
		c.publishUnretained(&m, fault)
	}
	if _, err := c.stage(&m); err != nil {
		c.server.dropWill(one, err)
		return nil
	}
	one.will, one.dirty = nil, true
	change := one.record()
	if change.Value != nil {
		c.channel.Remember(change.Key, change.Value)
	} else {
		c.channel.Forget(change.Key)
	}
	if err := c.Client.Flush(); err != nil {
		c.Client.Drop()
		one.will = w
		return err
	}
	if m.Retain {
		w.topic.changed.Store(w.date) // outdates only the wills of clients that left earlier
	}
	one.stored, one.dirty = change.Value != nil, false
	return nil
}

// silent is the sink of a connection that only publishes a will. It is hidden from operators.
type silent struct{ *conn }

// Facts implements [broker.Sink].
func (silent) Facts() *broker.Facts { return nil }

// CloseConnection implements [broker.Sink]. The connection is too short-lived to need closing.
func (silent) CloseConnection(*refusal.Error) {}
