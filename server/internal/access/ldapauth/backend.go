package ldapauth

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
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
	if p := c.UserPattern; p != "" && !strings.Contains(p, "${username}") && !strings.Contains(p, "${ad_user}") {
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
}

// New returns a backend for a valid configuration. Its logins are cancelled when ctx ends. roots is nil for the system's CAs.
func New(ctx context.Context, cfg Config, roots *x509.CertPool) *Backend {
	return &Backend{ctx: ctx, cfg: cfg, roots: roots}
}

// Authenticate implements [access.Backend].
func (b *Backend) Authenticate(with access.Credentials) (_ access.Login, err error) {
	switch {
	case with.Bearer:
		return access.Login{}, access.ErrIsToken
	case with.Password == "": // servers take that for an anonymous bind, and accept it
		return access.Login{}, access.ErrBlankPassword
	case with.Name == "":
		return access.Login{}, access.ErrNoUser
	}
	first := int(b.first.Load())
	for i := range b.cfg.URLs {
		server := (first + i) % len(b.cfg.URLs)
		failure := b.check(b.cfg.URLs[server], with)
		if failure == nil || errors.Is(failure, access.ErrWrongPassword) || errors.Is(failure, access.ErrNoUser) {
			b.first.Store(int64(server))
			return access.Login{User: access.User{Name: with.Name}}, failure
		}
		err = errors.Join(err, fmt.Errorf("%s: %w", b.cfg.URLs[server], failure))
	}
	return access.Login{}, err
}

// check asks one server.
func (b *Backend) check(server string, with access.Credentials) (err error) {
	ctx, cancel := context.WithTimeoutCause(b.ctx, cmp.Or(b.cfg.Timeout, 5*time.Second), errors.New("no answer in time"))
	defer cancel()
	u, _ := url.Parse(server) // already validated
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), ports[u.Scheme])))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	stream, secure, trust := socket, u.Scheme == "ldaps", &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: b.roots, ServerName: u.Hostname()}
	if secure {
		encrypted := tls.Client(socket, trust)
		if err := encrypted.HandshakeContext(ctx); err != nil {
			return err
		}
		stream = encrypted
	}
	conn := ldap.NewConn(stream, secure)
	conn.Start()
	defer conn.Close()
	if b.cfg.StartTLS && !secure {
		err = conn.StartTLS(trust)
	}
	if err == nil {
		err = b.bind(conn, with)
	}
	return cmp.Or(context.Cause(ctx), err)
}

func (b *Backend) bind(conn *ldap.Conn, with access.Credentials) (err error) {
	name := b.fill(with.Name)
	if b.cfg.SearchBase != "" {
		if name, err = b.search(conn, name); err != nil {
			return err
		}
	}
	if err = conn.Bind(name, with.Password); ldap.IsErrorWithCode(err, ldap.LDAPResultInvalidCredentials) {
		return access.ErrWrongPassword
	}
	return err
}

// fill puts a user's name into the pattern. In a distinguished name it is escaped, so that it cannot name another entry.
func (b *Backend) fill(name string) string {
	pattern := cmp.Or(b.cfg.UserPattern, "${username}")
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
	case err != nil:
		return "", fmt.Errorf("search: %w", err)
	case len(found.Entries) == 0:
		return "", fmt.Errorf("in the directory: %w", access.ErrNoUser)
	case len(found.Entries) > 1:
		return "", errors.New("several entries have that name")
	}
	return found.Entries[0].DN, nil
}
