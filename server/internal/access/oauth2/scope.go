package oauth2

import (
	"net/url"
	"regexp"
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
	operation   access.Operation
	vhost, name names
	keys        *routingKeys // nil if the scope has no routing key pattern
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
		if one, ok := parseGrant(s, claim); ok {
			g.grants = append(g.grants, one)
		}
	}
	slices.Sort(g.Tags)
	g.Tags = slices.Compact(g.Tags)
	return g
}

// parseGrant parses a scope. It rejects one that uses an empty claim, because "{team}*" would then match everything.
func parseGrant(s string, claim func(string) (string, bool)) (g grant, ok bool) {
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
	parts := splitScope(names)
	if len(parts) != 2 && len(parts) != 3 {
		return grant{}, false
	}
	ok = true
	plain := func(value string) string {
		ok = ok && value != ""
		return value
	}
	g.vhost, g.name = parseNames(expand(parts[0], claim, plain)), parseNames(expand(parts[1], claim, plain))
	if len(parts) == 3 {
		g.keys = parseRoutingKeys(parts[2], claim)
		ok = ok && !slices.Contains(g.keys.claims, "")
	}
	return g, ok
}

// scopeSeparator matches a slash between the parts of a scope, or a whole variable: the name of a claim may be a URL.
var scopeSeparator = regexp.MustCompile(`/|\{[^}]*}`)

// splitScope splits a scope at the slashes outside braces.
func splitScope(s string) (parts []string) {
	from := 0
	for _, at := range scopeSeparator.FindAllStringIndex(s, -1) {
		if s[at[0]] == '/' {
			parts, from = append(parts, s[from:at[0]]), at[1]
		}
	}
	return append(parts, s[from:])
}

// vhostVariable is replaced by the virtual host being checked.
const vhostVariable = "{vhost}"

// expand substitutes claims, after passing each value through convert. It percent-encodes the values, so that a star or a brace in a
// user's name has no special meaning.
func expand(s string, claim func(string) (string, bool), convert func(string) string) string {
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
			b.WriteString(url.QueryEscape(convert(value)))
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

// routingKeys is a pattern of routing keys, in which each variable is literal text within one level. See [access.MarkKey].
type routingKeys struct {
	plain, marked names
	claims        []string // the values of the claims that the pattern uses
	spanLevels    bool     // the pattern has no dot, and so no levels
}

func parseRoutingKeys(text string, claim func(string) (string, bool)) *routingKeys {
	k := &routingKeys{marked: parseNames(expand(text, claim, access.MarkName))}
	k.plain = parseNames(expand(text, claim, func(value string) string {
		k.claims = append(k.claims, value)
		return value
	}))
	bare := strings.ToUpper(expand(text, claim, func(string) string { return "" }))
	k.spanLevels = !strings.Contains(bare, ".") && !strings.Contains(bare, "%2E")
	return k
}

// match reports whether the pattern matches an exact key.
func (k *routingKeys) match(vhost string, o access.Operation, key string) bool {
	if !k.plain.match(vhost, access.PlainKey(key)) {
		return false
	}
	values := k.claims
	if k.plain.perVHost != "" {
		values = append(slices.Clip(values), vhost)
	}
	return len(values) == 0 || k.marked.match(access.MarkName(vhost), access.MarkKey(o, key, values, k.spanLevels))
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
		return one.keys != nil && one.operation == o && one.name.match(vhost, exchange) && one.keys.match(vhost, o, key)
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
		var found bool
		if _, name, found = strings.Cut(name, part); !found { // the leftmost match leaves the most room for the rest
			return false
		}
	}
	return true
}
