package broker

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Publish routes a message and stages it for the next Flush. routed reports whether it reached a queue. The checks follow the
// order of PUB-02. Errors are *refusal.Error.
func (s *Session) Publish(p *message.Message) (routed bool, err error) { return s.publish(p, nil) }

// PublishConfirmed is [Session.Publish] for protocols that choose for each message whether it is confirmed.
func (s *Session) PublishConfirmed(p *message.Message, confirmed bool) (routed bool, err error) {
	s.Confirms.setEnabled(confirmed)
	return s.Publish(p)
}

// findings is what the first stages of a publish pass on to the later ones. It stays on the stack.
type findings struct {
	copies     [][]byte     // the routing keys in the CC and BCC headers
	headersErr error        // reported after the errors of permissions and routing
	generation uint64       // of access, before the permissions were checked
	topology   uint64       // the router's generation before a retained message was routed
	known      *state.Route // the route of a plain message that has the last one's keys; such a message needs no further checks
	permitted  bool         // the keys are known to be allowed
	toMQTT     bool         // see routes.mayNameTopic
	reply      bool         // the message is a direct reply
}

// publish takes a message through its stages: check, route, admit, stage. If to is not nil, it gets the routed message instead.
func (s *Session) publish(p *message.Message, to holder) (routed bool, err error) {
	c := s.connection
	var f findings
	if scheduled, hasCopies := p.ScanHeaders(); scheduled || hasCopies {
		f.copies, f.headersErr = s.readHeaders(p, scheduled, hasCopies)
	}
	if p.Transactional && !c.vhost.ignoresID(p) {
		return s.publishTransactional(p, to != nil || s.tx != nil)
	}

	if err := s.check(p, &f); err != nil {
		return false, err
	}
	route, err := s.route(p, &f)
	if err != nil {
		return false, err
	}
	if to != nil {
		return s.holdFor(to, p, route, &f)
	}

	// From here on the publish cannot fail, although a full queue may still refuse the message.
	if s.tx != nil {
		s.tx.noteWrite(c.Permits, f.generation, p, f.copies)
	}
	s.Confirms.number()
	s.countPublish(p, route)
	if f.reply {
		s.tracePublish(p, route, false)
		return s.publishReply(p), nil
	}
	matched := route
	if route, routed = s.admit(p, route, intake.Sent); route != nil {
		c.routeCounts.countSource(c.routes.lastExchange(), route)
		s.stage(p, route)
		if p.StateKey != "" && s.tx == nil {
			c.batch.FollowSubscribers(matched, f.topology)
		}
	}
	s.tracePublish(p, matched, route != nil)
	return routed, nil
}

// readHeaders reads the headers that [message.Message.ScanHeaders] has found, and returns the further routing keys.
func (s *Session) readHeaders(p *message.Message, scheduled, hasCopies bool) (copies [][]byte, err error) {
	if hasCopies {
		copies, err = s.connection.routes.carbonCopies(p)
	}
	if scheduled && err == nil {
		err = p.Schedule(s.connection.vhost.broker.TimeOfDay().toBrokerTime)
	}
	return copies, err
}

// checkedProperties are the properties that findRoute checks. A message that has one of them is not plain.
const checkedProperties = amqp.PropertyReplyTo | amqp.PropertyExpiration | amqp.PropertyUserID

// check refuses a message whose user may not write to its exchange. It also recognizes the common case: see findings.known.
func (s *Session) check(p *message.Message, f *findings) error {
	c := s.connection
	f.generation = c.Permits.Generation()
	f.permitted = len(f.copies)+len(p.ExtraKeys) == 0 && c.routes.permits(p.Keys, f.generation)
	if f.permitted && f.headersErr == nil && p.Header.Flags&checkedProperties == 0 {
		if f.known = c.routes.lastIfPlain(); f.known != nil {
			p.Expiration = -1 // none
			return nil
		}
	}
	if f.toMQTT = c.routes.mayNameTopic(p); f.toMQTT {
		useTopicHeader(p)
		f.permitted = f.permitted && len(p.ExtraKeys) == 0
	}
	if f.permitted {
		return nil
	}
	return c.Rights.mayWrite(p)
}

// route returns the queues of a message, and gives the batch its keys for deduplication.
func (s *Session) route(p *message.Message, f *findings) (route *state.Route, err error) {
	c := s.connection
	if route = f.known; route == nil {
		route, err = s.findRoute(p, f)
	}
	if err == nil && p.Due != 0 {
		err = checkDelay(p, route)
	}
	if err == nil && s.tx != nil {
		err = s.tx.checkRoom(c.vhost, p, route)
	}
	if err != nil {
		return nil, err
	}
	return route, s.batch().Identify(c.host, p, route)
}

// checkDelay refuses a scheduled message whose publisher has addressed nothing but streams. Readers get a stream in the order of its
// offsets, so it cannot hold one message back. Any other stream is only a listener, and takes the message at once.
func checkDelay(p *message.Message, route *state.Route) error {
	if len(p.Keys.Exchange()) > 0 || len(route.Queues) == 0 || slices.ContainsFunc(route.Queues, func(q *queue.Queue) bool { return !q.Stream }) {
		return nil
	}
	return refusal.Errorf(refusal.Precondition, "stream '%s' cannot delay a message; publish it to a delayed exchange with x-delay", route.Queues[0].Name)
}

