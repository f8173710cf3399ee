package settings

import (
	"regexp"
	"strings"
)

// term is an Erlang value: a list, a tuple, or else a text.
type term struct {
	bracket string // "[" for a list, "{" for a tuple
	items   []term
	text    string
}

// erlangToken matches a string, a quoted atom, a bracket or a word. A quote around brackets or other quotes is meant for a shell, and is
// skipped like a comma.
var erlangToken = regexp.MustCompile(`<<".*?">>|""|"[^\s"\[{<][^"]*"|'[^\s'"\[{<][^']*'|[\[\]{}]|[^\s\[\]{},"']+`)

// parseTerms reads a sequence of terms. It reports false, with the terms before the fault, if the brackets do not match.
func parseTerms(text string) (terms []term, ok bool) {
	open := []term{{}}
	for _, token := range erlangToken.FindAllString(strings.ReplaceAll(text, `\"`, `"`), -1) {
		next := term{text: strings.Trim(strings.TrimSuffix(strings.TrimPrefix(token, "<<"), ">>"), `"'`)}
		switch token {
		case "[", "{":
			open = append(open, term{bracket: token})
			continue
		case "]", "}":
			if len(open) == 1 {
				return open[0].items, false
			}
			next, open = open[len(open)-1], open[:len(open)-1]
		}
		parent := &open[len(open)-1]
		parent.items = append(parent.items, next)
	}
	return open[0].items, len(open) == 1
}

func (t term) isPair() bool { return t.bracket == "{" && len(t.items) == 2 }
