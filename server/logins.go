package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/httpauth"
	"github.com/millrace-mq/millrace/server/internal/access/ldapauth"
	"github.com/millrace-mq/millrace/server/internal/access/oauth2"
)

// LoginConfig selects the auth backends.
type LoginConfig struct {
	// Backends are tried in order until one accepts the user: internal (the default), http and oauth2. With http:internal,
	// oauth2:internal and ldap:internal, the backend only authenticates, and the internal user of the same name supplies tags and permissions.
	Backends []string
	// HTTP, OAuth2 and LDAP configure those backends.
	HTTP   HTTPLogin
	OAuth2 OAuth2Login
	LDAP   LDAPLogin
	// AuthorityFile holds the CAs for a backend that names none. Empty means the system's.
	AuthorityFile string
}

// HTTPLogin configures a service that was written for RabbitMQ's rabbitmq_auth_backend_http.
type HTTPLogin = httpauth.Config

// OAuth2Login configures the identity providers.
type OAuth2Login = oauth2.Config

// LDAPLogin configures the directory that checks passwords.
type LDAPLogin = ldapauth.Config

// uses reports whether a backend is enabled.
func (c LoginConfig) uses(name string) bool {
	for _, b := range c.Backends {
		if before, _, _ := strings.Cut(b, ":"); before == name {
			return true
		}
	}
	return false
}

// Validate reports all errors together. It ignores the settings of disabled backends.
func (c LoginConfig) Validate() error {
	var faults []error
	seen := make(map[string]bool)
	for _, b := range c.Backends {
		switch b {
		case "internal", "http", "oauth2", "http:internal", "oauth2:internal", "ldap:internal":
		case "ldap":
			faults = append(faults, errors.New("LDAP only checks passwords; use ldap:internal, or auth_backends.N.authn = ldap with auth_backends.N.authz = internal"))
		default:
			faults = append(faults, fmt.Errorf("unknown auth backend %q; choose from internal, http, oauth2, http:internal, oauth2:internal and ldap:internal", b))
		}
		if seen[b] {
			faults = append(faults, fmt.Errorf("auth backend %s is listed twice", b))
		}
		seen[b] = true
	}
	if c.uses("http") {
		faults = append(faults, c.HTTP.Validate())
	}
	if c.uses("oauth2") {
		faults = append(faults, c.OAuth2.Validate())
	}
	if c.uses("ldap") {
		faults = append(faults, c.LDAP.Validate())
	}
	return errors.Join(faults...)
}

// steps creates the backends and reads their files. Their requests are cancelled when ctx ends.
func (c LoginConfig) steps(ctx context.Context, logger *slog.Logger) ([]access.Step, error) {
	made := make(map[string]access.Backend)
	if c.uses("http") {
		trust, err := clientTLS(cmp.Or(c.HTTP.AuthorityFile, c.AuthorityFile), c.HTTP.CertificateFile, c.HTTP.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("http auth backend: %w", err)
		}
		if c.HTTP.SkipTLSVerify {
			trust = cmp.Or(trust, &tls.Config{})
			trust.InsecureSkipVerify = true
		}
		if made["http"], err = httpauth.New(ctx, c.HTTP, trust, logger); err != nil {
			return nil, err
		}
	}
	if c.uses("oauth2") {
		trust, err := clientTLS(cmp.Or(c.OAuth2.AuthorityFile, c.AuthorityFile), "", "")
		if err != nil {
			return nil, fmt.Errorf("oauth2: %w", err)
		}
		if made["oauth2"], err = oauth2.New(ctx, c.OAuth2, trust, logger); err != nil {
			return nil, err
		}
	}
	if c.uses("ldap") {
		roots, err := loadAuthorities(cmp.Or(c.LDAP.AuthorityFile, c.AuthorityFile))
		if err != nil {
			return nil, fmt.Errorf("ldap auth backend: CA certificates: %w", err)
		}
		made["ldap"] = ldapauth.New(ctx, c.LDAP, roots)
	}
	var steps []access.Step
	for _, b := range c.Backends {
		name, permissions, _ := strings.Cut(b, ":")
		steps = append(steps, access.Step{Name: b, Backend: made[name], OwnPermissions: permissions == "internal"})
	}
	return steps, nil
}

// clientTLS returns the CAs and the client certificate for outgoing connections, or nil if there are no files.
func clientTLS(authorityFile, certificateFile, keyFile string) (*tls.Config, error) {
	if authorityFile == "" && certificateFile == "" {
		return nil, nil
	}
	roots, err := loadAuthorities(authorityFile)
	if err != nil {
		return nil, fmt.Errorf("CA certificates: %w", err)
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}
	if certificateFile != "" {
		pair, err := loadKeyPair(certificateFile, keyFile)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}
