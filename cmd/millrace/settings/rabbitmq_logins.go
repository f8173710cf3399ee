package settings

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// loginTranslations has the keys that select auth backends, and those of the HTTP backend.
var loginTranslations = []translation{
	{"auth_backends.*", "auth", authBackends},
	{"auth_cache.cache_ttl", "auth-http-cache-ttl", cacheTTL},
	{"auth_http.user_path", "auth-http-user", nil},
	{"auth_http.vhost_path", "auth-http-vhost", nil},
	{"auth_http.resource_path", "auth-http-resource", nil},
	{"auth_http.topic_path", "auth-http-topic", nil},
	{"auth_http.http_method", "auth-http-method", nil},
	{"auth_http.request_timeout", "auth-http-timeout", in("ms")},
	{"auth_http.ssl_options.cacertfile", "auth-http-ca", nil},
	{"auth_http.ssl_options.certfile", "auth-http-cert", nil},
	{"auth_http.ssl_options.keyfile", "auth-http-key", nil},
	{"auth_http.ssl_options.verify", "auth-http-verify-tls", verifiesPeer},
}

var verifiesPeer = oneOf(map[string]string{"verify_peer": "true", "verify_none": "false"})

// cacheTTL reads milliseconds. RabbitMQ's 0 disables the cache, whereas the flag's 0 means the default.
func cacheTTL(l line, f file) (string, error) {
	if l.value == "0" {
		return "1ns", nil
	}
	return in("ms")(l, f)
}

// listOf joins the values of all matching keys, in numerical order.
func listOf(patterns ...string) func(line, file) (string, error) {
	return func(_ line, f file) (string, error) {
		found := f.withKeys(patterns...)
		slices.SortStableFunc(found, byNumber)
		return joinList(section(found).values()), nil
	}
}

// byNumber orders keys that differ in a number, so that 2 comes before 10.
func byNumber(a, b line) int {
	return cmp.Or(cmp.Compare(len(a.key), len(b.key)), strings.Compare(a.key, b.key))
}

// authBackends lists the backends. One that authenticates, paired with another that authorises, becomes http:internal.
func authBackends(l line, f file) (string, error) {
	if !slices.Contains([]string{"internal", "http", "oauth2", "ldap"}, backendName(l.value)) {
		return "", errNotAllowed(l.value, "internal, http, oauth2 or ldap")
	}
	all := map[string]string{}
	for _, other := range f.lines {
		key := strings.ToLower(other.key)
		if !matches("auth_backends.*", key) {
			continue
		}
		number, part, _ := strings.Cut(strings.TrimPrefix(key, "auth_backends."), ".")
		logins, permissions, _ := strings.Cut(all[number], ":")
		switch name := backendName(other.value); part {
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
