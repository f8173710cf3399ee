package oauth2

import (
	"cmp"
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
	// ResourceType selects the entries of the claim authorization_details (RFC 9396) that apply. Empty ignores that claim.
	ResourceType string
	// Issuer is the required issuer (iss). Empty accepts any issuer that has one of the keys. If Keys is empty, they are found from this URL
	// by OpenID Connect discovery.
	Issuer string
	// AnyIssuer disables the issuer check, so that Issuer is used only for discovery.
	AnyIssuer bool
	// DiscoveryPath is appended to Issuer for discovery. The default is .well-known/openid-configuration.
	DiscoveryPath string
	// DiscoveryParams are query parameters for discovery, each as NAME=VALUE.
	DiscoveryParams []string
	// Keys locates the provider's public keys: PEM files, JWK set files, or URLs of JWK sets. A URL must be https or local.
	Keys []string
	// AuthorityFile holds the CAs for those URLs. Empty means the system's.
	AuthorityFile string
	// SkipTLSVerify accepts any certificate at those URLs.
	SkipTLSVerify bool
	// AnyAudience disables the audience check.
	AnyAudience bool
	// Algorithms lists the accepted signature algorithms. The default is all asymmetric ones.
	Algorithms []string
	// UserClaims lists the claims that may hold the user's name. The first one present wins; sub and client_id are tried last.
	UserClaims []string
	// ScopePrefix marks the scopes meant for this broker. The default is Resource followed by a dot; "none" means no prefix.
	ScopePrefix string
	// ScopeClaims are further claims with scopes, such as realm_access.roles.
	ScopeClaims []string
	// ScopeAliases maps a scope to the scopes that it implies.
	ScopeAliases map[string][]string
	// ResourceServers defines further resources, each setting as NAME.KEY=VALUE with the keys of RabbitMQ's auth_oauth2.resource_servers.
	// A token's audience selects the resource. Settings that a resource lacks are those above.
	ResourceServers []string
	// Providers defines named identity providers in the same way, with the keys of auth_oauth2.oauth_providers.
	Providers []string
	// DefaultProvider names the provider of resources that name none. Empty means Issuer and Keys.
	DefaultProvider string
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
	resources, err := c.resources()
	if err != nil {
		return err
	}
	var faults []error
	for _, r := range resources {
		faults = append(faults, r.validateResource())
	}
	return errors.Join(faults...)
}

func (c Config) validateResource() error {
	var faults []error
	if c.Resource == "" {
		faults = append(faults, errors.New("oauth2: the resource server id is missing; set --auth-oauth2-resource"))
	}
	if len(c.Keys) == 0 && !isAddress(c.Issuer) {
		faults = append(faults, fmt.Errorf("oauth2: no signing keys for resource %q; set --auth-oauth2-issuer to a URL, or --auth-oauth2-keys", c.Resource))
	}
	for _, from := range c.keySources() {
		if isAddress(from) {
			faults = append(faults, checkAddress(from))
		}
	}
	for _, a := range c.algorithms() {
		if !slices.Contains(asymmetric, a) {
			faults = append(faults, fmt.Errorf("oauth2: unsupported algorithm %q; choose from %v", a, asymmetric))
		}
	}
	return errors.Join(faults...)
}

// keySources returns Keys, or else the discovery URL.
func (c Config) keySources() []string {
	if len(c.Keys) > 0 {
		return c.Keys
	}
	address := strings.TrimRight(c.Issuer, "/") + "/" + strings.TrimLeft(cmp.Or(c.DiscoveryPath, ".well-known/openid-configuration"), "/")
	query := url.Values{}
	for _, param := range c.DiscoveryParams {
		name, value, _ := strings.Cut(param, "=")
		query.Add(name, value)
	}
	if len(query) > 0 {
		address += "?" + query.Encode()
	}
	return []string{address}
}

// scopePrefix returns the prefix of the scopes that are meant for this broker.
func (c Config) scopePrefix() string {
	if c.ScopePrefix == "none" {
		return ""
	}
	return cmp.Or(c.ScopePrefix, c.Resource+".")
}

func isAddress(source string) bool { return strings.Contains(source, "://") }

// checkAddress rejects a URL whose response could be altered in transit.
func checkAddress(address string) error {
	u, err := url.Parse(address)
	if err != nil {
		return errors.New("oauth2: invalid URL for the signing keys")
	}
	if u.Host == "" || u.Scheme != "https" && !(u.Scheme == "http" && isLoopback(u.Hostname())) {
		return fmt.Errorf("oauth2: %s: https is required, except on localhost", u.Redacted())
	}
	return nil
}

func isLoopback(host string) bool {
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
