package broker

import (
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/backoff"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
)

// User is who a connection speaks for.
type User struct {
	queue.User
	login access.Login // immutable; a connection renews its own copy
}

// UserOf returns who has logged in.
func UserOf(login access.Login) *User {
	return &User{User: queue.User{Name: login.Name}, login: login}
}

// Login finds the user that the credentials prove (CONN-06), and counts the attempt. loopback says that they come from
// this machine. Login may wait for a login service. The error is for the log.
func (b *Broker) Login(with access.Credentials, loopback bool) (access.Login, error) {
	login, err := b.state.Control.Authenticate(with, loopback)
	if err == nil {
		with.Name = login.Name // a token says another than the client does
	}
	b.logins.count(with, err == nil)
	return login, err
}

// LoginWait is how long a login from an address, host:port, waits before it is looked at, because others from there have
// failed. The front end waits, and then says with [Broker.LoginEnded] how it went.
func (b *Broker) LoginWait(peer string) time.Duration {
	return b.failures.Wait(backoff.AddressOf(peer), time.Now())
}

// LoginEnded says how a login has ended.
func (b *Broker) LoginEnded(peer string, succeeded bool) {
	b.failures.Ended(backoff.AddressOf(peer), succeeded, time.Now())
}

// mayEnterElsewhere asks another authority than ours whether a user may enter a virtual host. Whether the host exists is
// looked at later, in RabbitMQ's order (CONN-13); nobody is asked about one that does not. Errors are *refusal.Error.
func (b *Broker) mayEnterElsewhere(who access.Subject) error {
	if who.Authority == nil || b.VHost(who.VHost) == nil || who.Authority.MayEnter(who.VHost) {
		return nil
	}
	return mayNotEnter(who.User, who.VHost)
}

func mayNotEnter(user, vhost string) error {
	return refusal.Errorf(refusal.NotAllowed, "access to vhost '%s' refused for user '%s'", vhost, user)
}

// expireAt ends the connection when its login does.
func (c *Connection) expireAt(end time.Time) {
	if !end.IsZero() {
		c.expiry = time.AfterFunc(time.Until(end), func() { c.sink.CloseConnection(LoginExpired) })
	}
}

// LoginExpired is why a connection is closed whose login has ended. Immutable.
var LoginExpired = &refusal.Error{Cause: refusal.Gone, Text: "credential expired"}

// Renew takes a new secret (CONN-10). Where one ends the login at some time, the new one must be good and of the same user;
// what he may do, and until when, is then as it says. Errors are *refusal.Error.
func (c *Connection) Renew(secret string) error {
	if c.login.Renew == nil {
		return nil
	}
	next, err := c.login.Renew(secret)
	if err != nil {
		c.vhost.broker.logger.Warn("new secret refused", "user", c.user.Name, "peer", c.user.Peer, "error", err)
		return refusal.Errorf(refusal.NotAllowed, "New secret was refused by one of the backends")
	}
	if c.expiry != nil && !c.expiry.Stop() {
		return LoginExpired // it was too late
	}
	c.login = &next
	c.Permits = access.NewCache(c.vhost.broker.state.Control, next.In(c.vhost.Name))
	c.routes.permitted = 0
	c.expireAt(next.Expires)
	return nil
}
