package broker

import (
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// ReplyTo is the pseudo queue of direct reply-to. A client that consumes from it, and names it as the reply-to of a request, gets the
// reply directly on its channel (REPLY-01 to REPLY-05).
const ReplyTo = "amq.rabbitmq.reply-to"

// replyPrefix begins the reply address of a requester.
const replyPrefix = ReplyTo + "."

// Replies holds a session's consumers of the pseudo queue.
type Replies struct {
	session   *Session
	consumers []replyConsumer // guarded by the state lock; only the connection's reader changes it, and may read it without
}

// replyConsumer is a channel's consumer of the pseudo queue. Guarded by the state lock.
type replyConsumer struct {
	name string // the rewritten reply-to
	tag  string
}

// DeclareQueue is [topology.Caller.DeclareQueue], which knows nothing of the pseudo queue.
func (c *Connection) DeclareQueue(d topology.QueueDeclaration) (topology.QueueInfo, error) {
	if info, known := c.vhost.replyQueue(router.CleanName(d.Name)); known {
		return info, nil
	}
	if facts := c.Facts(); facts != nil { // Millrace's tools and bridges learn the shard of a partition from its refusal
		d.InOwnShard = facts.Properties[amqp.TransferProperty] == true
	}
	return c.Caller.DeclareQueue(d)
}

// Consume is [Replies.AddConsumer] for AMQP 0-9-1, which allows one such consumer on a channel.
func (rs *Replies) Consume(consumer *queue.Consumer, started func()) error {
	if consumer.NoAck && len(rs.consumers) > 0 {
		return refusal.Errorf(refusal.Precondition, "reply consumer already set")
	}
	return rs.AddConsumer(consumer, func(string) { started() })
}

// AddConsumer starts a consumer of the pseudo queue. Before any reply, it calls started with the name by which replies reach the
// consumer. Errors are *refusal.Error.
func (rs *Replies) AddConsumer(consumer *queue.Consumer, started func(name string)) error {
	if err := rs.session.connection.Rights.MayStay(); err != nil { // as in RabbitMQ, no read permission is needed
		return err
	}
	if !consumer.NoAck {
		return refusal.Errorf(refusal.Precondition, "reply consumer cannot acknowledge")
	}
	// The name has two parts as in RabbitMQ, because some clients parse it.
	name := replyPrefix + topology.RandomName() + "." + topology.RandomName()
	vh := rs.session.connection.vhost
	vh.LockQueues()
	defer vh.UnlockQuiet()
	rs.consumers = append(rs.consumers, replyConsumer{name, consumer.Tag})
	if vh.serving.replies == nil {
		vh.serving.replies = make(map[string]*Session)
	}
	vh.serving.replies[name] = rs.session
	started(name)
	return nil
}

// Cancel ends the channel's consumer of the pseudo queue that has this tag, if there is one.
func (rs *Replies) Cancel(tag string) {
	rs.session.connection.vhost.LockQueues()
	defer rs.session.connection.vhost.UnlockQuiet()
	if i := rs.indexLocked(tag); i >= 0 {
		delete(rs.session.connection.vhost.serving.replies, rs.consumers[i].name)
		rs.consumers = slices.Delete(rs.consumers, i, i+1)
	}
}

// HasConsumer reports whether the channel has a consumer of the pseudo queue with this tag.
func (rs *Replies) HasConsumer(tag string) bool {
	rs.session.connection.vhost.LockQueues()
	defer rs.session.connection.vhost.UnlockQuiet()
	return rs.indexLocked(tag) >= 0
}

func (rs *Replies) consuming() bool { return len(rs.consumers) > 0 }

func (rs *Replies) indexLocked(tag string) int {
	return slices.IndexFunc(rs.consumers, func(r replyConsumer) bool { return r.tag == tag })
}

func (rs *Replies) closeLocked() {
	rs.stopLocked()
	rs.consumers = nil
}

// stopLocked makes the channel's reply names unknown, and reports whether any was known.
func (rs *Replies) stopLocked() (stopped bool) {
	known := rs.session.connection.vhost.serving.replies
	for _, r := range rs.consumers {
		stopped = stopped || known[r.name] == rs.session
		delete(known, r.name)
	}
	return stopped
}

// rewriteReplyTo puts the requester's own name into a request (REPLY-02).
func (rs *Replies) rewriteReplyTo(p *message.Message) error {
	if string(p.Header.ReplyTo()) != ReplyTo {
		return nil
	}
	if len(rs.consumers) == 0 {
		return refusal.Errorf(refusal.Precondition, "fast reply consumer does not exist")
	}
	var err error
	raw := make([]byte, 0, len(p.Header.Raw)+len(rs.consumers[0].name))
	p.Header, err = amqp.ParseHeader(p.Header.AppendWithShortstr(raw, amqp.PropertyReplyTo, rs.consumers[0].name))
	return err
}

// isReply reports whether a message goes to a requester's channel and not to a queue (REPLY-03).
func isReply(keys amqp.Keys) bool {
	exchange, key := keys.Split()
	return len(exchange) == 0 && len(key) > len(replyPrefix) && string(key[:len(replyPrefix)]) == replyPrefix
}

// replySender passes the direct replies that a connection publishes to their requesters. The connection's reader owns it.
type replySender struct {
	requesters []Sender // have replies queued, which flush sends
}

func (rs *replySender) pending() bool { return len(rs.requesters) > 0 }

// send passes a reply to the requester's channel, at most once. The reply is dropped if the requester's outlet is full, and is
// unroutable if the requester is gone (REPLY-04).
func (rs *replySender) send(vh *VHost, p *message.Message) (routed bool) {
	vh.LockQueues()
	requester := vh.serving.replies[string(p.Keys.RoutingKey())]
	room := requester != nil && requester.connection.Outlet.Room()
	current := room && requester.connection.Rights.currentLocked(vh.broker.Now())
	vh.UnlockQuiet()
	if !room {
		return requester != nil
	}
	if !current { // a reply has no queue to wait in, so its publisher waits
		requester.connection.Rights.review()
	}
	// Encode without the lock, because the message may be large.
	content := requester.connection.sink.(Replier).Content(requester.Number, p)
	vh.LockQueues()
	defer vh.UnlockQuiet()
	if vh.serving.replies[string(p.Keys.RoutingKey())] != requester {
		return false
	}
	i := slices.IndexFunc(requester.Replies.consumers, func(r replyConsumer) bool { return r.name == string(p.Keys.RoutingKey()) })
	requester.connection.sink.(Replier).Reply(requester.Number, requester.Replies.consumers[i].tag, requester.Session.NextTag(), p.Keys, content)
	switch to := requester.connection.sender; {
	case to == nil:
	case slices.Contains(rs.requesters, to), len(rs.requesters) == inlineReplies: // a run of replies must not pile up in the outbox
		to.SendLater()
	default:
		rs.requesters = append(rs.requesters, to)
	}
	return true
}

// inlineReplies is the most requesters that a connection's reader writes to for one batch.
const inlineReplies = 16

// flush sends the direct replies of this batch. The caller must hold no lock.
func (rs *replySender) flush() {
	for _, to := range rs.requesters {
		to.SendNow(false)
	}
	clear(rs.requesters)
	rs.requesters = rs.requesters[:0]
}

// publishReply sends a direct reply, or keeps it until the session's transaction commits. It reports whether the requester exists.
func (s *Session) publishReply(p *message.Message) (routed bool) {
	c := s.connection
	if s.tx == nil {
		return c.replies.send(c.vhost, p)
	}
	s.tx.reply(p)
	return c.vhost.AwaitsReplies(string(p.Keys.RoutingKey()))
}

// AwaitsReplies reports whether name is the reply address of a requester that is still there.
func (vh *VHost) AwaitsReplies(name string) bool {
	_, known := vh.replyQueue(name)
	return known && name != ReplyTo
}

// replyQueue describes the pseudo queue or a requester's reply address as a queue (REPLY-05). known is false for other names.
func (vh *VHost) replyQueue(name string) (info topology.QueueInfo, known bool) {
	if name == ReplyTo {
		return topology.QueueInfo{Name: name, Consumers: 1}, true
	}
	if !strings.HasPrefix(name, replyPrefix) {
		return topology.QueueInfo{}, false
	}
	vh.LockQueues()
	defer vh.UnlockQuiet()
	return topology.QueueInfo{Name: name, Consumers: 1}, vh.serving.replies[name] != nil
}
