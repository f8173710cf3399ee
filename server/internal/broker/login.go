package broker

import (
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/backoff"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// User is the authenticated user of a connection.
type User struct {
	queue.User
	login access.Login // immutable; a connection renews its own copy
}

// UserOf returns the User for a login.
func UserOf(login access.Login) *User {
	return &User{User: queue.User{Name: login.Name}, login: login}
}

// Identity tells the user from others of the same name.
func (u *User) Identity() access.Identity { return u.login.Identity() }

// deletedIn reports whether the user was one of the broker's own and no longer is. Another user may have the name.
func (u *User) deletedIn(s *access.State) bool {
	if u.login.Authority != nil {
		return false
	}
	_, exists := s.UserOf(u.Identity())
	return !exists
}

// Login verifies credentials and counts the attempt (CONN-06). loopback is true if the client is on this machine.
// Login may block on an external login service. The error is meant for the log.
func (b *Broker) Login(with access.Credentials, loopback bool) (access.Login, error) {
	login, err := b.state.Control.Authenticate(with, loopback)
	if err == nil {
		with.Name = login.Name // a token may name a different user than the client does
	}
	b.logins.count(with, err == nil)
	return login, err
}

// LoginWait returns how long to delay a login from peer (host:port) because earlier logins from that address failed.
// The front end waits, then reports the result with [Broker.LoginEnded].
func (b *Broker) LoginWait(peer string) time.Duration {
	return b.failures.Wait(backoff.AddressOf(peer), time.Now())
}

// LoginEnded records the result of a login.
func (b *Broker) LoginEnded(peer string, succeeded bool) {
	b.failures.Ended(backoff.AddressOf(peer), succeeded, time.Now())
}

// mayEnterElsewhere asks an external authority whether a user may access a virtual host. It skips hosts that do not
// exist; that is checked later, in RabbitMQ's order (CONN-13). Errors are *refusal.Error.
func (b *Broker) mayEnterElsewhere(who access.Subject) error {
	if who.Authority == nil || b.VHost(who.VHost) == nil || who.Authority.MayEnter(who.VHost) {
		return nil
	}
	return mayNotEnter(who.User, who.VHost)
}

func mayNotEnter(user, vhost string) error {
	return refusal.Errorf(refusal.NotAllowed, "access to vhost '%s' refused for user '%s'", vhost, user)
}
