package policy

import (
	"github.com/millrace-mq/millrace/internal/pattern"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// The keys that turn federation on. A policy has at most one of them.
const (
	KeyUpstream        = "federation-upstream"
	KeyUpstreamSet     = "federation-upstream-set"
	KeyUpstreamPattern = "federation-upstream-pattern"
)

var federationKeys = [...]string{KeyUpstream, KeyUpstreamSet, KeyUpstreamPattern}

// Federation returns the key by which a definition turns federation on, and its value. The key is empty if there is none.
func Federation(definition amqp.Table) (key, value string) {
	for _, key := range federationKeys {
		if value, ok := definition[key].(string); ok {
			return key, value
		}
	}
	return "", ""
}

// KeyAdditive marks a policy that only federates, and applies in addition to the one with the highest priority. Commands that federate on
// a user's behalf set it. Copying the other policy's settings would miss later changes, and queues that are declared later.
const KeyAdditive = "additive"

// IsAdditive reports whether a definition has [KeyAdditive].
func IsAdditive(definition amqp.Table) bool { return definition[KeyAdditive] == true }

// AdditiveForExchange returns the names of the additive policies that match an exchange.
func (s *Set) AdditiveForExchange(name string) []string {
	return s.additive(name, func(a ApplyTo) bool { return name != "" && a.exchanges() })
}

// AdditiveForQueue returns the names of the additive policies that match a queue.
func (s *Set) AdditiveForQueue(name string, t Type) []string {
	return s.additive(name, func(a ApplyTo) bool { return a.queues(t) })
}

func (s *Set) additive(name string, covers func(ApplyTo) bool) (names []string) {
	for i := range s.user {
		if p := &s.user[i]; p.additive && covers(p.ApplyTo) && p.pattern.Match(name) {
			names = append(names, p.Name)
		}
	}
	return names
}

// UpstreamPattern compiles the value of [KeyUpstreamPattern]. It returns nil if that is invalid or too large.
func UpstreamPattern(source string) *pattern.Pattern {
	if len(source) > maxPattern || pattern.Size(source, maxCompiledPattern) > maxCompiledPattern {
		return nil
	}
	compiled, err := pattern.Compile(source)
	if err != nil {
		return nil
	}
	return compiled
}

func upstreamPattern(_ *Settings, value string) (reason string) {
	if UpstreamPattern(value) == nil {
		return "invalid"
	}
	return ""
}
