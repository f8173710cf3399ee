package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/httpauth"
	"github.com/millrace-mq/millrace/server/internal/access/oauth2"
)

// LoginConfig says where users are looked for.
type LoginConfig struct {
	// Backends are tried in this order until one knows the user: internal, which are the broker's own users, http and oauth2.
	// With http:internal and oauth2:internal these check who somebody is, and the broker's own user of that name has the tags
	// and permissions. Empty is internal.
	Backends []string
	// HTTP is the service behind http, and OAuth2 whose tokens oauth2 takes.
	HTTP   HTTPLogin
	OAuth2 OAuth2Login
}

// HTTPLogin is a service that answers as one for RabbitMQ's rabbitmq_auth_backend_http.
type HTTPLogin = httpauth.Config

// OAuth2Login is an identity provider.
type OAuth2Login = oauth2.Config

// uses reports whether a back end is tried.
func (c LoginConfig) uses(name string) bool {
	for _, b := range c.Backends {
		if before, _, _ := strings.Cut(b, ":"); before == name {
			return true
		}
	}
	return false
}

// Validate reports all faults together. Settings of back ends that are not tried do not matter.
func (c LoginConfig) Validate() error {
	var faults []error
	seen := make(map[string]bool)
	for _, b := range c.Backends {
		switch b {
		case "internal", "http", "oauth2", "http:internal", "oauth2:internal":
		default:
			faults = append(faults, fmt.Errorf("unknown login back end %q; choose among internal, http, oauth2, http:internal and oauth2:internal", b))
		}
		if seen[b] {
			faults = append(faults, fmt.Errorf("login back end %s is named twice", b))
		}
		seen[b] = true
	}
	if c.uses("http") {
		faults = append(faults, c.HTTP.Validate())
	}
	if c.uses("oauth2") {
		faults = append(faults, c.OAuth2.Validate())
	}
	return errors.Join(faults...)
}

// steps makes the back ends, which ask nobody any more after the end of ctx. The files that they need are read.
func (c LoginConfig) steps(ctx context.Context, logger *slog.Logger) ([]access.Step, error) {
	made := make(map[string]access.Backend)
	if c.uses("http") {
		trust, err := clientTLS(c.HTTP.AuthorityFile, c.HTTP.CertificateFile, c.HTTP.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("http login: %w", err)
		}
		if made["http"], err = httpauth.New(ctx, c.HTTP, trust, logger); err != nil {
			return nil, err
		}
	}
	if c.uses("oauth2") {
		trust, err := clientTLS(c.OAuth2.AuthorityFile, "", "")
		if err != nil {
			return nil, fmt.Errorf("oauth2: %w", err)
		}
		if made["oauth2"], err = oauth2.New(ctx, c.OAuth2, trust, logger); err != nil {
			return nil, err
		}
	}
	var steps []access.Step
	for _, b := range c.Backends {
		name, permissions, _ := strings.Cut(b, ":")
		steps = append(steps, access.Step{Name: b, Backend: made[name], OwnPermissions: permissions == "internal"})
	}
	return steps, nil
}

// clientTLS is how the broker connects to others: whom it trusts, and what it shows of itself. Without files it is nil.
func clientTLS(authorityFile, certificateFile, keyFile string) (*tls.Config, error) {
	if authorityFile == "" && certificateFile == "" {
		return nil, nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if authorityFile != "" {
		authorities, err := loadCertificates(authorityFile)
		if err != nil {
			return nil, fmt.Errorf("authorities: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		for _, a := range authorities {
			config.RootCAs.AddCert(a)
		}
	}
	if certificateFile != "" {
		pair, err := loadKeyPair(certificateFile, keyFile)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}
