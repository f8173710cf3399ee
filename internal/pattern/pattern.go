package pattern

import (
	"fmt"
	"regexp"
	grammar "regexp/syntax"
	"strings"
	"sync/atomic"

	"github.com/dlclark/regexp2/v2"
)

// Pattern is an expression that names match.
type Pattern struct {
	// Immutable.
	source       string
	every        bool // matches everything, for sure
	main         *regexp.Regexp
	lookaheads   []lookahead
	backtracking *regexp2.Regexp // stands for main and lookaheads where these cannot say it; else nil

	overrun atomic.Pointer[string] // the last name that timed out, until it is reported
}

// lookahead is a condition on the start of the name.
type lookahead struct {
	expression *regexp.Regexp
	want       bool
}

// Compile makes a Pattern. Errors are regexp's, or in its style.
func Compile(source string) (*Pattern, error) {
	p := &Pattern{source: source, every: source == "" || source == ".*" || source == "^.*"}
	rest, err := p.takeLookaheads(source)
	if err == nil {
		p.main, err = regexp.Compile(rest)
	}
	if err != nil && mayBePerl(err) {
		p.main, p.lookaheads, p.backtracking = nil, nil, backtrack(source)
	}
	if p.main == nil && p.backtracking == nil {
		return nil, err
	}
	return p, nil
}

// Prefix returns a text with which every matching name begins, or "". A caller that tries many patterns can rule out most by it.
func (p *Pattern) Prefix() string {
	tree, err := grammar.Parse(p.source, grammar.Perl)
	if err != nil || tree.Op != grammar.OpConcat || tree.Sub[0].Op != grammar.OpBeginText {
		return ""
	}
	if next := tree.Sub[1]; next.Op == grammar.OpLiteral && next.Flags&grammar.FoldCase == 0 {
		prefix, _, _ := strings.Cut(string(next.Rune), "\ufffd") // which any invalid byte matches
		return prefix
	}
	return ""
}

// String returns the expression that the pattern was made of.
func (p *Pattern) String() string { return p.source }

// Match reports whether a name matches. One that takes too long to find out does not, and Overrun tells of it.
func (p *Pattern) Match(name string) bool {
	matches, err := p.Test(name)
	if err != nil {
		p.overrun.Store(&name)
	}
	return matches
}

// Test reports whether a name matches, or ErrTime.
func (p *Pattern) Test(name string) (bool, error) {
	if p.backtracking == nil {
		return p.linear(name), nil
	}
	matches, err := p.backtracking.MatchString(name)
	if err != nil { // time or memory
		return false, fmt.Errorf("%w: %q with the name %.300q", ErrTime, p.source, name)
	}
	return matches, nil
}

// Overrun returns a name for which Match had too little time, once.
func (p *Pattern) Overrun() (name string, ok bool) {
	if p.backtracking == nil {
		return "", false
	}
	if last := p.overrun.Swap(nil); last != nil {
		return *last, true
	}
	return "", false
}

func (p *Pattern) linear(name string) bool {
	if p.every {
		return true
	}
	for _, l := range p.lookaheads {
		if l.expression.MatchString(name) != l.want {
			return false
		}
	}
	return p.main.MatchString(name)
}

// takeLookaheads takes those off that stand behind a leading ^, and returns the rest. Each looks at the whole
// name, as an expression of its own can.
func (p *Pattern) takeLookaheads(source string) (rest string, err error) {
	rest, anchored := strings.CutPrefix(source, "^")
	for anchored && (strings.HasPrefix(rest, "(?!") || strings.HasPrefix(rest, "(?=")) {
		end := groupEnd(rest)
		if end < 0 {
			break // let regexp say what is wrong
		}
		expression, err := regexp.Compile("^(?:" + rest[len("(?!"):end] + ")")
		if err != nil {
			return "", err
		}
		p.lookaheads = append(p.lookaheads, lookahead{expression, rest[len("(?")] == '='})
		rest = rest[end+1:]
	}
	switch {
	case p.lookaheads == nil:
		return source, nil
	case hasAlternatives(rest):
		// "^(?!a)b|c" means "(^(?!a)b)|c": the condition would hold for one branch only.
		return "", errAlternative
	}
	if _, err := regexp.Compile(rest); err != nil { // what is wrong by itself must not fit into the group
		return "", err
	}
	return "^(?:" + rest + ")", nil
}

// groupEnd returns where the group ends that text begins with, or -1.
func groupEnd(text string) int {
	depth := 0
	for i, c := range syntax(text) {
		switch c {
		case '(':
			depth++
		case ')':
			if depth--; depth == 0 {
				return i
			}
		}
	}
	return -1
}

func hasAlternatives(text string) bool {
	depth := 0
	for _, c := range syntax(text) {
		switch c {
		case '(':
			depth++
		case ')':
			depth--
		case '|':
			if depth == 0 {
				return true
			}
		}
	}
	return false
}

// syntax yields the parentheses and bars of an expression that mean something: those neither escaped nor in
// a class of characters.
func syntax(text string) func(yield func(int, byte) bool) {
	return func(yield func(int, byte) bool) {
		for i := 0; i < len(text); i++ {
			switch c := text[i]; c {
			case '\\':
				if strings.HasPrefix(text[i:], `\Q`) {
					length := strings.Index(text[i:], `\E`)
					if length < 0 {
						return
					}
					i += length
				}
				i++
			case '[':
				i += classLength(text[i:]) - 1
			case '(', ')', '|':
				if !yield(i, c) {
					return
				}
			}
		}
	}
}

// classLength returns how long the class of characters is that text begins with.
func classLength(text string) int {
	i := len("[")
	if strings.HasPrefix(text[i:], "^") {
		i++
	}
	if strings.HasPrefix(text[i:], "]") { // a literal one
		i++
	}
	for ; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '[':
			if strings.HasPrefix(text[i:], "[:") {
				if end := strings.Index(text[i:], ":]"); end > 0 {
					i += end + 1
				}
			}
		case ']':
			return i + 1
		}
	}
	return len(text)
}
