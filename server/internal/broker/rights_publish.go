package broker

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// Permissions are checked before existence (AUTH-02), by the table of chapter 24. All errors are *refusal.Error.

// mayWrite refuses an exchange that the user may not write to, and removes line breaks from its name. The cache never has such a name, so
// only a miss looks for them.
func (r *Rights) mayWrite(p *message.Message) error {
	exchange, key := p.Keys.Split()
	if r.conn.Permits.Remembers(access.Write, access.KindExchange, exchange) {
		return nil
	}
	name := router.CleanName(string(exchange))
	if len(name) < len(exchange) {
		if p.Keys = amqp.MakeKeys(name, string(key)); r.conn.routes.mayNameTopic(p) {
			useTopicHeader(p)
		}
	}
	return r.conn.MayUse(access.Write, access.Exchange(name))
}

// mayWriteTopics refuses routing keys that the user may not write (AUTH-03), including those of CC and BCC (CC-03).
func (r *Rights) mayWriteTopics(p *message.Message, copies [][]byte) error {
	c := r.conn
	if !c.Permits.RestrictsAnyTopics() {
		return nil
	}
	exchange := string(p.Keys.Exchange())
	if !c.RestrictsTopics(exchange) {
		return nil
	}
	check := func(key []byte) error {
		return c.Permits.CheckTopic(access.Write, exchange, string(key))
	}
	if len(p.ExtraKeys) > 0 { // the exact topic
		if err := c.vhost.mayWriteAsTopic(c.Permits, exchange, string(p.ExtraKeys[0])); err != nil {
			return err
		}
	} else if err := check(p.Keys.RoutingKey()); err != nil {
		return err
	}
	for _, key := range copies {
		if err := check(key); err != nil {
			return err
		}
	}
	return nil
}

// checkUser refuses another user's id (PUB-06). Errors are *refusal.Error.
func (r *Rights) checkUser(p *message.Message) error {
	h, name := &p.Header, r.conn.user.Name
	if !h.Has(amqp.PropertyUserID) || string(h.UserID()) == name || r.mayImpersonate() {
		return nil
	}
	return refusal.WrongUserID.Errorf("user_id property set to '%s' but authenticated user was '%s'", h.UserID(), name)
}

func (r *Rights) mayImpersonate() bool {
	if login := r.login.Load(); login.Authority != nil {
		return login.MayImpersonate()
	}
	user, _ := r.conn.vhost.broker.state.Control.State().UserOf(r.conn.user.Identity()) // with the current tags
	return user.MayImpersonate()
}

// mayWriteAsTopic checks that the user could publish to a topic as an MQTT client. A permission that excludes "secret.x" must not be
// bypassed with "secret/x" or with a header.
func (vh *VHost) mayWriteAsTopic(permits *access.Cache, exchange, exact string) error {
	if !permits.RestrictsAnyTopics() || !permits.RestrictsTopics(exchange) {
		return nil
	}
	who := permits.Subject()
	if who.Authority != nil || who.ClientID != "" {
		return permits.CheckTopic(access.Write, exchange, exact)
	}
	who.ClientID = access.NoClientID
	return vh.broker.Access().CheckTopic(who, access.Write, exchange, exact)
}

// mayChooseKeys refuses to give a queue messages with any routing key. A client could do that with a binding, so it needs the same
// permission. Otherwise it could forge topics that it may not publish.
func (r *Rights) mayChooseKeys(queue string) error {
	return r.conn.MayUse(access.Write, access.Queue(queue))
}
