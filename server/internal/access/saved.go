package access

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// SavedLogin is the part of a login that is needed to publish for its user later, even after a restart. It holds no secret, and no client
// can log in with it.
type SavedLogin struct {
	Identity
	// Expires is when the login ends, in ms; 0 is never.
	Expires int64
	// Rights is the result of [Saver.Save].
	Rights string
	// Tags, with commas between them, are kept only for an owner of a parameter whom another back end knows.
	Tags string
}

// Saver is an [Authority] that its back end can make again.
type Saver interface {
	// Save returns what [Resumer.Resume] needs. It is written to the log, so it must hold no password or token.
	Save() string
}

// Resumer is a [Backend] whose authorities are Savers.
type Resumer interface {
	// Resume returns an authority that decides what a user may write in a virtual host. It may wait for a server. The error matches
	// [ErrUnavailable] if a later call may succeed.
	Resume(user, vhost, rights string) (Authority, error)
}

// ErrUnavailable means that a back end cannot decide at the moment.
var ErrUnavailable = errors.New("the login service is unavailable")

// Save returns what [Control.Resume] needs.
func (l *Login) Save() SavedLogin {
	saved := SavedLogin{Identity: l.Identity()}
	if !l.Expires.IsZero() {
		saved.Expires = l.Expires.UnixMilli()
	}
	if a, ok := l.Authority.(Saver); ok {
		saved.Rights = a.Save()
	}
	return saved
}

// Expired reports whether the login has ended at a time, in ms.
func (s *SavedLogin) Expired(now int64) bool { return s.Expires != 0 && now >= s.Expires }

// Resume returns a login with the permissions that a saved login's user has now. It fails if the user is deleted or may not enter the
// virtual host, and does not check the expiry. It may wait for a server, so no lock may be held.
func (c *Control) Resume(saved SavedLogin, vhost string) (login Login, err error) {
	if saved.Backend != "" {
		login.Name, login.Backend = saved.Name, saved.Backend
		if login.Authority, err = c.resumeAuthority(saved, vhost); err != nil {
			return Login{}, err
		}
	} else if user, ok := c.State().UserOf(saved.Identity); ok {
		login.User = user
	} else {
		return Login{}, errors.New("the user was deleted")
	}
	if !login.MayEnter(c.State(), vhost) {
		return Login{}, fmt.Errorf("the user has no access to virtual host %q", vhost)
	}
	return login, nil
}

func (c *Control) resumeAuthority(saved SavedLogin, vhost string) (Authority, error) {
	for _, s := range c.steps {
		if r, ok := s.Backend.(Resumer); ok && s.Name == saved.Backend {
			return r.Resume(saved.Name, vhost, saved.Rights)
		}
	}
	return nil, fmt.Errorf("auth backend %s is not enabled", saved.Backend)
}

// AppendTo appends the login as the fields of a table.
func (s *SavedLogin) AppendTo(dst []byte) []byte {
	if s.Backend != "" {
		dst = amqp.AppendTextField(dst, "backend", s.Backend)
	}
	if s.Expires != 0 {
		dst = amqp.AppendInt64Field(dst, "expires", s.Expires)
	}
	if s.Rights != "" {
		dst = amqp.AppendTextField(dst, "rights", s.Rights)
	}
	if s.Tags != "" {
		dst = amqp.AppendTextField(dst, "tags", s.Tags)
	}
	dst = amqp.AppendTextField(dst, "user", s.Name)
	if s.ID != 0 {
		dst = amqp.AppendInt64Field(dst, "user_id", int64(s.ID))
	}
	return dst
}

// ParseSavedLogin decodes what [SavedLogin.AppendTo] has appended.
func ParseSavedLogin(fields []byte) (SavedLogin, error) {
	table, err := amqp.RawTable(fields).Decode()
	if err != nil {
		return SavedLogin{}, fmt.Errorf("saved login: %w", err)
	}
	return readSavedLogin(table)
}

func readSavedLogin(table amqp.Table) (SavedLogin, error) {
	f := &schema.Fields{Table: table}
	saved := SavedLogin{
		Identity: Identity{Name: f.Text("user"), Backend: schema.Optional[string](f, "backend"), ID: uint64(schema.Optional[int64](f, "user_id"))},
		Expires:  schema.Optional[int64](f, "expires"), Rights: schema.Optional[string](f, "rights"), Tags: schema.Optional[string](f, "tags"),
	}
	if f.Err != nil {
		return SavedLogin{}, fmt.Errorf("saved login: %w", f.Err)
	}
	return saved, nil
}
