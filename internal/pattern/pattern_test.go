package pattern_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/pattern"
)

func TestPatterns(t *testing.T) {
	tests := []struct {
		pattern string
		yes, no []string
	}{
		{"", []string{"", "a"}, nil},
		{".*", []string{"", "a", "a\nb"}, nil},
		{"a", []string{"a", "bab"}, []string{"", "b"}},
		{"^a", []string{"a", "ab"}, []string{"ba"}},
		{"^a|b$", []string{"ax", "xb"}, []string{"xax"}},
		{`^(?!amq\.).*`, []string{"", "a", "xamq.", "amq"}, []string{"amq.", "amq.direct"}},
		{`^(?!amq\.)(?!x|y)(?=..).*$`, []string{"ab"}, []string{"amq.a", "xa", "ya", "a"}},
		{`^(?!a)`, []string{"", "b"}, []string{"a"}},
		{`^(?!a[)]b)(c|a)`, []string{"cx", "ab"}, []string{"a)b", "x"}},
		{`^(?!a\)b)[|]`, []string{"|"}, []string{"a"}},
		{`^(?!a)[]|)]b`, []string{"]b", "|b", ")b"}, []string{"b"}},
		{`^(?!a)[^]|)]b`, []string{"xb"}, []string{"]b", "|b", "ab"}},
		{`^(?!(a|b)c)(a|b)\|?`, []string{"a|", "b"}, []string{"ac", "bc"}},
		{`^(?!(amq|mqtt)\.|x)[^)|]+$`, []string{"y"}, []string{"mqtt.1", "y|"}},
		{`^(?!a)(?=.*z)(b|c)`, []string{"cz"}, []string{"c"}},
		{`^(?![)a\)[:digit:]])`, []string{"b"}, []string{"5", ")"}},
		{`^(?!\Q(\E)b`, []string{"b"}, nil},
		{`^((?!dlq).)*$`, []string{"", "orders"}, []string{"dlq", "orders.dlq", "dlq.orders"}},
		{`(?<!\.dlq)$`, []string{"orders", "dlq"}, []string{"orders.dlq"}},
		{`^(?!a)b|c`, []string{"b", "ac"}, []string{"ab", "a"}},
		{`orders\.(?!internal\.)`, []string{"orders.eu", "my.orders.eu"}, []string{"orders.internal.eu"}},
		{`(?<=^|\.)(eu|us)(?=\.|$)`, []string{"eu", "a.us.b"}, []string{"europe", "a.euro"}},
		{`^[[:alpha:]]+(?<!x)$`, []string{"ab"}, []string{"7", "x", "a:"}},
		{`^(?P<part>[a-z]+)\.\k<part>$`, []string{"a.a"}, []string{"a.b"}},
		{`^(?!a)\w$`, []string{"b"}, []string{"é", "a"}},
		{`^(\w)\1$`, []string{"aa"}, []string{"ab", "éé"}},
		{`^(?>a+)b++$`, []string{"aab"}, []string{"b"}},
	}
	for _, test := range tests {
		p, err := pattern.Compile(test.pattern)
		if err != nil {
			t.Errorf("%s: %v", test.pattern, err)
			continue
		}
		if p.String() != test.pattern {
			t.Errorf("%s became %s", test.pattern, p)
		}
		for _, name := range test.yes {
			if !p.Match(name) {
				t.Errorf("%s does not match %q", test.pattern, name)
			}
		}
		for _, name := range test.no {
			if p.Match(name) {
				t.Errorf("%s matches %q", test.pattern, name)
			}
		}
	}
}

