package broker

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// What a client may do is asked for before what exists (AUTH-02), by the table of chapter 24. All errors are
// *refusal.Error.

// MayConsume refuses another consumer on a channel that has enough (CONS-09), or one of a queue that the
// client may not read. count is asked if there is a limit.
func (r *Rights) MayConsume(queue string, count func() int) error {
	if limits := r.conn.vhost.broker.limits.Load(); limits.ConsumersPerChannel > 0 {
		if err := limits.CheckConsumer(count()); err != nil {
			return err
		}
	}
	return r.conn.MayUse(access.Read, access.Queue(router.CleanName(queue)))
}

// MayStay refuses a connection whose user may not enter its virtual host any more (CONN-10).
func (r *Rights) MayStay() error {
	if r.login.Load().MayEnter(r.conn.vhost.broker.state.Control.State(), r.conn.vhost.Name) {
		return nil
	}
	return mayNotEnter(r.conn.user.Name, r.conn.vhost.Name)
}

// mayWrite refuses to publish to an exchange. Most messages go where one has just gone. A name with a line break is
// never remembered, so it is only looked for where something is looked up anyway; the message goes on without it.
func (r *Rights) mayWrite(p *message.Message) error {
	exchange, key := p.Keys.Split()
	if r.conn.Permits.Remembers(access.Write, access.KindExchange, exchange) {
		return nil
	}
	name := router.CleanName(string(exchange))
	if len(name) < len(exchange) {
		if p.Keys = amqp.MakeKeys(name, string(key)); r.conn.mayNameTopic(p) {
			useTopicHeader(p)
		}
	}
	return r.conn.MayUse(access.Write, access.Exchange(name))
}

// mayWriteTopics refuses routing keys that the client may not write (AUTH-03), those of copies among them
// (CC-03).
func (r *Rights) mayWriteTopics(p *message.Message, copies [][]byte) error {
	if !r.conn.Permits.RestrictsAnyTopics() {
		return nil
	}
	exchange := string(p.Keys.Exchange())
	if !r.conn.RestrictsTopics(exchange) {
		return nil
	}
	check := func(key []byte) error {
		return r.conn.Permits.CheckTopic(access.Write, exchange, string(key))
	}
	if len(p.ExtraKeys) > 0 { // the exact topic
		if err := r.conn.vhost.mayWriteAsTopic(r.conn.Permits, exchange, string(p.ExtraKeys[0])); err != nil {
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
	h := &p.Header
	if !h.Has(amqp.PropertyUserID) || string(h.UserID()) == r.conn.user.Name {
		return nil
	}
	if r.mayImpersonate() {
		return nil
	}
	return refusal.WrongUserID.Errorf(
		"user_id property set to '%s' but authenticated user was '%s'", h.UserID(), r.conn.user.Name)
}

func (r *Rights) mayImpersonate() bool {
	if login := r.login.Load(); login.Authority != nil {
		return login.MayImpersonate()
	}
	user, _ := r.conn.vhost.broker.state.Control.State().UserOf(r.conn.user.Identity()) // with the current tags
	return user.MayImpersonate()
}
