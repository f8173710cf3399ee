package main

import (
	"encoding/csv"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/tools/command"
)

// logins adds the flags of the auth backends.
func (f *serveFlags) logins(flags *pflag.FlagSet) {
	logins := &f.cfg.Logins
	flags.StringSliceVar(&logins.Backends, "auth", []string{"internal"},
		"auth `backends` to try, in order: internal, http, oauth2; http:internal, oauth2:internal and ldap:internal use the permissions of internal users")
	flags.StringVar(&logins.AuthorityFile, "auth-ca", "", "CA certificate `file` for the servers of auth backends; by default the system's CAs")
	httpAuthFlags(flags, &logins.HTTP)
	ldapFlags(flags, &logins.LDAP)
	oauth2ProviderFlags(flags, &logins.OAuth2)
	oauth2ClaimFlags(flags, &logins.OAuth2)
}

func httpAuthFlags(flags *pflag.FlagSet, c *server.HTTPLogin) {
	flags.StringVar(&c.UserURL, "auth-http-user", "", "`URL` at which the http backend authenticates users")
	flags.StringVar(&c.VHostURL, "auth-http-vhost", "", "`URL` for virtual host access; by default --auth-http-user with vhost in place of user")
	flags.StringVar(&c.ResourceURL, "auth-http-resource", "", "`URL` for queue and exchange access; by default the same with resource")
	flags.StringVar(&c.TopicURL, "auth-http-topic", "", "`URL` for topic access; by default the same with topic")
	flags.StringVar(&c.Method, "auth-http-method", "get", "HTTP `method`: get, or post, which keeps passwords out of URLs")
	flags.DurationVar(&c.Timeout, "auth-http-timeout", 5*time.Second, "deny access if the service does not respond within this `time`")
	flags.DurationVar(&c.Remember, "auth-http-cache-ttl", 15*time.Second, "cache each allow for this `time`")
	flags.StringVar(&c.AuthorityFile, "auth-http-ca", "", "CA certificate `file` for the service; by default --auth-ca")
	flags.StringVar(&c.CertificateFile, "auth-http-cert", "", "client certificate `file` to present to the service")
	flags.StringVar(&c.KeyFile, "auth-http-key", "", "private key `file` for --auth-http-cert")
	checkFlag(flags, &c.SkipTLSVerify, "auth-http-verify-tls", "verify the service's certificate")
}

func ldapFlags(flags *pflag.FlagSet, c *server.LDAPLogin) {
	flags.StringSliceVar(&c.URLs, "auth-ldap", nil, "`URLs` of the LDAP servers, as ldaps://HOST or ldap://HOST")
	flags.BoolVar(&c.StartTLS, "auth-ldap-starttls", false, "secure ldap:// connections with StartTLS")
	flags.StringVar(&c.AuthorityFile, "auth-ldap-ca", "", "CA certificate `file` for the LDAP servers; by default --auth-ca")
	flags.DurationVar(&c.Timeout, "auth-ldap-timeout", 5*time.Second, "give up on an LDAP server after this `time`")
	flags.StringVar(&c.UserPattern, "auth-ldap-user-pattern", "", "`name` to bind as or search for, with ${username} in it; by default the user name alone")
	flags.StringVar(&c.LookupPattern, "auth-ldap-lookup-pattern", "", "like --auth-ldap-user-pattern, but bind as this `name` if the search finds no entry")
	flags.StringVar(&c.SearchBase, "auth-ldap-search-base", "", "search for the user below this `entry`, and bind as the result")
	flags.StringVar(&c.SearchAttribute, "auth-ldap-search-attribute", "uid", "`attribute` that holds the user name")
	flags.StringVar(&c.SearchUser, "auth-ldap-search-user", "", "`name` to bind as for the search; by default it is anonymous")
	flags.StringVar(&c.SearchPassword, "auth-ldap-search-pass", "", "`password` of --auth-ldap-search-user")
}

