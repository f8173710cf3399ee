package settings

import (
	"cmp"
	"errors"
	"net"
	"slices"
)

// ldapTranslations has the keys of RabbitMQ's LDAP backend.
var ldapTranslations = []translation{
	{"auth_ldap.servers.*", "auth-ldap", ldapURLs},
	{"auth_ldap.port", "auth-ldap", ldapURLs},
	{"auth_ldap.use_ssl", "auth-ldap", ldapURLs},
	{"auth_ldap.queries.*", "auth-ldap", ldapQuery},
	{"auth_ldap.use_starttls", "auth-ldap-starttls", nil},
	{"auth_ldap.timeout", "auth-ldap-timeout", ldapTimeout},
	{"auth_ldap.user_bind_pattern", "auth-ldap-user-pattern", ldapBindPattern},
	{"auth_ldap.user_dn_pattern", "auth-ldap-lookup-pattern", ldapLookupPattern},
	{"auth_ldap.user_dn_pattern", "auth-ldap-user-pattern", unless("auth_ldap.user_bind_pattern", asItIs)},
	{"auth_ldap.dn_lookup_base", "auth-ldap-search-base", ldapBase},
	{"auth_ldap.dn_lookup_bind", "auth-ldap-search-base", ldapBase},
	{"auth_ldap.dn_lookup_attribute", "auth-ldap-search-attribute", nil},
	{"auth_ldap.dn_lookup_bind.user_dn", "auth-ldap-search-user", nil},
	{"auth_ldap.dn_lookup_bind.password", "auth-ldap-search-pass", ldapPassword},
	{"auth_ldap.ssl_options.cacertfile", "auth-ldap-ca", nil},
}

// usesBackend reports whether an auth backend is enabled. Otherwise its keys must not prevent a start.
func (f file) usesBackend(name string) bool {
	return slices.ContainsFunc(f.withKeys("auth_backends.*"), func(l line) bool { return backendName(l.value) == name })
}

func ldapURLs(_ line, f file) (string, error) {
	scheme, servers := "ldap://", f.withKeys("auth_ldap.servers.*")
	if f.isOn("auth_ldap.use_ssl") {
		scheme = "ldaps://"
	}
	var urls []string
	for _, l := range slices.SortedStableFunc(slices.Values(servers), byNumber) {
		urls = append(urls, scheme+net.JoinHostPort(l.value, cmp.Or(f.last("auth_ldap.port"), "389")))
	}
	return joinList(urls), nil
}

// ldapQuery refuses a rule that would keep users out, because ignoring it could let them in.
func ldapQuery(_ line, f file) (string, error) {
	if !f.usesBackend("ldap") {
		return "", ignore("the LDAP backend is not enabled")
	}
	return "", errors.New("LDAP only checks passwords; remove the query, and give the broker's own users their permissions and tags")
}

func ldapTimeout(l line, f file) (string, error) {
	if l.value == "infinity" {
		return "", ignore("a slow server denies the login")
	}
	return in("ms")(l, f)
}

func ldapPassword(l line, f file) (string, error) {
	if !f.usesBackend("ldap") {
		return l.value, nil
	}
	return notEncrypted(l, f)
}

// searchesLDAP reports whether RabbitMQ would search before the user's bind. A later search serves only its queries. Without an attribute
// it binds by a pattern; if there is none either, the search is by uid.
func (f file) searchesLDAP() bool {
	before := f.last("auth_ldap.dn_lookup_bind.user_dn") != "" || f.is("auth_ldap.dn_lookup_bind", "anon")
	byPattern := f.is("auth_ldap.dn_lookup_attribute", "none") ||
		f.last("auth_ldap.dn_lookup_attribute") == "" && f.last("auth_ldap.user_dn_pattern")+f.last("auth_ldap.user_bind_pattern") != ""
	return before && !byPattern && f.last("auth_ldap.dn_lookup_base") != ""
}

func ldapBase(_ line, f file) (string, error) {
	if !f.searchesLDAP() {
		return "", ignore("")
	}
	return f.last("auth_ldap.dn_lookup_base"), nil
}

func ldapBindPattern(l line, f file) (string, error) {
	if f.searchesLDAP() {
		return "", ignore("as in RabbitMQ, a search before the bind uses only auth_ldap.user_dn_pattern")
	}
	return l.value, nil
}

func ldapLookupPattern(l line, f file) (string, error) {
	if !f.searchesLDAP() {
		return "", errNextRow
	}
	return l.value, nil
}
