package broker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Transfer says where a message from another broker or an archive goes, and what has already happened to it.
type Transfer struct {
	Address
	Ticket amqp.Ticket // only its flags count
	Scope  amqp.Token  // see [amqp.StampScope]; zero for none
}

// PublishBridged is [Session.PublishConfirmed] for a message of a shovel that speaks AMQP 1.0.
func (s *Session) PublishBridged(p *message.Message, flags amqp.Ticket, scope amqp.Token, confirmed bool) (routed bool, err error) {
	s.Confirms.setEnabled(confirmed)
	p.Mandatory = confirmed // the outcome "released" returns it
	exchange, key := p.Keys.Split()
	return s.PublishMoved(p, Transfer{Address{Exchange: string(exchange), Key: string(key), Bridged: true, FollowsCopies: true}, flags, scope})
}

// PublishMoved is [Session.Publish] for a message that a client brings from another broker or from an archive.
func (s *Session) PublishMoved(p *message.Message, to Transfer) (routed bool, err error) {
	route, err := s.routeTransferred(p, to)
	if err != nil {
		return false, err
	}
	return s.stageTransferred(p, route), nil
}

// routeTransferred checks such a message, and finds its queues. Errors are *refusal.Error.
func (s *Session) routeTransferred(p *message.Message, to Transfer) (*state.Route, error) {
	c := s.connection
	if to.Queue != "" && to.Key != to.Queue {
		if err := c.Rights.mayChooseKeys(router.CleanName(to.Queue)); err != nil {
			return nil, err
		}
	}
	s.batch().Unidentify()
	p.Adopt()
	_, copiesErr := c.routes.carbonCopies(p) // they are not followed, but BCC must stay hidden
	route, err := c.routeMoved(p, to.Address)
	if err == nil {
		err = cmp.Or(p.CheckExpiration(), copiesErr, c.Rights.checkUser(p))
	}
	if err == nil && to.Bridged && to.Ticket&amqp.TicketUnchecked == 0 {
		err = s.batch().IdentifyBridged(c.host, p, route, to.Scope)
	}
	if err != nil {
		return nil, err
	}
	p.ScheduleTransferred(to.Ticket, c.vhost.broker.TimeOfDay().toBrokerTime)
	return route, nil
}

// stageTransferred admits and stages a message that has passed all checks, and reports whether it reaches a queue. A sender that is told of
// a refusal or a return still has the message at its source.
func (s *Session) stageTransferred(p *message.Message, route *state.Route) (routed bool) {
	s.Confirms.number()
	s.countPublish(p, route)
	if p.Mandatory && !route.Reached() {
		s.connection.countUnroutable(p, s.tx)
		s.tracePublish(p, route, false)
		return false
	}
	fate := intake.Sent
	if p.Numbered { // only a queue that takes the message remembers its number, so a dead letter could be repeated
		fate = intake.Returned
	} else if s.Confirms.isEnabled() {
		fate = intake.Moved
	}
	open, routed := s.admit(p, route, fate)
	if open != nil {
		s.stage(p, open)
	}
	s.tracePublish(p, route, open != nil)
	return routed
}

// CheckTransfer refuses unless the client may move messages to a queue. If messages is positive, the queue must also be certain to take
// that many now. Errors are *refusal.Error.
func (c *Connection) CheckTransfer(name string, messages int) error {
	vh := c.vhost
	name = router.CleanName(name)
	if err := cmp.Or(c.Rights.mayWrite(&message.Message{Keys: amqp.MakeKeys("", name)}), c.Rights.mayChooseKeys(name)); err != nil || messages <= 0 {
		return err
	}
	if active := vh.broker.Alarms().Active(); active != 0 {
		return refusal.Errorf(refusal.Precondition, "publishers are blocked: %s", active)
	}
	vh.Topology.RLock()
	defer vh.Topology.RUnlock()
	q, err := c.FindLocked(name)
	if err != nil {
		return err
	}
	vh.LockQueues()
	defer vh.UnlockQuiet()
	length, _ := q.Limits().Length()
	switch rules := q.Rules(); {
	case !q.Bounded():
	case rules.MaxLength >= 0 && int64(messages) > rules.MaxLength-int64(length):
		return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' has room for only %d of %s",
			name, vh.Name, max(rules.MaxLength-int64(length), 0), units.Count(messages, "message"))
	case rules.MaxBytes >= 0:
		return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' is full at %d bytes, and the size of these messages is unknown",
			name, vh.Name, rules.MaxBytes)
	}
	return nil
}