func TestThePrefixRulesOutOnlyOtherNames(t *testing.T) {
	for _, c := range []struct {
		pattern, name string
		want          bool
	}{
		{`^tenant7\.`, "tenant7.orders", true},
		{`^tenant7\.`, "tenant70.orders", false},
		{`^q1$`, "q2", false},
		{`^ab*`, "a", true},
		{`^ab?c`, "ac", true},
		{`^a|b`, "xb", true},
		{`^ab|^ac`, "ac", true},
		{`^(?i)a`, "A", true},
		{`(?m)^a`, "x\na", true},
		{`^(?!a)b`, "b", true},
		{`^a\x{fffd}`, "a\xff", true},
		{`a`, "ba", true},
	} {
		p, err := pattern.Compile(c.pattern)
		if err != nil {
			t.Fatal(err)
		}
		if may, does := strings.HasPrefix(c.name, p.Prefix()), p.Match(c.name); may != c.want || does != c.want {
			t.Errorf("%s and %q: the test of the prefix is %t and Match is %t, want %t", c.pattern, c.name, may, does, c.want)
		}
	}
}

func TestWhatCannotBeMatchedIsRefused(t *testing.T) {
	for source, want := range map[string]string{
		"(":       "error parsing regexp: missing closing ): `(`",
		"a\xff":   "error parsing regexp: invalid UTF-8: `\xff`",
		"^(?!a":   "error parsing regexp: invalid or unsupported Perl syntax: `(?!`",
		"^(?!*)":  "error parsing regexp: missing argument to repetition operator: `*`",
		"^(?!a)*": "error parsing regexp: missing argument to repetition operator: `*`",
		`(?!a)\R`: "error parsing regexp: invalid or unsupported Perl syntax: `(?!`",
	} {
		_, err := pattern.Compile(source)
		if err == nil || err.Error() != want {
			t.Errorf("%s: got %v, want %s", source, err, want)
		}
	}
	for _, source := range []string{
		"[", "a**", "a(?!b", "(?<!a", `\K`, `\h(?!a)`, `\y`, "(?R)", "(?!a)\xff", "^(?!a)b)|c",
		"^(?!a))b|(c", "^(?!(a)b", `^(?!\Qa)`, "^(?![)b", "^(?!a)(",
	} {
		if _, err := pattern.Compile(source); err == nil {
			t.Errorf("%s compiles", source)
		}
	}
}

// An expression with more ways to match a name than there is time for matches nothing, and says so.
func TestMatchingEnds(t *testing.T) {
	p, err := pattern.Compile(`^(a+)+$(?<!b)`)
	if err != nil {
		t.Fatal(err)
	}
	const good = "aaa"
	evil := strings.Repeat("a", 200) + "!"
	if !p.Match(good) {
		t.Errorf("%s does not match", good)
	}
	if name, ok := p.Overrun(); ok {
		t.Errorf("%s took too long", name)
	}
	if _, err := p.Test(evil); !errors.Is(err, pattern.ErrTime) {
		t.Errorf("got %v", err)
	}
	if p.Match(evil) {
		t.Error("what is not known counts as a match")
	}
	if name, ok := p.Overrun(); !ok || name != evil {
		t.Errorf("the name that took too long is %q, %v", name, ok)
	}
	if name, ok := p.Overrun(); ok {
		t.Errorf("%s is told twice", name)
	}
}

// No pattern, and no name, makes trouble.
func FuzzPattern(f *testing.F) {
	for _, source := range []string{
		"", ".*", `^(?!amq\.).*`, "^(?!a[)]b)(c|a)", "^(?=[^]|)]\\))b", "^(?!a", "(", "^(?!a)b|c", "\\", "[", "^(?!a)\\",
		"^(?![", `^(?!\`, "^(?=[[:", `^(?!\Q`, "^(?!a|)b", "(?i)x", "^(?!]a)[]",
	} {
		f.Add(source, "amq.topic")
	}
	f.Fuzz(func(t *testing.T, source, name string) {
		p, err := pattern.Compile(source)
		if err != nil {
			return
		}
		if p.Match(name) && !strings.HasPrefix(name, p.Prefix()) {
			t.Errorf("%q matches %q, which its prefix rules out", source, name)
		}
		if p.String() != source {
			t.Errorf("%q became %q", source, p)
		}
	})
}
