package settings

import (
	"cmp"
	"encoding/csv"
	"maps"
	"slices"
	"strings"
)

// oauth2Translations has the keys of RabbitMQ's OAuth 2 plugin.
var oauth2Translations = []translation{
	{"auth_oauth2.resource_server_id", "auth-oauth2-resource", nil},
	{"auth_oauth2.resource_server_type", "auth-oauth2-resource-type", nil},
	{"auth_oauth2.preferred_username_claims.*", "auth-oauth2-username", listOf("auth_oauth2.preferred_username_claims.*")},
	{"auth_oauth2.scope_prefix", "auth-oauth2-scope-prefix", scopePrefix},
	{"auth_oauth2.additional_scopes_key", "auth-oauth2-scope-claims", words},
	{"auth_oauth2.scope_aliases.*", "auth-oauth2-scope-aliases", rootAliases},
	{"auth_oauth2.jwks_ur[il]", "auth-oauth2-keys", oauth2Keys},
	{"auth_oauth2.signing_keys.*", "auth-oauth2-keys", oauth2Keys},
	{"auth_oauth2.default_key", "auth-oauth2-keys", ignoredBecause("")}, // every key is tried
	{"auth_oauth2.algorithms.*", "auth-oauth2-algorithms", rootAlgorithms},
	{"auth_oauth2.discovery_endpoint_path", "auth-oauth2-discovery-path", nil},
	{"auth_oauth2.discovery_endpoint_params.*", "auth-oauth2-discovery-params", rootDiscoveryParams},
	{"auth_oauth2.https.cacertfile", "auth-oauth2-ca", nil},
	{"auth_oauth2.https.verify", "auth-oauth2-verify-tls", verifiesPeer},
	{"auth_oauth2.https.peer_verification", "auth-oauth2-verify-tls", unless("auth_oauth2.https.verify", verifiesPeer)},
	{"auth_oauth2.default_oauth_provider", "auth-oauth2-default-provider", nil},
	{"auth_oauth2.oauth_providers.*.*", "auth-oauth2-providers", providers},
	{"auth_oauth2.resource_servers.*.*", "auth-oauth2-resource-servers", resourceServers},
}

var oauth2Keys = listOf("auth_oauth2.jwks_ur[il]", "auth_oauth2.signing_keys.*")

func ignoredBecause(why string) func(line, file) (string, error) {
	return func(line, file) (string, error) { return "", ignore(why) }
}

// scopePrefix translates an empty prefix, which differs from the default.
func scopePrefix(l line, _ file) (string, error) { return cmp.Or(l.value, "none"), nil }

// words turns a space-separated value into a list.
func words(l line, _ file) (string, error) { return joinList(strings.Fields(l.value)), nil }

// joinList returns the value for a list flag, with quotes where they are needed.
func joinList(values []string) string {
	var b strings.Builder
	w := csv.NewWriter(&b)
	_ = w.Write(values) // a strings.Builder cannot fail
	w.Flush()
	return strings.TrimSuffix(b.String(), "\n")
}

// section holds lines whose keys have lost a common prefix.
type section []line

// below returns the lines whose keys start with prefix and a dot, without that, in numerical order. The last of equal keys wins. The
// rest of a key keeps its case, because it may be an alias.
func (s section) below(prefix string) (found section) {
	for _, l := range s {
		if len(l.key) > len(prefix) && strings.EqualFold(l.key[:len(prefix)+1], prefix+".") {
			l.key = l.key[len(prefix)+1:]
			found = append(found, l)
		}
	}
	slices.Reverse(found)
	slices.SortStableFunc(found, byNumber)
	return slices.CompactFunc(found, func(a, b line) bool { return a.key == b.key })
}

func (s section) values() (values []string) {
	for _, l := range s {
		values = append(values, l.value)
	}
	return values
}

// unescapeKey restores the dots in one part of a key.
func unescapeKey(part string) string { return strings.ReplaceAll(part, `\.`, ".") }

