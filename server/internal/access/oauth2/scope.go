package oauth2

import (
	"net/url"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// grantSet holds the permissions of a token's scopes. It is immutable and implements [access.Authority].
type grantSet struct {
	// Tags are the user's tags, sorted.
	Tags   []string
	grants []grant
}

// grant is one scope.
type grant struct {
	operation        access.Operation
	vhost, name, key names
	topics           bool // the scope has a routing key pattern
}

// parseScopes parses the scopes that have the prefix. A scope may use {vhost} for the virtual host being checked, or {name} for a claim
// that claim looks up: "read:*/{sub}-*".
func parseScopes(scopes []string, prefix string, claim func(name string) (string, bool)) *grantSet {
	g := &grantSet{}
	for _, s := range scopes {
		s, ours := strings.CutPrefix(s, prefix)
		if !ours {
			continue
		}
		if tag, ok := strings.CutPrefix(s, "tag:"); ok {
			if tag != "" {
				g.Tags = append(g.Tags, tag)
			}
			continue
		}
		if one, ok := parseGrant(expand(s, claim)); ok {
			g.grants = append(g.grants, one)
		}
	}
	slices.Sort(g.Tags)
	g.Tags = slices.Compact(g.Tags)
	return g
}

func parseGrant(s string) (g grant, ok bool) {
	operation, names, _ := strings.Cut(s, ":")
	switch operation {
	case "configure":
		g.operation = access.Configure
	case "write":
		g.operation = access.Write
	case "read":
		g.operation = access.Read
	default:
		return grant{}, false
	}
	parts := strings.Split(names, "/")
	switch len(parts) {
	case 3:
		g.key, g.topics = parseNames(parts[2]), true
	case 2:
	default:
		return grant{}, false
	}
	g.vhost, g.name = parseNames(parts[0]), parseNames(parts[1])
	return g, true
}

// vhostVariable is replaced by the virtual host being checked.
const vhostVariable = "{vhost}"

// expand substitutes claims. It percent-encodes their values, so that a star or slash in a user's name has no special meaning.
func expand(s string, claim func(string) (string, bool)) string {
	var b strings.Builder
	for {
		before, rest, opened := strings.Cut(s, "{")
		name, after, closed := strings.Cut(rest, "}")
		b.WriteString(before)
		if !opened || !closed {
			b.WriteString(s[len(before):])
			return b.String()
		}
		value, known := "", false
		if claim != nil && name != "vhost" {
			value, known = claim(name)
		}
		if known {
			b.WriteString(url.QueryEscape(value))
		} else {
			b.WriteString("{" + name + "}")
		}
		s = after
	}
}

// names is a pattern that may depend on the virtual host.
type names struct {
	pattern
	perVHost string // the pattern's source, if it contains vhostVariable
}

func parseNames(text string) names {
	if strings.Contains(text, vhostVariable) {
		return names{perVHost: text}
	}
	return names{pattern: parsePattern(text)}
}

func (n *names) match(vhost, name string) bool {
	if n.perVHost != "" {
		return parsePattern(strings.ReplaceAll(n.perVHost, vhostVariable, url.QueryEscape(vhost))).matches(name)
	}
	return n.matches(name)
}

func (g *grantSet) any(vhost string, permits func(*grant) bool) bool {
	for i := range g.grants {
		if one := &g.grants[i]; permits(one) && one.vhost.match(vhost, vhost) {
			return true
		}
	}
	return false
}

// MayEnter implements [access.Authority]: any permission in a virtual host opens it.
func (g *grantSet) MayEnter(vhost string) bool {
	return g.any(vhost, func(*grant) bool { return true })
}

// Allows implements [access.Authority].
func (g *grantSet) Allows(vhost string, o access.Operation, r access.Resource) bool {
	return g.any(vhost, func(one *grant) bool {
		return one.operation == o && one.name.match(vhost, r.Name)
	})
}

// AllowsTopic implements [access.Authority]. A scope without a pattern of routing keys permits none, as in RabbitMQ.
func (g *grantSet) AllowsTopic(vhost string, o access.Operation, exchange, key string) bool {
	return g.any(vhost, func(one *grant) bool {
		return one.topics && one.operation == o && one.name.match(vhost, exchange) && one.key.match(vhost, key)
	})
}

// Generation implements [access.Authority]: scopes never change. A new token has its own.
func (g *grantSet) Generation() uint64 { return 0 }

// pattern matches names that contain its parts in order, with anything in place of each star.
type pattern struct {
	parts []string
	valid bool // false for bad percent-encoding; such a pattern matches nothing
}

// parsePattern parses a pattern. A percent-encoded star is a literal.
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
		at := strings.Index(name, part) // the leftmost match leaves the most room for the rest
		if at < 0 {
			return false
		}
		name = name[at+len(part):]
	}
	return true
}
