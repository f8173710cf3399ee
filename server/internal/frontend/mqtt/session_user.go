package mqtt

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// userHash identifies the user of a session in few bytes. It is 0 for a session that was imported, or stored by an older version.
type userHash uint64

// user returns the hash of the connection's user. docs/spec/format.md defines it.
func (c *conn) user() userHash {
	id := c.Client.User().Identity()
	sum := sha256.Sum256(fmt.Appendf(nil, "%d\x00%s\x00%s", id.ID, id.Backend, id.Name))
	return userHash(max(binary.BigEndian.Uint64(sum[:]), 1))
}

var (
	// errOthersSession does not say whose session it is, or what it subscribes to.
	errOthersSession = refusal.Errorf(refusal.Forbidden, "the client ID is in use by another user")
	// errUserChanged means that another user has taken a session since mayTakeOver.
	errUserChanged = errors.New("the session has another user")
)

// enterIfAllowed makes the connection the owner of its client's session, unless the user may not have that session. Then refused says why.
// fresh tells the session's current connection that the client wants a new session.
func (c *conn) enterIfAllowed(id string, fresh bool) (one *session, refused, err error) {
	evict := func(other *conn) { c.takeOver(other, id, fresh) }
	for {
		last, refused := c.mayTakeOver(id)
		if refused != nil {
			return nil, refused, nil
		}
		if one, err = c.server.acquire(sessionKey{c.Client.VHost(), id}, c, last, evict); err != errUserChanged {
			return one, nil, err
		}
	}
}

// mayTakeOver refuses a client identifier if the user may not have its session: a takeover can disconnect its client, end it, or drop its
// messages. It returns the session's user at the time of the check.
//
// Every user needs read permission on the session's queues. Any but its last user must also pass [conn.maySubscribe].
func (c *conn) mayTakeOver(id string) (last userHash, err error) {
	vh := c.Client.VHost()
	last, exists, subscriptions := c.server.lastUser(sessionKey{vh, id})
	var queues []string
	for _, suffix := range queueSuffixes {
		if q := vh.QueueNamed(queueName(id, suffix)); q != nil {
			if err := c.Client.MayUse(access.Read, access.Queue(q.Name)); err != nil {
				return last, err
			}
			queues = append(queues, q.Name)
		}
	}
	switch {
	case !exists || last == c.user():
		return last, nil
	case last == 0: // this may be its user, who must not be locked out for having lost a topic
		subscriptions = nil
	default:
		subscriptions = append(subscriptions, subscriptionsOf(c.bindingsOf(queues), "")...)
	}
	if err := c.maySubscribe(subscriptions); err != nil {
		c.Logger().Warn("takeover of another user's session refused", "client", id, "error", err)
		return last, errOthersSession
	}
	return last, nil
}

// maySubscribe refuses a user who could not make each of the subscriptions. If there are none, the user must be allowed to publish or to
// subscribe.
func (c *conn) maySubscribe(subscriptions []*subscription) error {
	exchange := access.Exchange(c.server.cfg.Exchange)
	err := c.Client.MayUse(access.Read, exchange)
	if err != nil && len(subscriptions) == 0 {
		return c.Client.MayUse(access.Write, exchange)
	}
	for _, sub := range subscriptions {
		if err == nil && sub.group != "" {
			err = c.Client.MayUse(access.Read, access.Queue(sub.groupQueue()))
		}
		if err == nil {
			err = c.Client.Permits.CheckTopic(access.Read, exchange.Name, sub.key())
		}
	}
	return err
}

// bindingsOf returns the bindings of queues to the topic exchange.
func (c *conn) bindingsOf(queues []string) (bindings []router.Binding) {
	return c.Client.VHost().BindingsBetween(c.server.cfg.Exchange, router.ToQueue, queues...)
}

// lastUser returns the user and the shared subscriptions of a session. exists is false if a client could not resume it.
func (s *Server) lastUser(key sessionKey) (user userHash, exists bool, groups []*subscription) {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.mu.sessions[key]
	if one == nil {
		return 0, false, nil
	}
	one.subscriptions.Lock()
	defer one.subscriptions.Unlock()
	return one.user, one.listedLocked() || one.stale, slices.Collect(one.subscriptions.groups)
}
