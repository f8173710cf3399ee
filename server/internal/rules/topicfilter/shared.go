package topicfilter

import "strings"

// SharedPrefix begins the filter of a shared subscription.
const SharedPrefix = "$share/"

// Shared is the parsed filter of a shared subscription.
type Shared struct{ Group, Filter string }

// ParseShared parses $share/{group}/{filter}. The results report whether name starts with $share and whether it is well formed.
func ParseShared(name string) (s Shared, is, valid bool) {
	rest, is := strings.CutPrefix(name, SharedPrefix)
	if !is {
		return s, name == strings.TrimSuffix(SharedPrefix, "/"), false
	}
	s.Group, s.Filter, valid = strings.Cut(rest, "/")
	return s, true, valid && s.Group != "" && !strings.ContainsAny(s.Group, "+#") && Valid(s.Filter)
}

// CutGroup splits a filter after $share/{group}/, and checks neither part. The first result is empty if the filter is not shared.
func CutGroup(name string) (prefix, filter string) {
	if rest, is := strings.CutPrefix(name, SharedPrefix); is {
		if _, filter, found := strings.Cut(rest, "/"); found {
			return name[:len(name)-len(filter)], filter
		}
	}
	return "", name
}
