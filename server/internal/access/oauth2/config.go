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

// Config says whose tokens are taken, and how they are read.
type Config struct {
	// Resource is what the identity provider calls this broker: tokens must be for it (aud).
	Resource string
	// Issuer is who must have issued them (iss); empty is anybody who has one of the keys.
	Issuer string
	// Keys are where the provider's public keys are: files, in PEM or as a JWK set, and addresses of JWK sets. Those must be
	// https, or on this machine.
	Keys []string
	// AuthorityFile has the authorities behind the certificates of these addresses; empty stands for the system's.
	AuthorityFile string
	// AnyAudience takes tokens that are for others too.
	AnyAudience bool
	// Algorithms are those that tokens may be signed with; none stands for all that are asymmetric.
	Algorithms []string
	// UserClaims are the claims that may hold the user's name; the first that a token has counts. After them come sub and
	// client_id.
	UserClaims []string
	// ScopePrefix begins the scopes that are for this broker; empty stands for Resource and a dot.
	ScopePrefix string
	// ScopeClaims are further claims with scopes, such as realm_access.roles.
	ScopeClaims []string
	// ScopeAliases are scopes that stand for others.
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

// Validate reports all faults together. Files are not looked at.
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

// checkAddress refuses an address whose answer others could change on its way.
func checkAddress(address string) error {
	u, err := url.Parse(address)
	if err != nil {
		return errors.New("oauth2: the address of the keys is not a URL")
	}
	if u.Host == "" || u.Scheme != "https" && !(u.Scheme == "http" && onThisMachine(u.Hostname())) {
		return fmt.Errorf("oauth2: keys from %s: only https is safe, or http on this machine", u.Redacted())
	}
	return nil
}

func onThisMachine(host string) bool {
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
