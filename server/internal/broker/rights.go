package broker

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Revoker is a [Sink] whose protocol can end one consumer and keep its channel. The channels of other sinks are closed instead.
type Revoker interface {
	// Revoke tells the client that a consumer has ended. It returns false if the client would not understand that.
	Revoke(channel uint16, consumer string) bool
}

// Rights holds a connection's login, and decides what its user may publish and receive. It implements [queue.Gate].
// See "Permissions" in the package comment.
type Rights struct {
	conn *Connection

	// Only the connection's reader replaces these two.
	login  atomic.Pointer[access.Login] // as last renewed
	expiry *time.Timer                  // closes the connection when the login expires, or nil

	expiresAt atomic.Int64                 // when the login ends, in ms; 0 is never
	allTopics atomic.Uint64                // 1 + the generation of access at which the user could read all topics
	topics    atomic.Pointer[topicAnswers] // nil while it is in use, and after Rest

	// Guarded by the state lock.
	reviewed  uint64 // the authority's generation at the last review
	reviewing bool
}

func (r *Rights) init(c *Connection) {
	r.conn = c
	r.login.Store(&c.user.login)
}

func (r *Rights) currentLogin() *access.Login { return r.login.Load() }

// permitsOf returns an empty cache for the permissions of a login.
func (vh *VHost) permitsOf(login *access.Login) *access.Cache {
	return access.NewCache(vh.broker.state.Control, login.In(vh.Name))
}

// mayRead refuses a queue that the user may not read. Every consumer, get, browse and move starts here. No lock may be held.
//
// A change of access may follow at once. A caller that takes messages therefore calls it again unless [Rights.accessIsAt] holds under
// the state lock. Errors are *refusal.Error.
func (r *Rights) mayRead(queue string) (generation uint64, err error) {
	generation = r.conn.vhost.broker.state.Control.Generation()
	if r.expired() {
		return 0, LoginExpired
	}
	if err := r.conn.MayUse(access.Read, access.Queue(queue)); err != nil {
		return 0, err
	}
	if r.login.Load().Authority != nil { // for the broker's own users the permission implies it
		err = r.MayStay()
	}
	return generation, err
}

// The arguments of a consumer whose queue the broker has bound for it. It lasts only while its user may read that topic of that exchange.
const (
	SubscribedExchange = "x-subscription-exchange"
	SubscribedKey      = "x-subscription-key"
)

// maySubscribe refuses a consumer with [SubscribedExchange] whose user may not read its topic. No lock may be held.
func (r *Rights) maySubscribe(permits *access.Cache, consumer *queue.Consumer) error {
	exchange, ok := consumer.Arguments[SubscribedExchange].(string)
	if !ok {
		return nil
	}
	key, _ := consumer.Arguments[SubscribedKey].(string)
	caller := topology.Caller{Host: r.conn.vhost.Host, Permits: permits}
	return caller.MayReadFrom(exchange, key)
}

// accessIsAt reports whether access has not changed since mayRead.
func (r *Rights) accessIsAt(generation uint64) bool {
	return r.conn.vhost.broker.state.Control.Generation() == generation
}

// expired reports whether the login has ended. The connection is then about to close.
func (r *Rights) expired() bool {
	end := r.expiresAt.Load()
	return end != 0 && r.conn.vhost.broker.Now() >= end
}

// gate returns the gate for the connection's consumers, or nil if only a change of access can withdraw the user's rights.
func (r *Rights) gate() queue.Gate {
	if login := r.login.Load(); login.Authority == nil && login.Renew == nil && login.Expires.IsZero() {
		return nil
	}
	return r
}

// Open implements [queue.Gate]. It starts a review if one is due, so a connection that gets no messages costs nothing.
func (r *Rights) Open(now int64) bool {
	if r.currentLocked(now) {
		return true
	}
	if c := r.conn; !r.reviewing {
		r.reviewing = true
		c.vhost.broker.workers.Go(func() {
			r.review()
			c.vhost.LockQueues()
			r.reviewing = false
			c.vhost.UnlockQuiet()
			c.Outlet.Resume()
		})
	}
	return false
}

// currentLocked reports whether the last review still holds at now, in ms.
func (r *Rights) currentLocked(now int64) bool {
	if end := r.expiresAt.Load(); end != 0 && now >= end {
		return false
	}
	authority := r.login.Load().Authority
	return authority == nil || authority.Generation() == r.reviewed
}

// accessChanged reviews the connections of the users whose accounts have changed. The change is not reported as done until it returns.
func (b *Broker) accessChanged(before, after *access.State) {
	newOrigins := after.HasNewOrigins(before)
	for _, c := range b.Connections() {
		if !c.operator && (newOrigins || c.Rights.login.Load().Authority == nil && !after.SameAccount(before, c.user.Name)) {
			c.Rights.review()
			c.Rights.offerAgain()
		}
	}
	for _, w := range b.watchers() {
		if w.AccessChanged != nil {
			w.AccessChanged(before, after)
		}
	}
}

// review ends the consumers that the user may no longer have. Any goroutine may call it. It may wait for a login service, so no lock may
// be held.
func (r *Rights) review() {
	vh, login := r.conn.vhost, r.login.Load()
	ended := r.endInvalidLogin()
	if consumers, requesters := r.receivers(); len(consumers)+len(requesters) > 0 {
		var barred *refusal.Error
		if ended || r.MayStay() != nil {
			barred = refusal.Errorf(refusal.Forbidden, "access to vhost '%s' refused for user '%s'", vh.Name, r.conn.user.Name)
			r.revokeReplies(requesters, barred, !ended)
		}
		permits := vh.permitsOf(login)
		for _, consumer := range consumers {
			why := barred
			if why == nil {
				why, _ = errors.AsType[*refusal.Error](permits.Check(access.Read, access.Queue(consumer.QueueName())))
			}
			if why == nil {
				why, _ = errors.AsType[*refusal.Error](r.maySubscribe(permits, consumer))
			}
			if why != nil {
				r.revoke(consumer, why, !ended)
			}
		}
	}
	if login.Authority != nil {
		vh.LockQueues()
		r.reviewed = login.Authority.Generation() // read last, or a slow service would never open the gate
		vh.UnlockQuiet()
	}
}

