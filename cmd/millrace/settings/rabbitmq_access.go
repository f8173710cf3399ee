package settings

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// loopbackUsers lists the users that are set to true. As in RabbitMQ, naming any user replaces the default list, which has guest.
func loopbackUsers(l line, f file) (string, error) {
	if f.is("loopback_users", "none") {
		return "none", nil
	}
	var names []string
	for _, other := range f.lines {
		prefix, name, _ := strings.Cut(other.key, ".")
		if on, ok := boolean(other.value); strings.EqualFold(prefix, "loopback_users") && name != "" && (on || !ok) {
			names = append(names, strings.ReplaceAll(name, `\.`, "."))
		}
	}
	list := cmp.Or(strings.Join(names, ","), "none")
	if on, ok := boolean(l.value); !ok || on && l.value != "true" { // RabbitMQ takes any word, and all but true for false
		return list, warning(fmt.Sprintf("is %q, which is read as true: the user can connect from localhost only", l.value))
	}
	return list, nil
}

// notEncrypted refuses what only RabbitMQ can decrypt, because it would become the password.
func notEncrypted(l line, _ file) (string, error) {
	if strings.HasPrefix(l.value, "encrypted:") {
		return "", errors.New("encrypted values are not supported; use the password itself, $(VARIABLE) or $(<FILE)")
	}
	return l.value, nil
}

// noAnonymous combines the two ways to refuse anonymous clients.
func noAnonymous(l line, f file) (string, error) {
	if f.last("anonymous_login_user") == "none" {
		return "true", nil
	}
	if strings.EqualFold(l.key, "anonymous_login_user") {
		return "", errNextRow
	}
	allowed, ok := boolean(l.value)
	if !ok {
		return "", errNotAllowed(l.value, "true or false")
	}
	return strconv.FormatBool(!allowed), nil
}

// mechanisms lists the SASL mechanisms that both brokers have.
func mechanisms(l line, f file) (string, error) {
	supported := []string{"PLAIN", "AMQPLAIN", "EXTERNAL", "ANONYMOUS"}
	all, _ := listOf("auth_mechanisms.*")(l, f)
	list := slices.DeleteFunc(distinct(strings.Split(strings.ToUpper(all), ",")), func(name string) bool { return !slices.Contains(supported, name) })
	switch {
	case len(list) == 0:
		return "", errNotAllowed(l.value, "PLAIN, AMQPLAIN, EXTERNAL or ANONYMOUS")
	case !slices.Contains(supported, strings.ToUpper(l.value)):
		return "", ignore("only PLAIN, AMQPLAIN, EXTERNAL and ANONYMOUS are supported")
	}
	return strings.Join(list, ","), nil
}

// distinct drops repeated words.
func distinct(words []string) (kept []string) {
	for _, word := range words {
		if !slices.Contains(kept, word) {
			kept = append(kept, word)
		}
	}
	return kept
}

// withoutAuthCache replaces the cache among the auth backends with the backend that it caches. Millrace's backends have their own caches.
func withoutAuthCache(lines []line) (replaced []line) {
	const cached = "auth_cache.cached_backend"
	f := file{lines: lines}
	authn := cmp.Or(f.last(cached+".authn"), f.last(cached), f.last(cached+".authz"), "internal")
	authz := cmp.Or(f.last(cached+".authz"), authn)
	for _, l := range lines {
		key := strings.ToLower(l.key)
		switch isCache := matches("*auth_backends.*", key) && backendName(l.value) == "cache"; {
		case l.err == nil && (key == cached || key == cached+".authn" || key == cached+".authz"):
			continue
		case !isCache:
		case strings.HasSuffix(key, ".authz"):
			l.value = authz
		case strings.HasSuffix(key, ".authn") || authn == authz:
			l.value = authn
		default:
			first := l
			first.key, first.value = l.key+".authn", authn
			l.key, l.value = l.key+".authz", authz
			replaced = append(replaced, first)
		}
		replaced = append(replaced, l)
	}
	return replaced
}

// backendName returns the short name of an auth backend, which may be given as a module.
func backendName(value string) string {
	name := strings.TrimPrefix(strings.ToLower(value), "rabbit_auth_backend_")
	if name == "oauth" {
		return "oauth2"
	}
	return name
}
