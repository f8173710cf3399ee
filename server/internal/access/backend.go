package access

import (
	"errors"
	"fmt"
	"time"
)

// Login is somebody who has logged in. Immutable.
type Login struct {
	// User has the name and the tags. The tags of the broker's own users are those of the moment of the login.
	User
	// Backend names the back end that provides Authority. It is empty for the broker's own users.
	Backend string
	// Authority decides what the user may do; nil stands for the permissions in the State.
	Authority Authority
	// Expires is when the login ends unless it is renewed; zero is never.
	Expires time.Time
	// ClientID is the client's name in protocols that have one (MQTT).
	ClientID string
	// Renew makes a new login of the same user out of a new secret; nil if a new secret changes nothing.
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

// In returns whom a channel works for in a virtual host.
func (l *Login) In(vhost string) Subject {
	return Subject{User: l.Name, VHost: vhost, Backend: l.Backend, ID: l.ID, ClientID: l.ClientID, Monitors: l.MayMonitor(), Authority: l.Authority}
}

// Authority decides what somebody may do who is not to be looked for in the State. Its methods may wait for a server, so no
// lock may be held. They must be safe for concurrent use. A question that gets no answer is answered with no, and the
// authority logs why.
type Authority interface {
	MayEnter(vhost string) bool
	Allows(vhost string, o Operation, r Resource) bool
	// AllowsTopic is asked for each routing key of a topic exchange, after Allows. The key is exact; see [PlainKey].
	AllowsTopic(vhost string, o Operation, exchange, key string) bool
	// Generation grows whenever earlier answers may not hold any more.
	Generation() uint64
}

// Backend knows users whom the State does not.
type Backend interface {
	// Authenticate finds the user whom credentials prove. It may wait for a server. The error is for the log and
	// holds no secret.
	Authenticate(with Credentials) (Login, error)
}

// Step is a place to look for a user.
type Step struct {
	// Name identifies the step in the log and in [Identity.Backend].
	Name string
	// Backend is asked; nil stands for the users in the State.
	Backend Backend
	// OwnPermissions takes tags and permissions from the State, whoever has checked the password.
	OwnPermissions bool
}

// Authenticate finds the user whom credentials prove (CONN-06). The steps of the configuration are tried in turn until one
// knows him. loopback says that he comes from this machine. No lock may be held.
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

// adopt completes a login that a step's back end has returned. A renewed login is completed in the same way.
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
				return Login{}, errors.New("the new secret is another user's")
			}
			return next, err
		}
	}
	return login, nil
}

// checkForeignName refuses names that cannot travel: messages have the user's as a short string.
func checkForeignName(name string) error {
	if name == "" {
		return errors.New("the user has no name")
	}
	if len(name) > 255 {
		return errors.New("the user's name is longer than 255 bytes")
	}
	return nil
}
