package broker

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/deadletter"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Publish routes the message and stages it; it reaches the log with the next Flush. routed says whether
// it reached a queue. Errors are *refusal.Error. The order of the checks is PUB-02's.
func (s *Session) Publish(p *message.Message) (routed bool, err error) { return s.publish(p, nil) }

// publish is Publish. If to is not nil, it gets the message in place of the queues.
func (s *Session) publish(p *message.Message, to holder) (routed bool, err error) {
	c := s.connection
	copies, headersErr := c.checkHeaders(p)
	if p.Transactional && !c.vhost.ignoresID(p) {
		return s.publishTransactional(p, to != nil || s.tx != nil)
	}
	toMQTT := c.routes.mayNameTopic(p)
	if toMQTT {
		useTopicHeader(p)
	}
	generation := c.Permits.Generation()
	permitted := len(copies)+len(p.ExtraKeys) == 0 && c.routes.permits(p.Keys, generation)
	if !permitted {
		if err := c.Rights.mayWrite(p); err != nil {
			return false, err
		}
	}
	by := copies
	if len(p.ExtraKeys) > 0 {
		by = append(by, p.ExtraKeys...)
	}
	route, err := c.routes.find(p, by)
	if err == nil {
		err = cmp.Or(s.Replies.rewriteReplyTo(p), p.CheckExpiration(), headersErr)
	}
	if err == nil && !permitted {
		if err = c.Rights.mayWriteTopics(p, copies); err == nil {
			c.routes.permit(generation, c.Permits.RestrictsAnyTopics())
		}
	}
	if err == nil {
		err = c.Rights.checkUser(p)
	}
	if err == nil && toMQTT {
		route, err = c.routes.addTopicRoute(p, route, c.Permits)
	}
	if err == nil && s.tx != nil {
		err = s.tx.checkRoom(c.vhost, p, route)
	}
	if err == nil {
		err = s.batch().Identify(c.host, p, route)
	}
	if err != nil {
		return false, err
	}
	if to != nil {
		return s.holdFor(to, p, route, copies)
	}
	if s.tx != nil {
		s.tx.noteWrite(c.Permits, generation, p, copies)
	}
	s.Confirms.number()
	s.countPublish(p, route)
	if isReply(p.Keys) {
		return s.publishReply(p), nil
	}
	if routed = route.Reached(); !routed {
		c.countUnroutable(p)
	}
	if c.noLocal != nil {
		route = c.withoutLocal(route)
	}
	if c.settlements.hasStaged() && s.tx == nil {
		c.settlements.freeKeys()
	}
	route = s.withoutFull(p, route)
	if p.StateKey != "" {
		if route = route.WithState(c.host); !routed {
			c.vhost.broker.markUnroutable(p)
		}
	}
	if len(route.Queues) == 0 && (routed || !c.keepsUnroutable(p)) {
		return routed, nil // CONF-04a: nobody needs it; confirmed with the batch
	}
	c.routeCounts.countSource(c.routes.lastExchange(), route)
	s.stage(p, route)
	return routed, nil
}

// stage adds a message to what the next flush or commit brings to the log.
func (s *Session) stage(p *message.Message, r *state.Route) {
	c := s.connection
	if s.tx != nil {
		s.tx.stage(c.host, p, r)
		s.shown.uncommitted.Add(1)
		return
	}
	if !c.batch.Publish(c.host, p, r) && s.Confirms.isEnabled() {
		s.Confirms.awaitSync(c.batch.Messages())
	}
}

// checkHeaders reads the headers that mean something in every publish, and returns the further routing keys. Errors are *refusal.Error.
func (c *Connection) checkHeaders(p *message.Message) (copies [][]byte, err error) {
	scheduled, hasCopies := p.ScanHeaders()
	if hasCopies {
		copies, err = c.routes.carbonCopies(p)
	}
	if scheduled && err == nil {
		err = p.CheckSchedule()
	}
	return copies, err
}

// PublishConfirmed is [Session.Publish] for a message that is confirmed, or is not.
func (s *Session) PublishConfirmed(p *message.Message, confirmed bool) (routed bool, err error) {
	s.Confirms.setEnabled(confirmed)
	return s.Publish(p)
}

// holder takes a routed message that is not for its queues yet.
type holder interface {
	// hold has the errors of [Session.Publish]. copies are the keys of the message's CC and BCC headers.
	hold(s *Session, p *message.Message, r *state.Route, copies [][]byte) error
}

// holdFor ends a publish that a holder takes.
func (s *Session) holdFor(to holder, p *message.Message, r *state.Route, copies [][]byte) (routed bool, err error) {
	if isReply(p.Keys) {
		return false, refusal.Errorf(refusal.Precondition, "a direct reply is never stored, so it cannot wait for the outcome of a transaction")
	}
	held := r
	if c := s.connection; c.noLocal != nil {
		held = c.withoutLocal(r)
	}
	if err := to.hold(s, p, held, copies); err != nil {
		return false, err
	}
	s.countPublish(p, r)
	if routed = r.Reached(); !routed {
		s.connection.countUnroutable(p)
	}
	return routed, nil
}

// withoutFull takes the queues that are full and refuse more out of a route (LEN-03). The publisher learns of it
// by a nack (CONF-05); the others get the message, and the dead-letter exchanges of queues that want that
// (LEN-04). A transaction is decided upon at its commit.
func (s *Session) withoutFull(p *message.Message, r *state.Route) *state.Route {
	c := s.connection
	if s.tx != nil {
		return r
	}
	open, complete := c.batch.Admitted(c.host, r, p)
	if complete {
		return r
	}
	if s.Confirms.isEnabled() {
		full := ""
		if i := slices.IndexFunc(r.Queues, func(q *queue.Queue) bool { return !open.Holds(q) }); i >= 0 {
			full = r.Queues[i].Name
		}
		s.Confirms.decline(full)
	}
	if p.Flags&segment.FlagMoved != 0 { // it stays at its source, so each attempt would add a dead letter
		return open
	}
	for _, q := range r.Queues {
		if q.Rejects() && !open.Holds(q) {
			if c.forward == nil {
				c.forward = &deadletter.Forwarder{}
			}
			c.forward.Rejected(&c.batch, c.host, p, q)
		}
	}
	return open
}

// SkipLocal keeps the connection's publishes out of the queues for which noLocal is true, as long as the connection has such a queue to
// itself or is its exclusive consumer. Only the connection's reader may call it.
func (c *Connection) SkipLocal(noLocal func(*queue.Queue) bool) { c.noLocal = noLocal }

// withoutLocal takes the queues that [Connection.SkipLocal] describes out of a route.
func (c *Connection) withoutLocal(r *state.Route) *state.Route {
	return r.Without(c.host, func(q *queue.Queue) bool {
		if !c.noLocal(q) {
			return false
		}
		c.vhost.LockQueues()
		defer c.vhost.UnlockQuiet()
		return q.ExclusiveTo() == c.Owner || q.ConsumedOnlyBy(&c.Outlet)
	})
}
