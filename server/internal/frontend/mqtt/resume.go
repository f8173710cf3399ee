package mqtt

import (
	"slices"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// recall finds out what the session had subscribed, if it is one from before the last start. It returns false if somebody has deleted the
// session's queue, or a policy has let it expire: that ends the session.
func (c *conn) recall() (present bool) {
	s, vh := c.session, c.Client.VHost()
	name := queueName(s.key.name, storedSuffix)
	if vh.QueueNamed(name) == nil {
		return s.queue == ""
	}
	if s.known {
		return true
	}
	s.queue, s.known = name, true
	vh.Topology.RLock()
	bindings := slices.Collect(vh.Topology.Router.BindingsTo(router.ToQueue, name))
	vh.Topology.RUnlock()
	for _, b := range bindings {
		sub, ok := subscriptionOf(&b)
		if !ok || b.Source != c.server.cfg.Exchange {
			continue
		}
		// A crash may have come while a subscription was replaced. The client had no SUBACK then, so either of the two bindings may stay.
		if twin := s.subscriptions.put(sub); twin != nil {
			_ = c.unbind(twin) // else it is found again after the next start
		}
	}
	return true
}

// resume sends what the session has not finished, and lets new messages come.
func (c *conn) resume() error {
	s, o := c.session, &c.out
	s.known = true
	if s.queue != "" || len(s.subscriptions.list)+len(s.released)+len(s.retained)+len(s.claimed) > 0 {
		if err := c.begin(); err != nil {
			return err
		}
	}
	o.mu.Lock()
	for _, id := range s.released {
		o.beginLocked(id, sent{qos: 2, released: true})
		o.ackLocked(c, mqtt.Ack{Type: mqtt.PUBREL, ID: id})
	}
	o.mu.Unlock()
	if err := c.repeatClaimed(); err != nil {
		return err
	}
	c.listenToSys(nil)
	for sub := range s.subscriptions.groups {
		if err := c.takeFromGroup(sub); err != nil {
			return err
		}
	}
	if s.queue != "" {
		if err := c.consume(); err != nil {
			return err
		}
	}
	kept := s.retained
	s.retained = nil
	c.addRetained(kept)
	return nil
}

// keepUnfinished leaves to the session the messages of no queue that its client has not got.
func (c *conn) keepUnfinished() {
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, one := range o.mu.sent {
		if one.claimed {
			c.session.claimed = append(c.session.claimed, id)
		}
		if one.retained.record != 0 && !one.released {
			one.retained.again = true
			c.session.retained = append(c.session.retained, one.retained)
		}
	}
	slices.SortFunc(c.session.retained, func(a, b retained) int { return int(a.record) - int(b.record) })
	c.session.retained = append(c.session.retained, o.mu.retained...)
}
