package ldapauth

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// Config describes the directory.
type Config struct {
	// URLs are the servers, as ldap://HOST[:PORT] or ldaps://HOST[:PORT]. The next is tried if one does not answer.
	URLs []string
	// StartTLS secures the connections to ldap:// servers. AuthorityFile has the CAs for their certificates, which are always verified.
	StartTLS      bool
	AuthorityFile string
	// Timeout limits a login at each server. The default is five seconds.
	Timeout time.Duration
	// UserPattern makes the name to bind as, or to search for, from ${username}. ${ad_domain} and ${ad_user} are the parts of DOMAIN\user.
	// The default is the name alone.
	UserPattern string
	// LookupPattern is used if UserPattern is empty. If a search for it finds no entry, it is the name to bind as.
	LookupPattern string
	// SearchBase, unless empty, has the user's entry found below it by SearchAttribute, whose default is uid. SearchUser and SearchPassword
	// are the login for that search, which is anonymous without them.
	SearchBase, SearchAttribute, SearchUser, SearchPassword string
}

var ports = map[string]string{"ldap": "389", "ldaps": "636"}

// Validate reports all errors together.
func (c *Config) Validate() error {
	var faults []error
	fail := func(text string) { faults = append(faults, errors.New("ldap auth backend: "+text)) }
	if len(c.URLs) == 0 {
		fail("no server is set")
	}
	for i, text := range c.URLs {
		if u, err := url.Parse(text); err != nil || ports[u.Scheme] == "" || u.Hostname() == "" || u.User != nil || len(u.Path) > 1 {
			fail(fmt.Sprintf("server %d is not ldap://HOST[:PORT] or ldaps://HOST[:PORT]", i+1))
		}
	}
	if p := cmp.Or(c.UserPattern, c.LookupPattern); p != "" && !strings.Contains(p, "${username}") && !strings.Contains(p, "${ad_user}") {
		fail("the user pattern lacks ${username}, so one password would log in every user")
	}
	if (c.SearchUser == "") != (c.SearchPassword == "") {
		fail("the search needs both a user and a password, or neither")
	}
	if c.Timeout < 0 {
		fail("the timeout is negative")
	}
	return errors.Join(faults...)
}

// Backend implements [access.Backend]. It is safe for concurrent use.
type Backend struct {
	ctx   context.Context
	cfg   Config
	roots *x509.CertPool
	first atomic.Int64 // the server that answered last

	health health
}

// New returns a backend for a valid configuration. Its logins are cancelled when ctx ends. roots is nil for the system's CAs.
func New(ctx context.Context, cfg Config, roots *x509.CertPool) *Backend {
	cfg.Timeout = cmp.Or(cfg.Timeout, 5*time.Second)
	return &Backend{ctx: ctx, cfg: cfg, roots: roots}
}

// Authenticate implements [access.Backend]. The error matches [access.ErrUnavailable] if no server has judged the login.
func (b *Backend) Authenticate(with access.Credentials) (access.Login, error) {
	switch {
	case with.Bearer:
		return access.Login{}, access.ErrIsToken
	case with.Password == "": // servers take that for an anonymous bind, and accept it
		return access.Login{}, access.ErrBlankPassword
	case with.Name == "":
		return access.Login{}, access.ErrNoUser
	}
	if cause := b.health.begin(time.Now(), 2*b.cfg.Timeout*time.Duration(len(b.cfg.URLs))); cause != nil {
		return access.Login{}, cause
	}
	first, failures := int(b.first.Load()), []string(nil)
	for i := range b.cfg.URLs {
		server := (first + i) % len(b.cfg.URLs)
		err := b.check(b.cfg.URLs[server], with)
		if err == nil || errors.Is(err, access.ErrWrongPassword) || errors.Is(err, access.ErrNoUser) || errors.Is(err, errRefused) {
			b.first.Store(int64(server))
			b.health.end(time.Now(), nil)
			return access.Login{User: access.User{Name: with.Name}}, err
		}
		failures = append(failures, fmt.Sprintf("%s: %.300s", b.cfg.URLs[server], err))
	}
	cause := fmt.Errorf("%w: %s", access.ErrUnavailable, strings.Join(failures, "; "))
	b.health.end(time.Now(), cause)
	return access.Login{}, cause
}

