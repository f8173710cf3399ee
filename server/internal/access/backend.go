package access

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Login is an authenticated user. It is immutable.
type Login struct {
	// User has the name, and the tags at the time of the login.
	User
	// Backend names the backend that provides Authority. It is empty for the broker's own users.
	Backend string
	// Authority decides what the user may do; nil means the permissions in the State.
	Authority Authority
	// Expires is when the login ends unless it is renewed; zero is never.
	Expires time.Time
	// ClientID is the client's name in protocols that have one (MQTT).
	ClientID string
	// Renew returns a login of the same user for a new secret. It is nil if the login needs no renewal.
	Renew func(secret string) (Login, error)
}

// MayEnter reports whether the user may use a virtual host at all.
func (l *Login) MayEnter(s *State, vhost string) bool {
	if l.Authority != nil {
		return l.Authority.MayEnter(vhost)
	}
	_, exists := s.UserOf(l.Identity())
	return exists && s.MayEnter(l.Name, vhost)
}

// In returns the subject of permission checks in a virtual host.
func (l *Login) In(vhost string) Subject {
	return Subject{
		User: l.Name, VHost: vhost, Backend: l.Backend, ID: l.ID, ClientID: l.ClientID,
		Monitors: l.MayMonitor(), Administers: l.MayAdminister(), Authority: l.Authority,
	}
}

// Authority authorises a user of an external backend. Its methods may wait for a server, so no lock may be held. They must be safe
// for concurrent use. If the server does not respond, the authority denies access and logs why.
type Authority interface {
	MayEnter(vhost string) bool
	Allows(vhost string, o Operation, r Resource) bool
	// AllowsTopic is asked for each routing key of a topic exchange, after Allows. The key is exact; see [PlainKey].
	AllowsTopic(vhost string, o Operation, exchange, key string) bool
	// Generation grows whenever earlier answers may be out of date.
	Generation() uint64
}

// Backend authenticates users that are not in the State.
type Backend interface {
	// Authenticate verifies credentials. It may wait for a server. The error is for the log and
	// holds no secret.
	Authenticate(with Credentials) (Login, error)
}

// Step is one of the configured backends.
type Step struct {
	// Name identifies the step in the log and in [Identity.Backend].
	Name string
	// Backend authenticates; nil means the users in the State.
	Backend Backend
	// OwnPermissions takes tags and permissions from the State, whichever backend checked the password.
	OwnPermissions bool
}

// Authenticate verifies credentials (CONN-06). It tries the steps in order until one accepts them. loopback is true if the client is
// on this machine. No lock may be held.
func (c *Control) Authenticate(with Credentials, loopback bool) (Login, error) {
	login, err := c.find(with)
	if err == nil && !loopback && c.loopback[login.Name] {
		err = ErrLoopbackOnly
	}
	if err != nil {
		return Login{}, fmt.Errorf("login of %.255q: %w", with.Name, err)
	}
	return login, nil
}

// HasOnlyOwnUsers reports whether every login is that of one of the broker's own users, so that no two share a name.
func (c *Control) HasOnlyOwnUsers() bool {
	return !slices.ContainsFunc(c.steps, func(s Step) bool { return s.Backend != nil && !s.OwnPermissions })
}

func (c *Control) find(with Credentials) (Login, error) {
	var refused error
	for _, s := range c.steps {
		login, err := c.try(s, with)
		if err == nil {
			return login, nil
		}
		if len(c.steps) == 1 {
			return Login{}, err
		}
		if err = fmt.Errorf("%s: %w", s.Name, err); refused == nil {
			refused = err
		} else {
			refused = fmt.Errorf("%w; %w", refused, err)
		}
	}
	return Login{}, refused
}

func (c *Control) try(s Step, with Credentials) (Login, error) {
	if s.Backend == nil {
		user, err := c.State().authenticate(with)
		return Login{User: user}, err
	}
	login, err := s.Backend.Authenticate(with)
	if err != nil {
		return Login{}, err
	}
	if err := checkForeignName(login.Name); err != nil {
		return Login{}, err
	}
	return c.adopt(s, login)
}

// adopt completes a login that a step's backend has returned. A renewed login is completed in the same way.
func (c *Control) adopt(s Step, login Login) (Login, error) {
	if s.OwnPermissions {
		user, ok := c.State().User(login.Name)
		if !ok {
			return Login{}, ErrNoUser
		}
		login.User, login.Authority = user, nil
	} else {
		login.Backend = s.Name
	}
	if renew, id := login.Renew, login.Identity(); renew != nil {
		login.Renew = func(secret string) (Login, error) {
			next, err := renew(secret)
			if err == nil {
				next, err = c.adopt(s, next)
			}
			if err == nil && next.Identity() != id {
				return Login{}, errors.New("the new secret is for a different user")
			}
			return next, err
		}
	}
	return login, nil
}

// checkForeignName rejects names that do not fit into the user-id property.
func checkForeignName(name string) error {
	if name == "" {
		return errors.New("the user has no name")
	}
	if len(name) > 255 {
		return errors.New("the user's name is longer than 255 bytes")
	}
	return nil
}
