package checks

import (
	"go/ast"
	"go/token"
	"path"
	"regexp"
	"strings"
	"testing"
)

// These words are signs of text that reads as if translated. Write "bytes", "already exists", "the user", "again", "fix", "this many",
// "show" or "report", and "no consumers" instead. Those of awkwardInStrings also have idiomatic uses, so the docs may contain them.
var (
	awkwardWords     = regexp.MustCompile(`\b(octets|there already|[Hh]e|him|[Hh]is|anew|mend|so many|(tells?|told) of)\b`)
	awkwardInStrings = regexp.MustCompile(awkwardWords.String() + `|\b([Nn]obody|[Ss]omebody|[Tt]ells?|told)\b`)
)

// testTooling matches the folders whose strings only developers read.
var testTooling = regexp.MustCompile(`^(internal/dev|tools/logtest|server/millracetest/transcript|server/internal/rigs/(chaos|conservation|modeltest|permtest))\b`)

func TestUsersReadPlainEnglish(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.test || testTooling.MatchString(f.dir) || f.dir == "internal/wire/amqp" { // AMQP's specification and RabbitMQ's replies say "octets"
			continue
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			if s, ok := n.(*ast.BasicLit); ok && s.Kind == token.STRING && strings.Contains(s.Value, " ") {
				if word := awkwardInStrings.FindString(s.Value); word != "" {
					t.Errorf("%s: reword %q in %.120s", f.fset.Position(s.Pos()), word, s.Value)
				}
			}
			return true
		})
	}
	code := regexp.MustCompile("`[^`]*`")
	for _, name := range files(t) {
		if name != "README.md" && (!strings.HasPrefix(name, "docs/") || path.Ext(name) != ".md") {
			continue
		}
		for i, line := range strings.Split(read(t, name), "\n") {
			if word := awkwardWords.FindString(code.ReplaceAllString(line, "")); word != "" {
				t.Errorf("%s:%d: reword %q in %.120q", name, i+1, word, line)
			}
		}
	}
}