// findRoute asks the exchange, and then checks the properties and topics: PUB-02 reports a missing exchange first.
func (s *Session) findRoute(p *message.Message, f *findings) (*state.Route, error) {
	c, keys := s.connection, f.copies
	if len(p.ExtraKeys) > 0 {
		keys = append(keys, p.ExtraKeys...)
	}
	if p.StateKey != "" {
		f.topology = c.host.Topology.Router.Generation()
	}
	route, err := c.routes.find(p, keys)
	if err == nil {
		err = s.Replies.rewriteReplyTo(p)
	}
	if err == nil {
		err = p.CheckExpiration()
	}
	if err == nil {
		err = f.headersErr
	}
	if err == nil && !f.permitted {
		if err = c.Rights.mayWriteTopics(p, f.copies); err == nil {
			c.routes.permit(f.generation, c.Permits.RestrictsAnyTopics())
		}
	}
	if err == nil {
		err = c.Rights.checkUser(p)
	}
	if err == nil && f.toMQTT {
		route, err = c.routes.addTopicRoute(p, route, c.Permits)
	}
	f.reply = isReply(p.Keys)
	return route, err
}

// admit returns the part of a route that takes the message, or nil if the log does not need the message. routed reports whether a binding
// matched, even if no queue takes the message.
func (s *Session) admit(p *message.Message, route *state.Route, fate intake.Fate) (_ *state.Route, routed bool) {
	c := s.connection
	if routed = route.Reached(); !routed {
		c.countUnroutable(p, s.tx)
	}
	if c.noLocal != nil {
		route = c.withoutLocal(route)
	}
	if s.Skips != nil {
		route = route.Without(c.host, s.Skips)
	}
	if c.settlements.hasStaged() && s.tx == nil {
		c.settlements.freeKeys()
	}
	// A transaction is checked at its commit. Asking MayRefuse here saves most messages the cost of an Admission.
	if s.tx == nil && c.batch.MayRefuse(route) {
		route = s.withoutFull(p, c.batch.WithoutFullSessions(c.host, route), fate)
	}
	if p.StateKey != "" {
		if route = route.WithState(c.host); !routed {
			c.vhost.broker.markUnroutable(p)
		}
	}
	if len(route.Queues) == 0 && (routed || !c.keepsUnroutable(p)) {
		return nil, routed // it is still confirmed with the batch (CONF-04a)
	}
	return route, routed
}

// withoutFull removes the queues that are full and reject publishes from a route (LEN-03), and nacks the message (CONF-05). The other
// queues still get it, and a full queue may dead-letter it (LEN-04).
func (s *Session) withoutFull(p *message.Message, r *state.Route, fate intake.Fate) *state.Route {
	c := s.connection
	if c.replay != nil {
		fate = intake.Returned
	}
	a := c.routes.admit(&c.batch, p, r, fate)
	if a.Full == nil {
		return r
	}
	if !a.Refused {
		s.stageLetters(&a)
		return a.Open
	}
	before := c.batch.Messages()
	if a.StageLetters(&c.batch, c.host) == 0 { // a letter that only waits for a rescue does not count as stored
		before = c.batch.Messages()
	}
	if s.Confirms.isEnabled() {
		s.Confirms.declineAt(a.Full[0].Name, before)
	}
	if s.AllOrNone || fate == intake.Moved && p.Mandatory { // it will be sent again, so the other queues would get a copy with each attempt
		return r.Without(c.host, func(*queue.Queue) bool { return true })
	}
	return a.Open
}

// stageLetters stages dead letters that stand in for a moved message, so its confirm waits for their sync.
func (s *Session) stageLetters(a *intake.Admission) {
	if c := s.connection; a.StageLetters(&c.batch, c.host) != 0 {
		s.Confirms.awaitSync(c.batch.Messages())
	}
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
		return q.Usage().ExclusiveTo() == c.Owner || q.Usage().ConsumedOnlyBy(&c.Outlet)
	})
}

// IsOffline reports whether a queue belongs to an MQTT session or group that has no connection.
func (vh *VHost) IsOffline(q *queue.Queue) bool {
	if !q.Durable || !vh.broker.state.Control.IsTopicQueue(q.Name) {
		return false
	}
	vh.LockQueues()
	defer vh.UnlockQuiet()
	return q.Consumers() == 0
}

// stage adds a message to the batch of the next flush or commit.
func (s *Session) stage(p *message.Message, r *state.Route) {
	c := s.connection
	if s.tx != nil {
		c.linkAnnouncement(p)
		s.tx.stage(c.host, p, r)
		s.shown.uncommitted.Add(1)
		return
	}
	unacked := p.StateKey != "" && p.Header.DeliveryMode != amqp.Persistent // retained with QoS 0; the next checkpoint syncs it
	if !c.batch.Publish(c.host, p, r) && s.Confirms.isEnabled() && !unacked {
		s.Confirms.awaitSync(c.batch.Messages())
	}
}

// holder keeps a routed message until its transaction is decided.
type holder interface {
	// hold has the errors of [Session.Publish]. copies are the keys of the message's CC and BCC headers.
	hold(s *Session, p *message.Message, r *state.Route, copies [][]byte) error
}

// holdFor replaces the stages admit and stage for a message that goes to a holder.
func (s *Session) holdFor(to holder, p *message.Message, r *state.Route, f *findings) (routed bool, err error) {
	if f.reply {
		return false, refusal.Errorf(refusal.Precondition, "a direct reply is never stored, so it cannot wait for the outcome of a transaction")
	}
	held := r
	if c := s.connection; c.noLocal != nil {
		held = c.withoutLocal(r)
	}
	if err := to.hold(s, p, held, f.copies); err != nil {
		return false, err
	}
	s.countPublish(p, r)
	s.tracePublish(p, r, false)
	if routed = r.Reached(); !routed {
		s.connection.countUnroutable(p, s.tx)
	}
	return routed, nil
}
