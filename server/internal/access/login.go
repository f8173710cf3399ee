package access

import (
	"errors"
	"fmt"
	"io"

	"github.com/millrace-mq/millrace/internal/refusal"
)

// Reasons for refusing a login, besides ErrNoUser. They are logged, and never sent to the client.
var (
	ErrWrongPassword = errors.New("wrong password")
	ErrBlankPassword = errors.New("blank password")
	ErrNoPassword    = errors.New("the user has no password")
	ErrLoopbackOnly  = errors.New("the user may only connect from localhost")
	ErrIsToken       = errors.New("this backend does not accept tokens")
)

// Credentials are what a client presents to log in.
type Credentials struct {
	Name     string
	Password string
	// CertificateVerified means that the name comes from a verified certificate; there is no password.
	CertificateVerified bool
	// Bearer means that Password is a token that names the user. Backends that check passwords refuse it.
	Bearer bool
	// Protocol is amqp091, amqp10, mqtt or http, as RabbitMQ counts logins. Peer is the client's address without the port.
	Protocol, Peer string
	// VHost is the virtual host, if it is known at the login: for MQTT, and for API requests that name one. ClientID is an MQTT client's.
	VHost, ClientID string
}

// authenticate verifies the credentials of an internal user.
func (s *State) authenticate(with Credentials) (User, error) {
	user, ok := s.User(with.Name)
	switch {
	case with.CertificateVerified && ok:
	case with.Bearer:
		return User{}, ErrIsToken
	case !with.CertificateVerified && with.Password == "":
		return User{}, ErrBlankPassword
	case !ok:
		// Take as long as for an existing user, so that timing does not reveal names.
		User{PasswordHash: dummyHash}.Verify(with.Password)
		return User{}, ErrNoUser
	case user.PasswordHash == "":
		return User{}, ErrNoPassword
	case !user.Verify(with.Password):
		return User{}, ErrWrongPassword
	}
	return user, nil
}

// dummyHash is well-formed and matches no known password.
const dummyHash = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"

// LoginRefused is the error for a client whose login failed, whatever the reason (CONN-06). Errors are
// *refusal.Error.
func LoginRefused(mechanism string) error {
	return refusal.Errorf(refusal.Forbidden,
		"Login was refused using authentication mechanism %s. For details see the broker logfile.", mechanism)
}

// FirstStart is the user and virtual host of a new broker (AUTH-06).
type FirstStart struct {
	VHost      VHost
	User       string
	Password   string
	Tags       []string
	Permission struct{ Configure, Write, Read string }
}

// DefaultFirstStart is RabbitMQ's: the administrator guest, password guest, with full access to the virtual host /, whose id is 1.
func DefaultFirstStart() FirstStart {
	f := FirstStart{
		VHost: VHost{Name: "/", ID: 1, Description: "Default virtual host"},
		User:  "guest", Password: "guest", Tags: []string{TagAdministrator},
	}
	f.Permission.Configure, f.Permission.Write, f.Permission.Read = ".*", ".*", ".*"
	return f
}

// DefaultLoopbackUsers returns the users with a well-known password.
func DefaultLoopbackUsers() []string { return []string{"guest"} }

// Changes returns the changes to log. The password is salted with bytes from random.
func (f FirstStart) Changes(random io.Reader) ([]Change, error) {
	hash, err := HashPassword(random, SHA256, f.Password)
	if err != nil {
		return nil, err
	}
	return []Change{
		PutVHost{f.VHost},
		PutUser{User{Name: f.User, PasswordHash: hash, Hashing: SHA256, Tags: f.Tags}},
		SetPermission{Permission: Permission{
			User: f.User, VHost: f.VHost.Name,
			Configure: f.Permission.Configure, Write: f.Permission.Write, Read: f.Permission.Read,
		}},
	}, nil
}

// PublicReason describes a failed login without a backend's error text, which may name internal hosts and files.
func PublicReason(name string, err error) string {
	for _, reason := range []error{ErrWrongPassword, ErrUnavailable, ErrBlankPassword, ErrNoPassword, ErrLoopbackOnly, ErrNoUser} {
		if errors.Is(err, reason) {
			return fmt.Sprintf("login of %.255q: %v", name, reason)
		}
	}
	return fmt.Sprintf("login of %.255q: refused; the broker's log has the reason", name)
}
