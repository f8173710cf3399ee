package selector

import (
	"fmt"
	"slices"
	"strings"
)

// maxDoubts limits the results of Doubts and Names.
const maxDoubts = 8

// Doubts describes the parts of a selector that are valid, but probably do not mean what their author meant. It returns nil for an invalid
// selector.
func Doubts(text string) (doubts []string) {
	s, err := Parse(text)
	if err != nil || text == "" {
		return nil
	}
	if s == nil {
		return []string{"the selector is blank, so it matches every message"}
	}
	var before token
	for _, t := range wordsOf(text) {
		if doubt := doubtOf(text[t.from:t.to], t, before); doubt != "" && len(doubts) < maxDoubts && !slices.Contains(doubts, doubt) {
			doubts = append(doubts, doubt)
		}
		before = t.token
	}
	return doubts
}

// word is a token, or several that hyphens join without spaces. It then has the kind and the name of the first.
type word struct {
	token
	hyphens int
}

func wordsOf(text string) (words []word) {
	s := scanner{text: text}
	for s.next(); s.tok.kind != tokenEnd; s.next() {
		n := len(words)
		if n >= 2 && text[words[n-2].to:s.tok.from] == "-" && words[n-2].kind != tokenSymbol && s.tok.kind != tokenSymbol {
			words = words[:n-1]
			words[n-2].to = s.tok.to
			words[n-2].hyphens++
		} else {
			words = append(words, word{token: s.tok})
		}
	}
	return words
}

func doubtOf(typed string, w word, before token) string {
	isValue, bare := before.symbol == "=" || before.symbol == "<>", strings.ReplaceAll(typed, `"`, "")
	_, isCompared := comparisons[before.symbol]
	switch {
	case w.hyphens > 0 && (w.kind == tokenLiteral || isValue):
		return fmt.Sprintf("the selector reads %s as a subtraction; put text in single quotes: '%s'", typed, bare)
	case w.hyphens > 0:
		return fmt.Sprintf("the selector reads %s as a subtraction; put a name with hyphens in double quotes: %s", typed, quoteName(bare))
	case w.kind == tokenName && (isValue && w.name[0].key != "body" && w.name[0].key != "headers" || isCompared && typed[0] == '"'):
		return fmt.Sprintf("the selector reads %s as a header's name; put text in single quotes: '%s'", typed, bare)
	case typed == "body":
		return "the selector reads body as a header's name; only fields of a JSON body can be tested, as in body.total"
	case len(w.name) > 1 && w.name[0].key == "outcomes":
		return fmt.Sprintf("the selector reads %s as one header's name; the prefix of an outcome's fields is outcome", typed)
	case len(w.name) > 1 && slices.Contains([]string{"header", "property", "payload"}, w.name[0].key):
		return fmt.Sprintf("the selector reads %s as one header's name; the prefixes are headers, properties and body", typed)
	case w.kind == tokenLiteral && len(typed) > 1 && typed[0] == '0' && strings.Trim(typed, "01234567") == "":
		return fmt.Sprintf("the selector reads %s as an octal number; leave out the zero, or put text in single quotes: '%[1]s'", typed)
	case before.symbol == "LIKE" && strings.Contains(typed, "*") && !strings.Contains(typed, "%"):
		return fmt.Sprintf("the selector reads * in %s as an ordinary character; the wildcards of LIKE are %% and _", typed)
	}
	return ""
}

// quoteName quotes those parts of a dotted name that have hyphens.
func quoteName(name string) string {
	parts := strings.Split(name, ".")
	for i, part := range parts {
		if key, _, _ := strings.Cut(part, "["); strings.Contains(key, "-") {
			parts[i] = `"` + key + `"` + part[len(key):]
		}
	}
	return strings.Join(parts, ".")
}

// Names returns the first names in a selector, as they were typed. It leaves out those that [Doubts] reports.
func Names(text string) (names []string) {
	var before token
	for _, w := range wordsOf(text) {
		typed := text[w.from:w.to]
		if w.kind == tokenName && doubtOf(typed, w, before) == "" && len(names) < maxDoubts && !slices.Contains(names, typed) {
			names = append(names, typed)
		}
		before = w.token
	}
	return names
}
