package topicfilter

import (
	"slices"
	"strings"
)

// MaxLength limits topics and filters, in bytes. The length of a routing key must fit in one byte.
const MaxLength = 255

const maxLevels = 128

// Valid reports whether a topic filter is valid: a wildcard must fill its level, and '#' must be last.
func Valid(filter string) bool {
	if filter == "" || len(filter) > MaxLength || strings.Count(filter, "/") >= maxLevels {
		return false
	}
	for rest, more := filter, true; more; {
		var level string
		level, rest, more = strings.Cut(rest, "/")
		switch {
		case level == "#":
			return !more
		case level != "+" && strings.ContainsAny(level, "+#"):
			return false
		}
	}
	return true
}

// Matches reports whether a valid filter matches a topic.
func Matches(filter string, topic []byte) bool {
	if len(topic) > 0 && topic[0] == '$' && (filter[0] == '+' || filter[0] == '#') {
		return false // a leading wildcard does not match '$' topics
	}
	for at := 0; ; {
		level, rest, more := strings.Cut(filter, "/")
		if level == "#" {
			return true
		}
		if at > len(topic) { // the topic has ended
			return false
		}
		end := at
		for end < len(topic) && topic[end] != '/' {
			end++
		}
		if level != "+" && level != string(topic[at:end]) {
			return false
		}
		at = end + 1
		if !more {
			return end == len(topic)
		}
		filter = rest
	}
}

// Overlap reports whether some topic matches both filters.
func Overlap(first, second string) bool {
	if strings.HasPrefix(first, "$") != strings.HasPrefix(second, "$") {
		return false
	}
	a, b := strings.Split(first, "/"), strings.Split(second, "/")
	for ; len(a) > 0 && len(b) > 0 && a[0] != "#" && b[0] != "#"; a, b = a[1:], b[1:] {
		if a[0] != b[0] && a[0] != "+" && b[0] != "+" {
			return false
		}
	}
	return len(a)+len(b) == 0 || slices.Index(a, "#") == 0 || slices.Index(b, "#") == 0
}

// Join returns the narrowest filter that matches all the topics of two filters, which must overlap.
func Join(first, second string) string {
	a, b := strings.Split(first, "/"), strings.Split(second, "/")
	for i := range max(len(a), len(b)) {
		if i == min(len(a), len(b)) || a[i] == "#" || b[i] == "#" {
			return strings.Join(append(a[:i], "#"), "/")
		}
		if a[i] != b[i] {
			a[i] = "+"
		}
	}
	return strings.Join(a, "/")
}