func oauth2ProviderFlags(flags *pflag.FlagSet, c *server.OAuth2Login) {
	flags.StringVar(&c.Issuer, "auth-oauth2-issuer", "", "issuer `URL` that tokens must name; without --auth-oauth2-keys, OpenID discovery finds the keys there")
	flags.StringSliceVar(&c.Keys, "auth-oauth2-keys", nil, "`files or URLs` with the identity provider's public keys, as PEM or a JWK set")
	flags.StringVar(&c.DiscoveryPath, "auth-oauth2-discovery-path", "", "discovery `path` below the issuer; by default .well-known/openid-configuration")
	flags.StringSliceVar(&c.DiscoveryParams, "auth-oauth2-discovery-params", nil, "query `parameters` for discovery, each as NAME=VALUE")
	flags.StringSliceVar(&c.Algorithms, "auth-oauth2-algorithms", nil, "signing `algorithms` to accept, such as RS256; by default all asymmetric ones")
	flags.StringVar(&c.AuthorityFile, "auth-oauth2-ca", "", "CA certificate `file` for the identity provider; by default --auth-ca")
	checkFlag(flags, &c.SkipTLSVerify, "auth-oauth2-verify-tls", "verify the identity provider's certificate")
	checkFlag(flags, &c.AnyIssuer, "auth-oauth2-verify-iss", "require the token's issuer to match --auth-oauth2-issuer")
	flags.StringSliceVar(&c.Providers, "auth-oauth2-providers", nil, "`settings` of named identity providers, each as NAME.KEY=VALUE")
	flags.StringVar(&c.DefaultProvider, "auth-oauth2-default-provider", "", "`name` of the provider for resource servers that name none")
}

func oauth2ClaimFlags(flags *pflag.FlagSet, c *server.OAuth2Login) {
	flags.StringVar(&c.Resource, "auth-oauth2-resource", "", "resource server `id` of this broker: the audience of tokens and the default scope prefix")
	checkFlag(flags, &c.AnyAudience, "auth-oauth2-verify-aud", "require the resource server id in the token's audience")
	flags.StringSliceVar(&c.UserClaims, "auth-oauth2-username", nil, "`claims` to take the user name from, before sub and client_id")
	flags.StringVar(&c.ScopePrefix, "auth-oauth2-scope-prefix", "", "`prefix` of this broker's scopes, or none; by default the resource server id and a dot")
	flags.StringSliceVar(&c.ScopeClaims, "auth-oauth2-scope-claims", nil, "further `claims` that hold scopes, such as roles or realm_access.roles")
	flags.Var(scopeAliases{c}, "auth-oauth2-scope-aliases", "`aliases` for scopes, each as ALIAS=SCOPE SCOPE…")
	flags.StringVar(&c.ResourceType, "auth-oauth2-resource-type", "", "`type` of the entries in authorization_details that apply to this broker")
	flags.StringSliceVar(&c.ResourceServers, "auth-oauth2-resource-servers", nil, "`settings` of further resource servers, each as NAME.KEY=VALUE")
}

// checkFlag adds a flag that is true by default, for a field that disables a check.
func checkFlag(flags *pflag.FlagSet, skip *bool, name, usage string) {
	flags.VarPF((*negatedBool)(skip), name, "", usage).NoOptDefVal = "true"
}

// negatedBool is a flag that stores the opposite of its value.
type negatedBool bool

// Set implements pflag.Value.
func (n *negatedBool) Set(text string) error {
	on, err := strconv.ParseBool(text)
	if err == nil {
		*n = negatedBool(!on)
	}
	return err
}

// String implements pflag.Value.
func (n *negatedBool) String() string { return strconv.FormatBool(!bool(*n)) }

// Type implements pflag.Value.
func (n *negatedBool) Type() string { return "bool" }

// scopeAliases is a list flag whose elements are ALIAS=SCOPES.
type scopeAliases struct{ c *server.OAuth2Login }

// Set implements pflag.Value.
func (s scopeAliases) Set(list string) error {
	aliases, err := csv.NewReader(strings.NewReader(list)).Read()
	if err != nil && err != io.EOF {
		return err
	}
	return s.Replace(append(s.GetSlice(), aliases...))
}

// String implements pflag.Value.
func (s scopeAliases) String() string { return strings.Join(s.GetSlice(), ",") }

// Type implements pflag.Value.
func (s scopeAliases) Type() string { return "stringSlice" }

// Append implements pflag.SliceValue.
func (s scopeAliases) Append(alias string) error { return s.c.AddScopeAlias(alias) }

// Replace implements pflag.SliceValue.
func (s scopeAliases) Replace(aliases []string) error {
	s.c.ScopeAliases = nil
	for _, alias := range aliases {
		if err := s.Append(alias); err != nil {
			return err
		}
	}
	return nil
}

// GetSlice implements pflag.SliceValue.
func (s scopeAliases) GetSlice() (aliases []string) {
	for _, name := range slices.Sorted(maps.Keys(s.c.ScopeAliases)) {
		aliases = append(aliases, name+"="+strings.Join(s.c.ScopeAliases[name], " "))
	}
	return aliases
}

func completeLogins(c *cobra.Command) {
	command.List(c, "auth", "internal\tthe broker's own users", "http\tan HTTP service", "oauth2\ttokens", "ldap:internal\tpasswords in a directory")
	command.Choices(c, "auth-http-method", "get", "post")
}
