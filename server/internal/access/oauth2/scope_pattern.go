package oauth2

import (
	"net/url"
	"strings"
)

// pattern matches names: the parts between its stars, in this order.
type pattern struct {
	parts []string
	valid bool // a pattern that is not percent-encoded as it should be matches nothing
}

// parsePattern reads a pattern. An encoded star is an ordinary character.
func parsePattern(text string) pattern {
	parts := strings.Split(text, "*")
	for i, part := range parts {
		decoded, err := url.QueryUnescape(part)
		if err != nil {
			return pattern{}
		}
		parts[i] = decoded
	}
	return pattern{parts, true}
}

func (p pattern) matches(name string) bool {
	if !p.valid {
		return false
	}
	first, last := p.parts[0], p.parts[len(p.parts)-1]
	if len(p.parts) == 1 {
		return name == first
	}
	name, begins := strings.CutPrefix(name, first)
	if !begins || !strings.HasSuffix(name, last) {
		return false
	}
	name = name[:len(name)-len(last)]
	for _, part := range p.parts[1 : len(p.parts)-1] {
		at := strings.Index(name, part) // the first place leaves most room for the rest
		if at < 0 {
			return false
		}
		name = name[at+len(part):]
	}
	return true
}
