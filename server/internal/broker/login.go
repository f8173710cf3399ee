package broker

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/backoff"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// User is the authenticated user of a connection.
type User struct {
	queue.User
	login access.Login // immutable; a connection renews its own copy
	// Relay is nil unless another node relays the client over a shared connection.
	Relay Relay
}

// UserOf returns the User for a login.
func UserOf(login access.Login) *User {
	return &User{User: queue.User{Name: login.Name}, login: login}
}

// Identity distinguishes users with the same name.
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
	if err == nil && with.Protocol != "mqtt" { // MQTT cannot read the history, and a fleet of devices would displace the users who can
		b.NoteLogin(login.Identity())
	}
	b.logins.count(with, err == nil, b.Now())
	return login, err
}

// NoteLogin makes sure that a user of a login service has a first login: see [access.Control.NoteLogin]. It waits for no disk.
func (b *Broker) NoteLogin(user access.Identity) {
	next := b.Now() + 1 // messages of the present millisecond may be older than the login
	isNew, toLog := b.state.Control.NoteLogin(user, next)
	if toLog {
		chans.Signal(b.newLogins)
	}
	if isNew && b.Now() < next { // the history must cover whatever the user does next
		time.Sleep(time.Millisecond)
	}
}

// loginNotesPause is the least time between two batches of first logins. Each is a change of access, which visits every connection.
const loginNotesPause = 100 * time.Millisecond

// logLogins logs the dates of first logins until stop is closed. After a failure, the next login tries again.
func (b *Broker) logLogins(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-b.newLogins:
		}
		if !b.alarms.OwnDiskFull() { // logins must not use up the reserve
			if err := b.state.Control.LogLogins(b.ChangeAccess); err != nil {
				b.logger.Debug("first logins not logged", "error", err)
			}
		}
		select {
		case <-stop:
			return
		case <-time.After(loginNotesPause):
		}
	}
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

// LoginCount counts the logins of a protocol since the start or the last reset.
type LoginCount struct {
	Protocol          string // amqp091, amqp10, mqtt or http
	Succeeded, Failed uint64
}

// Attempted returns the total number of logins.
func (c LoginCount) Attempted() uint64 { return c.Succeeded + c.Failed }

// LoginSource identifies the origin and the user name of logins.
type LoginSource struct{ Protocol, Peer, User string }

// maxLoginSources bounds the remembered sources, because a client that guesses names could create any number.
const maxLoginSources = 1000

// loginCounts counts logins. Its lock is a leaf.
type loginCounts struct {
	sync.Mutex
	protocols map[string]LoginCount
	sources   map[LoginSource]sourceCount
	order     []LoginSource // the keys of sources, as a ring buffer
	oldest    int           // index in order, once the ring is full
}

type sourceCount struct {
	LoginCount
	at int64 // of the last login, in ms
}

// count counts a login. It ignores internal logins, which have no protocol.
func (l *loginCounts) count(with access.Credentials, succeeded bool, now int64) {
	if with.Protocol == "" {
		return
	}
	// Without the copy, the name would keep the whole header or frame that it came in.
	from := LoginSource{with.Protocol, with.Peer, strings.Clone(with.Name[:min(len(with.Name), 255)])}
	l.Lock()
	defer l.Unlock()
	if l.protocols == nil {
		l.protocols, l.sources = make(map[string]LoginCount), make(map[LoginSource]sourceCount)
	}
	l.protocols[from.Protocol] = l.protocols[from.Protocol].plus(from.Protocol, succeeded)
	if _, known := l.sources[from]; !known {
		l.makeRoomLocked(from)
	}
	l.sources[from] = sourceCount{l.sources[from].plus(from.Protocol, succeeded), now}
}

// forget drops the sources without a login since a time, in ms.
func (l *loginCounts) forget(before int64) {
	l.Lock()
	defer l.Unlock()
	isOld := func(from LoginSource) bool { return l.sources[from].at < before }
	l.order, l.oldest = slices.DeleteFunc(slices.Concat(l.order[l.oldest:], l.order[:l.oldest]), isOld), 0
	maps.DeleteFunc(l.sources, func(from LoginSource, _ sourceCount) bool { return isOld(from) })
}

// makeRoomLocked adds a new source to the ring, and evicts the oldest if the ring is full.
func (l *loginCounts) makeRoomLocked(from LoginSource) {
	if len(l.order) < maxLoginSources {
		l.order = append(l.order, from)
		return
	}
	delete(l.sources, l.order[l.oldest])
	l.order[l.oldest] = from
	l.oldest = (l.oldest + 1) % maxLoginSources
}

func (c LoginCount) plus(protocol string, succeeded bool) LoginCount {
	c.Protocol = protocol
	if succeeded {
		c.Succeeded++
	} else {
		c.Failed++
	}
	return c
}

// LoginCounts returns the login counts by protocol.
func (b *Broker) LoginCounts() []LoginCount {
	b.logins.Lock()
	defer b.logins.Unlock()
	return slices.SortedFunc(maps.Values(b.logins.protocols), func(x, y LoginCount) int { return cmp.Compare(x.Protocol, y.Protocol) })
}

// LoginSources returns the sources of recent logins, up to a thousand.
func (b *Broker) LoginSources() map[LoginSource]LoginCount {
	b.logins.Lock()
	defer b.logins.Unlock()
	all := make(map[LoginSource]LoginCount, len(b.logins.sources))
	for from, c := range b.logins.sources {
		all[from] = c.LoginCount
	}
	return all
}

// ResetLoginCounts clears the login counts.
func (b *Broker) ResetLoginCounts() {
	b.logins.Lock()
	defer b.logins.Unlock()
	b.logins.protocols, b.logins.sources, b.logins.order, b.logins.oldest = nil, nil, nil, 0
}
