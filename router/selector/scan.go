package selector

import (
	"errors"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

type tokenKind uint8

const (
	tokenEnd     tokenKind = iota
	tokenSymbol            // an operator, or a keyword in upper case
	tokenName              // an identifier
	tokenLiteral           // a string or a number
)

type token struct {
	kind     tokenKind
	from, to int    // in the selector
	symbol   string // of tokenSymbol
	name     []step // of tokenName
	value    Value  // of tokenLiteral
}

var (
	keywords = []string{"AND", "OR", "NOT", "IS", "NULL", "BETWEEN", "IN", "LIKE", "ESCAPE", "TRUE", "FALSE"}
	symbols  = []string{"<>", "<=", ">=", "=", "<", ">", "+", "-", "*", "/", "%", "(", ")", ","}

	// mistakes are operators of other languages.
	mistakes = []struct{ symbol, advice string }{
		{"!=", "write <> instead of !="},
		{"==", "write = instead of =="},
		{"&&", "write AND instead of &&"},
		{"||", "write OR instead of ||"},
		{"!", "write NOT instead of !"},
		{"--", "a selector cannot have comments"},
		{"/*", "a selector cannot have comments"},
	}
)

// scanner splits a selector into tokens. After the first error it returns only tokenEnd, which ends every loop of the parser.
type scanner struct {
	text    string
	dialect dialect
	pos     int
	tok     token
	tokens  int // read so far, in the SQL dialect
	err     *Error
}

func (s *scanner) fail(offset int, format string, args ...any) {
	if s.err == nil {
		s.err = errorAt(s.text, offset, format, args...)
	}
	s.pos = len(s.text)
	s.tok = token{from: s.pos, to: s.pos}
}

func (s *scanner) next() {
	s.skip(unicode.IsSpace)
	t := token{from: s.pos}
	rest := s.text[s.pos:]
	r, _ := utf8.DecodeRuneInString(rest)
	switch {
	case rest == "":
	case s.dialect == dialectSQL && s.sqlToken(&t):
	case r == '\'':
		t.kind, t.value = tokenLiteral, String([]byte(s.quoted("'")))
	case isDigit(r) || r == '.' && len(rest) > 1 && isDigit(rune(rest[1])):
		t.kind, t.value = tokenLiteral, s.number()
	case r == '"' || startsName(r):
		t.kind, t.name = tokenName, s.name()
		s.markKeyword(&t)
	default:
		t.kind, t.symbol = tokenSymbol, s.symbol(r)
	}
	if s.err == nil {
		t.to = s.pos
		s.tok = t
	}
}

// markKeyword turns the name that has just been read into a symbol if it is a keyword.
func (s *scanner) markKeyword(t *token) {
	word := s.text[t.from:s.pos]
	for _, keyword := range keywords {
		if len(word) == len(keyword) && strings.EqualFold(word, keyword) {
			t.kind, t.symbol = tokenSymbol, keyword
		}
	}
}

func isDigit(r rune) bool       { return '0' <= r && r <= '9' }
func startsName(r rune) bool    { return r == '_' || r == '$' || unicode.IsLetter(r) }
func continuesName(r rune) bool { return startsName(r) || unicode.IsDigit(r) || unicode.IsMark(r) }

// skip consumes and returns the characters for which f is true.
func (s *scanner) skip(f func(rune) bool) string {
	from := s.pos
	s.pos = len(s.text) - len(strings.TrimLeftFunc(s.text[from:], f))
	return s.text[from:s.pos]
}

// consume skips prefix if the input continues with it.
func (s *scanner) consume(prefix string) bool {
	ok := strings.HasPrefix(s.text[s.pos:], prefix)
	if ok {
		s.pos += len(prefix)
	}
	return ok
}

func (s *scanner) symbol(first rune) string {
	for _, m := range mistakes {
		if strings.HasPrefix(s.text[s.pos:], m.symbol) {
			s.fail(s.pos, "%s", m.advice)
			return ""
		}
	}
	for _, symbol := range symbols {
		if s.consume(symbol) {
			return symbol
		}
	}
	around := "double quotes"
	if s.dialect == dialectSQL {
		around = "brackets"
	}
	s.fail(s.pos, "unexpected character %q; put strings in single quotes and unusual names in %s", first, around)
	return ""
}

// quoted reads a text between quotes, in which two quotes stand for one.
func (s *scanner) quoted(quote string) string {
	start := s.pos
	s.pos++
	for {
		n := strings.Index(s.text[s.pos:], quote)
		if n < 0 {
			s.fail(start, "the closing %s is missing; write %[1]s%[1]s for a quote inside the text", quote)
			return ""
		}
		if s.pos += n + 1; !s.consume(quote) {
			return strings.ReplaceAll(s.text[start+1:s.pos-1], quote+quote, quote)
		}
	}
}

// name reads an identifier such as color, "my-header" or body.items[0].id.
func (s *scanner) name() []step {
	steps := []step{s.namePart()}
	for {
		switch at := s.pos; {
		case s.consume("."):
			steps = append(steps, s.namePart())
		case s.consume("["):
			index, err := strconv.ParseInt(s.skip(isDigit), 10, 32)
			if err != nil || !s.consume("]") {
				s.fail(at, "expected an array index such as [0]")
			}
			steps = append(steps, step{index: int(index)})
		default:
			return steps
		}
	}
}

func (s *scanner) namePart() step {
	at, key := s.pos, ""
	if strings.HasPrefix(s.text[at:], `"`) {
		key = s.quoted(`"`)
	} else {
		key = s.skip(continuesName)
	}
	if key == "" {
		s.fail(at, "expected a name")
	}
	return step{key: key}
}

// number reads a numeric literal as Java writes it.
func (s *scanner) number() Value {
	from := s.pos
	inNumber := func(r rune) bool { return r == '.' || continuesName(r) }
	text := strings.ToLower(s.skip(inNumber))
	if strings.HasSuffix(text, "e") && !strings.HasPrefix(text, "0x") && (s.consume("+") || s.consume("-")) {
		s.skip(inNumber)
		text = strings.ToLower(s.text[from:s.pos])
	}
	parse, examples := parseNumber, "57, 0x39, 071, 7.5 or 7E3"
	if s.dialect == dialectSQL {
		parse, examples = parseDecimal, "57, 7.5 or 7.5E3"
	}
	v, ok := parse(text)
	if !ok {
		s.fail(from, "%s is not a valid number; write %s", excerpt(s.text[from:s.pos]), examples)
	}
	return v
}

func parseNumber(text string) (Value, bool) {
	digits, base := strings.TrimSuffix(text, "l"), 10
	switch {
	case strings.Contains(text, "_"):
		return Value{}, false
	case strings.HasPrefix(text, "0x"):
		digits, base = digits[2:], 16
	case strings.ContainsAny(text, ".efd"):
		if last := len(text) - 1; text[last] == 'f' || text[last] == 'd' {
			text = text[:last]
		}
		f, err := strconv.ParseFloat(text, 64)
		return Float(f), err == nil
	case text[0] == '0':
		base = 8
	}
	n, err := strconv.ParseInt(digits, base, 64)
	if base == 10 && errors.Is(err, strconv.ErrRange) {
		f, err := strconv.ParseFloat(digits, 64)
		return Float(f), err == nil
	}
	return Int(n), err == nil
}

// excerpt quotes the start of a text for an error message.
func excerpt(text string) string {
	const most = 24
	if runes := []rune(text); len(runes) > most {
		text = string(runes[:most]) + "..."
	}
	return strconv.Quote(text)
}
