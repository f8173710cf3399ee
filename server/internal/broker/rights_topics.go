package broker

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// topicAnswers caches which topics a connection's user may read, as of one generation of access.
type topicAnswers struct {
	login      *access.Login
	generation uint64
	allowed    map[string]bool
	bytes      int           // estimated size of allowed
	permits    *access.Cache // kept only for a connection that receives many topics: it may hold a compiled pattern
}

const (
	maxTopicBytes = 16 << 10 // the cache is emptied when it reaches this size
	topicOverhead = 48       // bytes for each entry, besides its topic
	fewTopics     = 4        // below this many, permits is not kept
)

// MayReceive reports whether the user may read a topic of [access.Control.TopicExchange] now. A front end whose clients have an identifier
// must ask before it sends any message. queue names the message's queue, or is empty if there is none.
//
// An error means that the user has lost more than the topic, or that the login service gave no answer. The front end must then keep the
// message and close the connection. Errors are *refusal.Error.
//
// Any goroutine may call MayReceive. It may wait if [Rights.AsksService], so no lock may be held.
func (r *Rights) MayReceive(queue string, topic []byte) (bool, error) {
	login := r.login.Load()
	generation := r.conn.vhost.broker.state.Control.Generation()
	if r.expired() {
		return false, LoginExpired
	}
	if login.Authority != nil {
		generation += login.Authority.Generation()
	} else if r.allTopics.Load() == generation+1 {
		return true, nil
	}
	a := r.topics.Swap(nil)
	if a == nil || a.generation != generation || a.login != login {
		a = &topicAnswers{login: login, generation: generation}
	}
	allowed, cached := a.allowed[string(topic)]
	var err error
	if !cached {
		allowed, err = r.askForTopic(a, queue, string(topic))
	}
	if a.allowed != nil {
		r.topics.Store(a)
	}
	return allowed, err
}

// askForTopic decides about a topic that is not cached, and caches the answer.
func (r *Rights) askForTopic(a *topicAnswers, queue, topic string) (bool, error) {
	control, permits := r.conn.vhost.broker.state.Control, a.permits
	if permits == nil {
		permits = r.conn.vhost.permitsOf(a.login)
	}
	failures, exchange := unanswered(a.login), control.TopicExchange()
	if a.allowed == nil { // the first question of this generation
		if err := r.MayStay(); err != nil {
			return false, err
		}
	}
	allowed := permits.Check(access.Read, access.Exchange(exchange)) == nil
	if allowed && permits.ReadsAllTopics(exchange) {
		r.allTopics.Store(a.generation + 1)
		return true, nil
	}
	allowed = allowed && permits.CheckTopic(access.Read, exchange, message.BindingKey(topic)) == nil
	if !allowed && queue != "" {
		if err := permits.Check(access.Read, access.Queue(queue)); err != nil {
			return false, err
		}
	}
	if !allowed && unanswered(a.login) != failures {
		return false, refusal.Errorf(refusal.Forbidden, "the authentication backend did not respond for user '%s'", r.conn.user.Name)
	}
	a.add(topic, allowed)
	if len(a.allowed) >= fewTopics {
		a.permits = permits
	}
	return allowed, nil
}

func (a *topicAnswers) add(topic string, allowed bool) {
	if a.allowed == nil {
		a.allowed = make(map[string]bool)
	}
	if a.bytes >= maxTopicBytes {
		clear(a.allowed)
		a.bytes = 0
	}
	a.allowed[topic] = allowed
	a.bytes += len(topic) + topicOverhead
}

// unanswered returns [access.Remote.Unanswered] of the login's authority, or 0 if that asks no server.
func unanswered(login *access.Login) uint64 {
	if remote, ok := login.Authority.(access.Remote); ok {
		return remote.Unanswered()
	}
	return 0
}

// AsksService reports whether a check of the user's permissions may wait for a login service.
func (r *Rights) AsksService() bool {
	_, remote := r.login.Load().Authority.(access.Remote)
	return remote
}

// MayMonitor reports whether the user now has a tag that allows monitoring. Any goroutine may call it.
func (r *Rights) MayMonitor() bool {
	login := r.login.Load()
	if login.Authority != nil {
		return login.MayMonitor()
	}
	user, _ := r.conn.vhost.broker.Access().UserOf(login.Identity())
	return user.MayMonitor()
}

// Decline returns a delivery that the user may not read to its queue, for the other consumers. Any goroutine may call it.
func (r *Rights) Decline(d *queue.Delivery) {
	r.conn.vhost.LockQueues()
	defer r.conn.vhost.UnlockAndDispatch()
	_ = d.Session.Settle(d.Tag, false, queue.Unsent) // it may have been requeued
	// The user's rights may have changed since MayReceive, and offerAgain may have run already.
	a, q := r.topics.Load(), d.Consumer.Queue()
	if q != nil && r.login.Load().Authority == nil && (a == nil || !r.accessIsAt(a.generation)) {
		q.OfferAgain(d.Consumer)
	}
}

// offerAgain lets the connection's consumers have the messages that they declined with earlier rights.
func (r *Rights) offerAgain() {
	r.conn.vhost.LockQueues()
	defer r.conn.vhost.UnlockAndDispatch()
	for _, s := range r.conn.sessions {
		if s.Protocol == queue.AMQP10 { // links decline for other reasons
			continue
		}
		for _, consumer := range s.Consumers() {
			consumer.Queue().OfferAgain(consumer)
		}
	}
}

// forgetTopics frees the cache of topic permissions.
func (r *Rights) forgetTopics() { r.topics.Store(nil) }
