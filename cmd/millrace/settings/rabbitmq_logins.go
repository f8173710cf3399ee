package settings

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// listOf makes a list of all values of some keys, those with a number in its order.
func listOf(patterns ...string) func(line, file) (string, error) {
	return func(_ line, f file) (string, error) {
		found := f.withKeys(patterns...)
		slices.SortStableFunc(found, func(a, b line) int { // 2 before 10
			return cmp.Or(cmp.Compare(len(a.key), len(b.key)), strings.Compare(strings.ToLower(a.key), strings.ToLower(b.key)))
		})
		var values []string
		for _, l := range found {
			values = append(values, l.value)
		}
		return strings.Join(values, ","), nil
	}
}

var oauth2Keys = listOf("auth_oauth2.jwks_uri", "auth_oauth2.jwks_url", "auth_oauth2.signing_keys.*")

// authorityNames has the back ends that exist here, by their names and those of their modules.
var authorityNames = map[string]string{
	"internal": "internal", "http": "http", "oauth": "oauth2", "oauth2": "oauth2", "rabbit_auth_backend_internal": "internal",
	"rabbit_auth_backend_http": "http", "rabbit_auth_backend_oauth2": "oauth2",
}

// authorities lists the back ends for logins. One for logins with another for permissions is http:internal.
func authorities(l line, f file) (string, error) {
	if authorityNames[strings.ToLower(l.value)] == "" {
		return "", errNotAllowed(l.value, "internal, http or oauth2")
	}
	all := map[string]string{}
	for _, other := range f.lines {
		key := strings.ToLower(other.key)
		if !matches("auth_backends.*", key) {
			continue
		}
		number, part, _ := strings.Cut(strings.TrimPrefix(key, "auth_backends."), ".")
		logins, permissions, _ := strings.Cut(all[number], ":")
		switch name := authorityNames[strings.ToLower(other.value)]; part {
		case "authn":
			logins = name
		case "authz":
			permissions = name
		default:
			logins, permissions = name, ""
		}
		all[number] = logins + ":" + permissions
	}
	var names []string
	for _, number := range slices.SortedFunc(maps.Keys(all), func(a, b string) int {
		return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b))
	}) {
		logins, permissions, _ := strings.Cut(all[number], ":")
		if permissions == "" || permissions == logins {
			names = append(names, logins)
		} else {
			names = append(names, logins+":"+permissions)
		}
	}
	return strings.Join(distinct(names), ","), nil
}