// errRefused is matched by a server's verdict on one user, such as on a locked account.
var errRefused = errors.New("refused by the directory")

// check asks one server.
func (b *Backend) check(server string, with access.Credentials) error {
	ctx, cancel := context.WithTimeoutCause(b.ctx, b.cfg.Timeout, errors.New("no answer in time"))
	defer cancel()
	conn, err := b.connect(ctx, server)
	if err == nil {
		conn.Start()
		defer conn.Close()
		err = b.bind(conn, with)
	}
	return cmp.Or(context.Cause(ctx), err)
}

func (b *Backend) bind(conn *ldap.Conn, with access.Credentials) error {
	name := b.fill(with.Name)
	if b.cfg.SearchBase != "" {
		entry, err := b.search(conn, name)
		if err != nil && !(errors.Is(err, access.ErrNoUser) && b.bindsUnfound()) {
			return err
		}
		name = cmp.Or(entry, name)
	}
	err := conn.Bind(name, with.Password)
	switch {
	case ldap.IsErrorWithCode(err, ldap.LDAPResultInvalidCredentials):
		return access.ErrWrongPassword
	case ldap.IsErrorAnyOf(err, ldap.LDAPResultNoSuchObject, ldap.LDAPResultInvalidDNSyntax, ldap.LDAPResultInappropriateAuthentication,
		ldap.LDAPResultInsufficientAccessRights, ldap.LDAPResultConstraintViolation, ldap.LDAPResultUnwillingToPerform):
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	return err
}

// bindsUnfound reports whether a user whom the search does not find may bind by the pattern. Otherwise the search base keeps that user out.
func (b *Backend) bindsUnfound() bool {
	return b.cfg.UserPattern == "" && b.cfg.LookupPattern != "" || strings.Contains(b.cfg.UserPattern, "=")
}

// fill puts a user's name into the pattern. In a distinguished name it is escaped, so that it cannot name another entry.
func (b *Backend) fill(name string) string {
	pattern := cmp.Or(b.cfg.UserPattern, b.cfg.LookupPattern, "${username}")
	domain, user, ok := strings.Cut(name, `\`)
	if !ok {
		domain, user = "", name
	}
	if strings.Contains(pattern, "=") {
		name, domain, user = ldap.EscapeDN(name), ldap.EscapeDN(domain), ldap.EscapeDN(user)
	}
	return strings.NewReplacer("${username}", name, "${ad_domain}", domain, "${ad_user}", user).Replace(pattern)
}

// search returns the distinguished name of the only entry with a value.
func (b *Backend) search(conn *ldap.Conn, value string) (string, error) {
	if b.cfg.SearchUser != "" {
		if err := conn.Bind(b.cfg.SearchUser, b.cfg.SearchPassword); err != nil {
			return "", fmt.Errorf("bind as the search user: %w", err)
		}
	}
	found, err := conn.Search(&ldap.SearchRequest{
		BaseDN: b.cfg.SearchBase, Scope: ldap.ScopeWholeSubtree, SizeLimit: 2, EnforceSizeLimit: true, Attributes: []string{"1.1"}, // no attributes
		Filter: "(" + cmp.Or(b.cfg.SearchAttribute, "uid") + "=" + ldap.EscapeFilter(value) + ")",
	})
	switch {
	case ldap.IsErrorWithCode(err, ldap.LDAPResultSizeLimitExceeded), errors.Is(err, ldap.ErrSizeLimitExceeded), err == nil && len(found.Entries) > 1:
		return "", fmt.Errorf("%w: several entries have that name", errRefused)
	case err != nil:
		return "", fmt.Errorf("search: %w", err)
	case len(found.Entries) == 0:
		return "", fmt.Errorf("in the directory: %w", access.ErrNoUser)
	}
	return found.Entries[0].DN, nil
}
