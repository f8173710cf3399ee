package acltest

import (
	"math/rand/v2"
	"slices"
	"strings"
)

// Case is an ACL file and what to try on it.
type Case struct {
	ACL     string
	Users   []string
	Clients []Client // each has a different identifier
	Topics  []string

	rules []rule
	rand  *rand.Rand
}

// Client is a user with a client identifier, which may be empty.
type Client struct {
	User, ID string
	Filters  []string // to subscribe to
}

// rule is a topic or pattern line.
type rule struct {
	user           string // of a topic line; empty for anonymous clients
	pattern        bool
	access, filter string
}

// The vocabulary is small, so that names and levels often collide.
var (
	names = []string{
		"a", "b", "a.b", "a/b", "ann", "ann.smith", "ann\u00a0", "a b", "#", "+", "*", "a#", ".", ".*", "a|b", "(", "$x", "$SYSx",
		"%c", "%u", "{client_id}", "{username}",
	}
	levels = []string{"a", "a", "b", "b", "ann", "smith", "a.b", "ann.smith", "*", "", "a b", "b\u00a0", ".*", "%20", "{username}", "$x"}

	// DollarLevels are the first levels that a wildcard does not match.
	DollarLevels = []string{"$x", "$SYSx", "$shared", "$CONTROL"}
)

// New generates a case.
func New(seed uint64) *Case {
	c := &Case{rand: rand.New(rand.NewPCG(seed, 0))}
	for _, i := range c.rand.Perm(len(names))[:3] {
		c.Users = append(c.Users, names[i])
	}
	if c.oneIn(15) {
		c.addRule("", false)
	}
	for range 1 + c.rand.IntN(4) {
		user := c.pick(c.Users...)
		c.addLine("user", user)
		for range c.rand.IntN(5) {
			c.addRule(user, c.oneIn(3))
		}
	}
	c.addRule("", true)
	ids := append([]string{""}, names...)
	for _, i := range c.rand.Perm(len(ids))[:4] {
		c.Clients = append(c.Clients, Client{User: c.pick(c.Users...), ID: ids[i]})
	}
	for range 32 {
		if topic := c.nearRule(c.Clients[c.rand.IntN(len(c.Clients))], false); !slices.Contains(c.Topics, topic) {
			c.Topics = append(c.Topics, topic)
		}
	}
	for i := range c.Clients {
		for range 12 {
			c.Clients[i].Filters = append(c.Clients[i].Filters, c.nearRule(c.Clients[i], true))
		}
	}
	return c
}

func (c *Case) oneIn(n int) bool              { return c.rand.IntN(n) == 0 }
func (c *Case) pick(choices ...string) string { return choices[c.rand.IntN(len(choices))] }

// addLine appends a line with any spacing that Mosquitto accepts.
func (c *Case) addLine(words ...string) {
	c.ACL += c.pick("", "", "", "  ", "\n", "# topic #\n") + words[0]
	for i, word := range words[1:] {
		c.ACL += c.pick(" ", " ", "   ")
		if isTrimmed := i == 1 || words[0] == "user"; isTrimmed && c.oneIn(6) {
			c.ACL += "\t"
		}
		c.ACL += word
	}
	c.ACL += c.pick("\n", "\n", "\r\n", " \t\n")
}

func (c *Case) addRule(user string, pattern bool) {
	var parts []string
	for range 1 + c.rand.IntN(3) {
		switch {
		case c.oneIn(5):
			parts = append(parts, "+")
		case pattern && c.oneIn(2), c.oneIn(20):
			parts = append(parts, c.pick("%u", "%c", "%u", "%c", "a%c", "%u.%c"))
		default:
			parts = append(parts, c.pick(levels...))
		}
	}
	if c.oneIn(10) {
		parts[0] = c.pick(DollarLevels...)
	}
	if c.oneIn(30) {
		parts = []string{"#"}
	} else if c.oneIn(2) {
		parts = append(parts, "#")
	}
	r := rule{user, pattern, c.pick("read", "write", "readwrite", "readwrite"), strings.Join(parts, "/")}
	if r.filter == "" {
		r.filter = "/"
	}
	if c.oneIn(8) {
		r.access = "deny"
	}
	c.rules = append(c.rules, r)
	kind := map[bool]string{false: "topic", true: "pattern"}[pattern]
	if r.access == "readwrite" && !strings.Contains(r.filter, " ") && c.oneIn(2) {
		c.addLine(kind, r.filter)
	} else {
		c.addLine(kind, r.access, r.filter)
	}
}

// nearRule returns a topic or filter that some rule allows the client, or nearly does.
func (c *Case) nearRule(client Client, wildcards bool) string {
	var parts []string
	for level := range strings.SplitSeq(c.rules[c.rand.IntN(len(c.rules))].filter, "/") {
		switch {
		case wildcards && (level == "+" || level == "#") && !c.oneIn(4):
			parts = append(parts, level)
		case wildcards && c.oneIn(12):
			parts = append(parts, c.pick("+", "#"))
		case level == "#":
			for range c.rand.IntN(3) {
				parts = append(parts, c.pick(levels...))
			}
		case level == "+" || c.oneIn(15):
			parts = append(parts, c.pick(levels...))
		case level == "%u":
			parts = append(parts, client.User+c.pick("", "", "", ".smith"))
		case level == "%c" && client.ID == "*" && wildcards:
			parts = append(parts, c.pick("*", "+"))
		case level == "%c":
			parts = append(parts, client.ID+c.pick("", "", "", ".b"))
		default:
			parts = append(parts, strings.NewReplacer("%u", client.User, "%c", client.ID).Replace(level))
		}
	}
	text := strings.Join(parts, "/")
	switch c.rand.IntN(12) {
	case 0:
		text = strings.Replace(text, "/", ".", 1)
	case 1:
		text = strings.Replace(text, ".", "/", 1)
	}
	return makeValid(text, wildcards)
}

// makeValid replaces the wildcards that a topic or filter cannot have. It also keeps the first level out of the part of $ that the
// tests do not watch.
func makeValid(text string, wildcards bool) string {
	parts := strings.Split(text, "/")
	for i, level := range parts {
		isWildcard := wildcards && (level == "+" || level == "#" && i == len(parts)-1)
		if !isWildcard && strings.ContainsAny(level, "+#") || i == 0 && strings.HasPrefix(level, "$") && !slices.Contains(DollarLevels, level) {
			parts[i] = "b"
		}
	}
	if text == "" {
		return "a"
	}
	return strings.Join(parts, "/")
}