// CheckTransferKept refuses a queue that would not keep new messages for a consumer that comes later. docs/spec/transfer.md has the fields of the
// question. Errors are *refusal.Error.
func (c *Connection) CheckTransferKept(name string, question amqp.Table) error {
	vh := c.vhost
	q := vh.QueueNamed(name)
	if err := c.Rights.mayWrite(&message.Message{Keys: amqp.MakeKeys("", name)}); err != nil || q == nil {
		return err
	}
	vh.LockQueues()
	defer vh.UnlockQuiet()
	var reason string
	switch {
	case question["lasting"] == true:
		reason = whyForgets(q)
	default:
		messages, _ := amqp.Int(question["messages"])
		bytes, _ := amqp.Int(question["bytes"])
		reason = whyNoRoom(q, messages, bytes)
	}
	if reason == "" {
		return nil
	}
	return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' %s", name, vh.Name, reason)
}

func whyNoRoom(q *queue.Queue, messages, bytes int64) string {
	if q.Stream {
		return "is a stream"
	}
	rules, overflow := q.Rules(), "drops the oldest"
	if rules.Rejects {
		overflow = "rejects more"
	}
	switch length, size := q.Limits().Length(); {
	case rules.TTL == 0:
		return "has a message TTL of 0"
	case rules.MaxLength >= 0 && messages > rules.MaxLength-int64(length):
		return fmt.Sprintf("is full at %s, and then %s", units.Count(rules.MaxLength, "message"), overflow)
	case rules.MaxBytes >= 0 && bytes > rules.MaxBytes-size:
		return fmt.Sprintf("is full at %d bytes, and then %s", rules.MaxBytes, overflow)
	}
	return ""
}

func whyForgets(q *queue.Queue) string {
	switch rules := q.Rules(); {
	case rules.TTL > 0:
		return fmt.Sprintf("has a message TTL of %d ms", rules.TTL)
	case rules.Expires > 0:
		return fmt.Sprintf("expires when it is unused for %d ms", rules.Expires)
	case !q.Durable:
		return "is not durable"
	}
	return ""
}

// CheckTransferSource refuses a queue that would deliver nothing to a client that moves its messages. Errors are *refusal.Error.
func (c *Connection) CheckTransferSource(name string) error {
	if q := c.vhost.QueueNamed(name); q != nil && q.Paused() {
		return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' is paused; resume it with 'millrace queue resume'", name, c.vhost.Name)
	}
	return nil
}

// CheckTransferEnd refuses a queue whose remaining messages wait, or are held back by one that does. A client that moves the messages would
// otherwise take the queue for empty, or wait for them. Errors are *refusal.Error.
func (c *Connection) CheckTransferEnd(name string) error {
	vh := c.vhost
	q := vh.QueueNamed(name)
	if q == nil {
		return nil
	}
	vh.LockQueues()
	defer vh.UnlockQuiet()
	if w := q.Waiting(); w.Total() > 0 && (q.Ready() == 0 || w.BlockedGroups > 0) {
		return refusal.Errorf(refusal.Precondition, "queue '%s' still has %d scheduled, retrying or parked messages; "+
			"move again later, or after 'millrace queue release'", name, w.Total())
	}
	return nil
}

// SpareQueued makes full queues refuse the connection's publishes instead of dropping their oldest messages. The caller must be the
// connection's reader.
func (c *Connection) SpareQueued() { c.batch.Spares = true }

// CheckTransferUnacked refuses a queue with messages that other clients have not acked. Errors are *refusal.Error.
func (c *Connection) CheckTransferUnacked(name string) error {
	vh := c.vhost
	q := vh.QueueNamed(name)
	if q == nil {
		return nil
	}
	vh.LockQueues()
	defer vh.UnlockQuiet()
	if n := q.Unsettled(); n > 0 {
		return refusal.Errorf(refusal.Precondition, "queue '%s' still has %s unacked; stop its consumers, and move again", name, units.Count(n, "message"))
	}
	return nil
}

// CheckTransferRest refuses if the user can read messages in other queues than the known ones, or in delayed exchanges. Errors are
// *refusal.Error.
func (c *Connection) CheckTransferRest(known []any) error {
	vh, isKnown := c.vhost, make(map[string]bool)
	for _, name := range known {
		if name, ok := name.(string); ok {
			isKnown[name] = true
		}
	}
	others := make(map[access.Resource]*queue.Queue)
	all := vh.Inventory()
	for name, q := range all.Queues() {
		if !isKnown[name] && !q.Exclusive {
			others[access.Queue(name)] = q
		}
	}
	vh.Topology.RLock()
	for key, q := range vh.Topology.Holding {
		if key.Purpose == queue.ForLater {
			others[access.Exchange(key.Exchange)] = q
		}
	}
	vh.Topology.RUnlock()
	var left []string
	for place, q := range others {
		vh.LockQueues()
		n := q.Ready() + q.Unsettled() + q.Waiting().Total()
		vh.UnlockQuiet()
		if n > 0 && c.MayUse(access.Read, place) == nil {
			left = append(left, fmt.Sprintf("'%s' (%d)", place.Name, n))
		}
	}
	if len(left) == 0 {
		return nil
	}
	slices.Sort(left)
	return refusal.Errorf(refusal.Precondition, "queue list is incomplete; other queues or delayed exchanges have messages: %s", strings.Join(left, ", "))
}