// aliases returns ALIAS=SCOPES for both of RabbitMQ's forms: "ALIAS = SCOPES", and "N.alias = ALIAS" with "N.scope = SCOPES".
func (s section) aliases() (all []string) {
	s = s.below("scope_aliases")
	byKey := make(map[string]string)
	for _, l := range s {
		byKey[l.key] = l.value
	}
	for _, l := range s {
		alias, scopes := unescapeKey(l.key), l.value
		if index, isAlias := strings.CutSuffix(l.key, ".alias"); isAlias {
			alias, scopes = l.value, byKey[index+".scope"]
		} else if strings.HasSuffix(l.key, ".scope") {
			continue
		}
		all = append(all, alias+"="+strings.ReplaceAll(scopes, "=", "%3D"))
	}
	return all
}

// algorithms drops those that Millrace does not have, such as HS256 in RabbitMQ's sample list, unless no other is left.
func (s section) algorithms() []string {
	all := s.below("algorithms").values()
	supported := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !matches("[RPE]S[235][581][642]", name) && name != "EdDSA" })
	if len(supported) == 0 {
		return all
	}
	return supported
}

func (s section) discoveryParams() (all []string) {
	for _, l := range s.below("discovery_endpoint_params") {
		all = append(all, unescapeKey(l.key)+"="+l.value)
	}
	return all
}

func oauth2Section(f file) section { return section(f.lines).below("auth_oauth2") }

func rootAliases(_ line, f file) (string, error) { return joinList(oauth2Section(f).aliases()), nil }

func rootAlgorithms(_ line, f file) (string, error) {
	return joinList(oauth2Section(f).algorithms()), nil
}

func rootDiscoveryParams(_ line, f file) (string, error) {
	return joinList(oauth2Section(f).discoveryParams()), nil
}

// named returns NAME.KEY=VALUE for the groups of keys in s. single lists the keys that have one value; lists returns the other settings.
func (s section) named(single []string, lists func(section) map[string][]string) string {
	groups := make(map[string]section)
	for _, l := range s {
		name, key, _ := strings.Cut(l.key, ".")
		l.key = key
		groups[name] = append(groups[name], l)
	}
	var all []string
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		values := lists(groups[name])
		for _, l := range groups[name] {
			if slices.Contains(single, l.key) {
				values[l.key] = []string{l.value}
			}
		}
		for _, key := range slices.Sorted(maps.Keys(values)) {
			for _, value := range values[key] {
				all = append(all, name+"."+key+"="+value)
			}
		}
	}
	return joinList(all)
}

func providers(l line, f file) (string, error) {
	single := []string{"issuer", "jwks_uri", "discovery_endpoint_path", "https.cacertfile", "https.verify"}
	if !isNamedKey(l, single, "signing_keys", "algorithms", "discovery_endpoint_params", "default_key") {
		return "", errNextRow
	}
	return oauth2Section(f).below("oauth_providers").named(single, func(s section) map[string][]string {
		return map[string][]string{
			"signing_keys": s.below("signing_keys").values(), "algorithms": s.algorithms(), "discovery_endpoint_params": s.discoveryParams(),
		}
	}), nil
}

// isNamedKey reports whether the part of a key after the name of its provider or resource server is one of single, or begins with one of lists.
func isNamedKey(l line, single []string, lists ...string) bool {
	key := strings.SplitN(strings.ToLower(l.key), ".", 4)[3]
	first, _, _ := strings.Cut(key, ".")
	return slices.Contains(single, key) || slices.Contains(lists, first)
}

func resourceServers(l line, f file) (string, error) {
	single := []string{"id", "resource_server_type", "scope_prefix", "additional_scopes_key", "oauth_provider_id"}
	if !isNamedKey(l, single, "scope_aliases", "preferred_username_claims") {
		return "", errNextRow
	}
	return oauth2Section(f).below("resource_servers").named(single, func(s section) map[string][]string {
		return map[string][]string{"scope_aliases": s.aliases(), "preferred_username_claims": s.below("preferred_username_claims").values()}
	}), nil
}
