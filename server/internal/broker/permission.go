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
func (c *Connection) MayConsume(queue string, count func() int) error {
	if limits := c.vhost.broker.limits.Load(); limits.ConsumersPerChannel > 0 {
		if err := limits.CheckConsumer(count()); err != nil {
			return err
		}
	}
	return c.MayUse(access.Read, access.Queue(router.CleanName(queue)))
}

// MayStay refuses a connection whose user may not enter its virtual host any more (CONN-10).
func (c *Connection) MayStay() error {
	if c.login.Load().MayEnter(c.vhost.broker.state.Control.State(), c.vhost.Name) {
		return nil
	}
	return mayNotEnter(c.user.Name, c.vhost.Name)
}

// mayWrite refuses to publish to an exchange. Most messages go where one has just gone. A name with a line break is
// never remembered, so it is only looked for where something is looked up anyway; the message goes on without it.
func (c *Connection) mayWrite(p *message.Message) error {
	exchange, key := p.Keys.Split()
	if c.Permits.Remembers(access.Write, access.KindExchange, exchange) {
		return nil
	}
	name := router.CleanName(string(exchange))
	if len(name) < len(exchange) {
		if p.Keys = amqp.MakeKeys(name, string(key)); c.mayNameTopic(p) {
			useTopicHeader(p)
		}
	}
	return c.MayUse(access.Write, access.Exchange(name))
}

// mayWriteTopics refuses routing keys that the client may not write (AUTH-03), those of copies among them
// (CC-03).
func (c *Connection) mayWriteTopics(p *message.Message, copies [][]byte) error {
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
func (c *Connection) checkUser(p *message.Message) error {
	h := &p.Header
	if !h.Has(amqp.PropertyUserID) || string(h.UserID()) == c.user.Name {
		return nil
	}
	if c.mayImpersonate() {
		return nil
	}
	return refusal.Errorf(refusal.Precondition,
		"user_id property set to '%s' but authenticated user was '%s'", h.UserID(), c.user.Name)
}

func (c *Connection) mayImpersonate() bool {
	if login := c.login.Load(); login.Authority != nil {
		return login.MayImpersonate()
	}
	user, _ := c.vhost.broker.state.Control.State().UserOf(c.user.Identity()) // with the current tags
	return user.MayImpersonate()
}
