package pattern

import (
	grammar "regexp/syntax"
	"strings"
)

// Measured sizes of compiled expressions.
const (
	expressionBytes  = 700
	instructionBytes = 60
	classBytes       = 5000 // a large Unicode class such as \pL
	backtrackBytes   = 60   // for each byte of an expression that package regexp cannot compile

	// Package regexp compiles an anchored expression of fewer than onePassLimit instructions a second time. Each instruction that is
	// not a literal then has a table of the characters that may follow.
	onePassLimit = 1000
	tableBytes   = 6 // for each end of a range in such a table
)

// Size estimates the bytes of memory that Compile's result takes, without compiling. Repetitions and Unicode classes can make that
// several thousand times the length of the source. Size stops counting once the result exceeds limit.
func Size(source string, limit int64) int64 {
	size := int64(len(source) + classBytes*(strings.Count(source, `\p`)+strings.Count(source, `\P`)))
	rest, anchored := strings.CutPrefix(source, "^")
	for size <= limit && anchored && (strings.HasPrefix(rest, "(?!") || strings.HasPrefix(rest, "(?=")) {
		end := groupEnd(rest)
		if end < 0 {
			break
		}
		size += expressionSize(rest[len("(?!"):end])
		rest = rest[end+1:]
	}
	if size > limit {
		return size
	}
	return size + expressionSize(rest)
}

func expressionSize(source string) int64 {
	tree, err := grammar.Parse(source, grammar.Perl)
	if err != nil {
		return expressionBytes + backtrackBytes*int64(len(source))
	}
	p := programOf(tree)
	size := expressionBytes + instructionBytes*(p.literals+p.others)
	if p.literals+p.others < onePassLimit {
		size += instructionBytes*(p.literals+p.others) + tableBytes*p.others*p.rangeEnds
	}
	return size
}

// program counts the parts of a compiled expression.
type program struct {
	literals, others int64 // instructions
	rangeEnds        int64 // of the characters that may come next at one point, at most
}

func programOf(tree *grammar.Regexp) (p program) {
	switch tree.Op {
	case grammar.OpLiteral:
		return program{literals: int64(len(tree.Rune)), rangeEnds: 2}
	case grammar.OpConcat:
	case grammar.OpAlternate:
		p.others = int64(len(tree.Sub))
	case grammar.OpCapture:
		p.others = 2
	default:
		p = program{others: 1, rangeEnds: int64(len(tree.Rune))}
	}
	for _, sub := range tree.Sub {
		s := programOf(sub)
		p = program{p.literals + s.literals, p.others + s.others, p.rangeEnds + s.rangeEnds}
	}
	if tree.Op == grammar.OpRepeat { // the parser allows 1000 copies at most, also of nested repetitions
		copies := int64(max(tree.Min, tree.Max, 1))
		p.literals, p.others = p.literals*copies, (p.others-1)*copies+copies-int64(tree.Min)
	}
	return p
}
