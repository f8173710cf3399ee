package oauth2

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// AddScopeAlias adds an alias in the form ALIAS=SCOPE SCOPE…. The alias may contain "=", and the scopes may not.
func (c *Config) AddScopeAlias(definition string) error {
	at := strings.LastIndexByte(definition, '=')
	if at <= 0 {
		return fmt.Errorf("scope alias %q is not of the form ALIAS=SCOPES", definition)
	}
	if c.ScopeAliases == nil {
		c.ScopeAliases = make(map[string][]string)
	}
	c.ScopeAliases[definition[:at]] = strings.Fields(definition[at+1:])
	return nil
}

// resources returns a complete Config for each resource, with the settings of its provider.
func (c Config) resources() (all []Config, err error) {
	providers, err := parseNamed("provider", c.Providers, (*Config).setProvider)
	if err != nil {
		return nil, err
	}
	servers, err := parseNamed("resource server", c.ResourceServers, (*Config).setResource)
	if err != nil {
		return nil, err
	}
	if c.Resource != "" || len(servers) == 0 {
		all = append(all, c)
	}
	for _, s := range servers {
		if r := c.withResource(s); r.Resource != c.Resource { // as in RabbitMQ, the top level wins
			all = append(all, r)
		}
	}
	for i := range all {
		name := all[i].DefaultProvider
		if at := slices.IndexFunc(providers, func(p named) bool { return p.name == name }); at >= 0 {
			all[i].useProvider(&providers[at].Config)
		} else if name != "" {
			return nil, fmt.Errorf("oauth2: provider %q not found; define it in --auth-oauth2-providers", name)
		}
	}
	return all, nil
}

// named holds the settings of one resource server or provider.
type named struct {
	name string
	Config
}

// parseNamed groups settings of the form NAME.KEY=VALUE by name.
func parseNamed(kind string, settings []string, set func(c *Config, key, value string) error) (all []named, err error) {
	for _, setting := range settings {
		path, value, hasValue := strings.Cut(setting, "=")
		name, key, hasKey := strings.Cut(path, ".")
		if !hasValue || !hasKey {
			return nil, fmt.Errorf("oauth2: %s setting %q is not of the form NAME.KEY=VALUE", kind, setting)
		}
		at := slices.IndexFunc(all, func(n named) bool { return n.name == name })
		if at < 0 {
			at, all = len(all), append(all, named{name: name})
		}
		if err := set(&all[at].Config, key, value); err != nil {
			return nil, fmt.Errorf("oauth2: %s %q: %w", kind, name, err)
		}
	}
	return all, nil
}

func (c *Config) setResource(key, value string) error {
	switch key {
	case "id":
		c.Resource = value
	case "resource_server_type":
		c.ResourceType = value
	case "scope_prefix":
		c.ScopePrefix = cmp.Or(value, "none")
	case "additional_scopes_key":
		c.ScopeClaims = append(c.ScopeClaims, strings.Fields(value)...)
	case "scope_aliases":
		return c.AddScopeAlias(value)
	case "preferred_username_claims":
		c.UserClaims = append(c.UserClaims, value)
	case "oauth_provider_id":
		c.DefaultProvider = value
	default:
		return fmt.Errorf("unknown key %q", key)
	}
	return nil
}

func (c *Config) setProvider(key, value string) error {
	switch key {
	case "issuer":
		c.Issuer = value
	case "jwks_uri", "signing_keys":
		c.Keys = append(c.Keys, value)
	case "discovery_endpoint_path":
		c.DiscoveryPath = value
	case "discovery_endpoint_params":
		c.DiscoveryParams = append(c.DiscoveryParams, value)
	case "algorithms":
		c.Algorithms = append(c.Algorithms, value)
	case "https.cacertfile":
		c.AuthorityFile = value
	case "https.verify":
		c.SkipTLSVerify = value == "verify_none"
	default:
		return fmt.Errorf("unknown key %q", key)
	}
	return nil
}

// withResource returns c with the settings that a resource server overrides.
func (c Config) withResource(r named) Config {
	c.Resource, c.ResourceType = cmp.Or(r.Resource, r.name), cmp.Or(r.ResourceType, c.ResourceType)
	c.ScopePrefix, c.DefaultProvider = cmp.Or(r.ScopePrefix, c.ScopePrefix), cmp.Or(r.DefaultProvider, c.DefaultProvider)
	if r.ScopeClaims != nil {
		c.ScopeClaims = r.ScopeClaims
	}
	if r.ScopeAliases != nil {
		c.ScopeAliases = r.ScopeAliases
	}
	if r.UserClaims != nil {
		c.UserClaims = r.UserClaims
	}
	return c
}

// useProvider replaces the settings that describe the identity provider.
func (c *Config) useProvider(p *Config) {
	c.Issuer, c.Keys, c.DiscoveryPath, c.DiscoveryParams = p.Issuer, p.Keys, p.DiscoveryPath, p.DiscoveryParams
	c.AuthorityFile, c.SkipTLSVerify = cmp.Or(p.AuthorityFile, c.AuthorityFile), p.SkipTLSVerify
	if p.Algorithms != nil {
		c.Algorithms = p.Algorithms
	}
}
