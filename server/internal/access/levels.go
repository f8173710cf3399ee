package access

import (
	"regexp"
	"strings"
)

// Clients that have an identifier write topics as levels with slashes between them. In their routing keys, control characters stand for a
// dot within a level and for a level that is an asterisk. A pattern sees the key as others know it, or if it has a slash itself, the
// topic as the client wrote it: only there is the device "a.b" not the level "b" of device "a".
var (
	asKey    = strings.NewReplacer("\x1f", ".", "\x1e", "*")
	brackets = regexp.MustCompile(`\[[^]]*]`)
)

// hasLevels reports whether a pattern is written for topics with slashes.
func hasLevels(pattern string) bool {
	return strings.Contains(brackets.ReplaceAllString(pattern, ""), "/")
}

// asLevels is the topic or filter of a key.
func asLevels(key string) string {
	levels := strings.Split(key, ".")
	for i, level := range levels {
		if level == "*" {
			levels[i] = "+"
		}
	}
	return asKey.Replace(strings.Join(levels, "/"))
}

// fitsLevels reports whether the subject's names can stand in such a pattern: one with a slash or a wildcard would reach others' topics.
func (who Subject) fitsLevels(pattern string) bool {
	fits := func(variable, name string) bool {
		return !strings.ContainsAny(name, "/+#") || !strings.Contains(pattern, variable)
	}
	return fits("{username}", who.User) && fits("{vhost}", who.VHost) && fits(clientID, who.ClientID)
}