// endInvalidLogin reports whether the login has expired or its user was deleted. If so, the connection is closing and may read nothing more.
func (r *Rights) endInvalidLogin() bool {
	switch {
	case r.conn.user.deletedIn(r.conn.vhost.broker.Access()): // closeGone closes the connection
	case r.expired():
		r.conn.sink.CloseConnection(LoginExpired) // a renewal could still stop the timer
	default:
		return false
	}
	r.expiresAt.Store(1)
	return true
}

// receivers returns the connection's consumers, and its channels that consume direct replies.
func (r *Rights) receivers() (consumers []*queue.Consumer, requesters []*Session) {
	r.conn.vhost.LockQueues()
	defer r.conn.vhost.UnlockQuiet()
	for _, s := range r.conn.sessions {
		if consumers = append(consumers, s.Consumers()...); s.Replies.consuming() {
			requesters = append(requesters, s)
		}
	}
	return consumers, requesters
}

// revoke ends a consumer and has its unacked messages requeued. tell is false if the connection is closing anyway.
func (r *Rights) revoke(consumer *queue.Consumer, why *refusal.Error, tell bool) {
	vh := r.conn.vhost
	vh.LockQueues()
	defer func() { vh.DeleteUnused(vh.TakeOrphans()) }()
	defer vh.UnlockAndDispatch()
	if consumer.Queue() == nil {
		return
	}
	vh.emitCancelled(nil, []*queue.Consumer{consumer})
	consumer.Withdraw()
	if !tell {
		return
	}
	vh.broker.logger.Warn("consumer cancelled", "vhost", vh.Name, "queue", consumer.QueueName(), "consumer", consumer.Tag, "error", why.Text)
	if revoker, ok := r.conn.sink.(Revoker); !ok || !revoker.Revoke(consumer.Session.Number, consumer.Tag) {
		r.conn.sink.CloseSession(consumer.Session, why)
		return
	}
	for last, more := consumer.TakeBack(0, settlesAtOnce); more; last, more = consumer.TakeBack(last, settlesAtOnce) {
		vh.UnlockAndDispatch()
		vh.LockQueues()
	}
}

// revokeReplies stops the direct replies to channels. Only the reader can remove such a consumer, so the channels are closed.
func (r *Rights) revokeReplies(requesters []*Session, why *refusal.Error, tell bool) {
	vh := r.conn.vhost
	vh.LockQueues()
	defer vh.UnlockQuiet()
	for _, s := range requesters {
		if s.Replies.stopLocked() && tell {
			r.conn.sink.CloseSession(s.Session, why)
		}
	}
}

// MayConsume refuses a consumer if its channel is at its limit (CONS-09), or the user may not read the queue. count returns the channel's
// consumers, and is called only if there is a limit. Errors are *refusal.Error.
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
	c := r.conn
	if r.login.Load().MayEnter(c.vhost.broker.state.Control.State(), c.vhost.Name) {
		return nil
	}
	return mayNotEnter(c.user.Name, c.vhost.Name)
}

// mayUseBranchOf reports whether the user may join, list and decide the branches of a user. A branch can publish to any exchange and accept
// from any queue that its owner may use, so any other user needs permission for all of them.
func (r *Rights) mayUseBranchOf(owner access.Identity) bool {
	return owner == r.conn.user.Identity() || r.conn.Permits.UsesEverything()
}

// expireAt closes the connection when its login expires.
func (r *Rights) expireAt(end time.Time) {
	if end.IsZero() {
		r.expiresAt.Store(0)
		r.expiry = nil
		return
	}
	left := time.Until(end)
	r.expiresAt.Store(max(1, r.conn.vhost.broker.Now()+left.Milliseconds())) // deliveries stop even if the timer is late
	r.expiry = time.AfterFunc(left, func() { r.conn.sink.CloseConnection(LoginExpired) })
}

// stopExpiry stops the login's timer. It returns false if the timer has already fired.
func (r *Rights) stopExpiry() bool { return r.expiry == nil || r.expiry.Stop() }

// LoginExpired is the reason for closing a connection whose login has expired. It must not be modified.
var LoginExpired = &refusal.Error{Cause: refusal.Gone, Text: "credential expired"}

// Renew replaces the login's secret (CONN-10). If the login can expire, the new secret must be valid and belong to the
// same user; it then determines the permissions and the expiry. Errors are *refusal.Error.
func (r *Rights) Renew(secret string) error {
	c := r.conn
	renew := r.login.Load().Renew
	if renew == nil {
		return nil
	}
	next, err := renew(secret)
	if err != nil {
		c.vhost.broker.logger.Warn("new secret refused", "user", c.user.Name, "peer", c.user.Peer, "error", err)
		return refusal.Errorf(refusal.NotAllowed, "New secret was refused by one of the backends")
	}
	if !r.stopExpiry() {
		return LoginExpired
	}
	r.login.Store(&next)
	c.Permits = c.vhost.permitsOf(&next)
	c.routes.forgetPermission()
	r.expireAt(next.Expires)
	r.review()
	return nil
}
