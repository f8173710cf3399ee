package oauth2

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// Config says which tokens are accepted, and how they are read.
type Config struct {
	// Resource is the identity provider's name for this broker. It must be in a token's audience (aud).
	Resource string
	// Issuer is the required issuer (iss). Empty accepts any issuer that has one of the keys.
	Issuer string
	// Keys locates the provider's public keys: PEM files, JWK set files, or URLs of JWK sets. A URL must be https or local.
	Keys []string
	// AuthorityFile holds the CAs for those URLs. Empty means the system's.
	AuthorityFile string
	// AnyAudience disables the audience check.
	AnyAudience bool
	// Algorithms lists the accepted signature algorithms. The default is all asymmetric ones.
	Algorithms []string
	// UserClaims lists the claims that may hold the user's name. The first one present wins; sub and client_id are tried last.
	UserClaims []string
	// ScopePrefix marks the scopes meant for this broker. The default is Resource followed by a dot.
	ScopePrefix string
	// ScopeClaims are further claims with scopes, such as realm_access.roles.
	ScopeClaims []string
	// ScopeAliases maps a scope to the scopes that it implies.
	ScopeAliases map[string][]string
}

var asymmetric = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

func (c Config) algorithms() []jose.SignatureAlgorithm {
	if len(c.Algorithms) == 0 {
		return asymmetric
	}
	var all []jose.SignatureAlgorithm
	for _, name := range c.Algorithms {
		all = append(all, jose.SignatureAlgorithm(name))
	}
	return all
}

// Validate reports all errors together. It does not read files.
func (c Config) Validate() error {
	var faults []error
	if c.Resource == "" {
		faults = append(faults, errors.New("oauth2: no resource is given: what the identity provider calls this broker"))
	}
	if len(c.Keys) == 0 {
		faults = append(faults, errors.New("oauth2: no keys are given: a file or the address of the identity provider's keys"))
	}
	for _, from := range c.Keys {
		if isAddress(from) {
			faults = append(faults, checkAddress(from))
		}
	}
	for _, a := range c.algorithms() {
		if !slices.Contains(asymmetric, a) {
			faults = append(faults, fmt.Errorf("oauth2: algorithm %q is not one of %v", a, asymmetric))
		}
	}
	return errors.Join(faults...)
}

func isAddress(source string) bool { return strings.Contains(source, "://") }

// checkAddress rejects a URL whose response could be altered in transit.
func checkAddress(address string) error {
	u, err := url.Parse(address)
	if err != nil {
		return errors.New("oauth2: the address of the keys is not a URL")
	}
	if u.Host == "" || u.Scheme != "https" && !(u.Scheme == "http" && isLoopback(u.Hostname())) {
		return fmt.Errorf("oauth2: keys from %s: only https is safe, or http on this machine", u.Redacted())
	}
	return nil
}

func isLoopback(host string) bool {
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
