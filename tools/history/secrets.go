package history

import (
	"bytes"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
)

// IsSecret reports whether a publish stores the settings of a bridge. Tools must neither show nor search its body. The key decides,
// because a damaged log may not say which queue holds client state.
func IsSecret(p *segment.Publish) bool {
	// The keys are an empty exchange name, the routing key's length, and the routing key.
	return len(p.Keys) > 4 && p.Keys[0] == 0 && schema.PrefixOf(string(p.Keys[2:4])) == schema.BridgeCleanup
}

// MaskBody returns a record, or a copy with asterisks for its body if that is secret.
func MaskBody(r segment.Record) segment.Record {
	if r.Kind() != segment.KindPublish {
		return r
	}
	if p, err := r.Publish(); err != nil || !IsSecret(&p) {
		return r
	}
	r = bytes.Clone(r)
	p, _ := r.Publish()
	for i := range p.Body {
		p.Body[i] = '*'
	}
	return r
}
