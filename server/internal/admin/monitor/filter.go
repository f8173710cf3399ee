package monitor

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

const (
	// maxFilterBytes bounds the text of a filter, and maxFilterSize its program: a counted repetition is compiled into that many copies.
	maxFilterBytes = 4 << 10
	maxFilterSize  = 5000
)

// CompileFilter compiles a regular expression that a client has sent to select objects by name. It refuses one that would take much
// memory or time.
func CompileFilter(expression string) (*regexp.Regexp, error) {
	if len(expression) > maxFilterBytes {
		return nil, fmt.Errorf("the limit of %d bytes for a filter is exceeded", maxFilterBytes)
	}
	tree, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if programSize(tree) > maxFilterSize {
		return nil, fmt.Errorf("the limit of %d elements for a filter, with its repetitions expanded, is exceeded", maxFilterSize)
	}
	return regexp.Compile(expression)
}

// programSize estimates the instructions of an expression. A character class with many ranges counts as several.
func programSize(e *syntax.Regexp) int {
	size := 1 + len(e.Rune)/16
	if e.Op == syntax.OpLiteral {
		size = len(e.Rune)
	}
	for _, sub := range e.Sub {
		size += programSize(sub)
	}
	if e.Op == syntax.OpRepeat {
		size *= max(e.Min, e.Max, 1)
	}
	return size
}
