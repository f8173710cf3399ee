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
