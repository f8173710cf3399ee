package settings

import (
	"errors"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

// line is a setting in a file, or an include.
type line struct {
	file    string
	number  int
	key     string // as written; empty for an include and for a line with a syntax error
	value   string
	include string // the pattern of an include
	literal bool   // the value was in single quotes
	warning string // about how the value was read
	err     error  // an invalid value matters only if the key does
}

func (l line) place() Place { return Place{File: l.file, Line: l.number} }

// isRabbitMQ reports whether the key is spelled as in rabbitmq.conf. Such a line is read as leniently as RabbitMQ reads it.
func (l line) isRabbitMQ() bool {
	return strings.ContainsAny(l.key, "_.") || strings.EqualFold(l.key, "heartbeat")
}

// A file beyond these limits is something else, such as a log.
const (
	MaxFile    = 1 << 20 // bytes
	maxLines   = 2000    // settings in all files together
	longestKey = 200     // bytes
)

// parse splits a file into settings. It does not substitute variables.
func parse(name string, data []byte) (lines []line) {
	rest := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(textfile.Decode(data)))
	for number := 1; rest != "" && len(lines) <= maxLines; number++ {
		text, after, _ := strings.Cut(rest, "\n")
		// Each of several joined files may have a byte-order mark.
		if text = strings.TrimSpace(strings.TrimLeft(text, "\ufeff")); text != "" && text[0] != '#' {
			l := line{file: name, number: number}
			used := l.parse(text, after)
			number += strings.Count(after[:used], "\n")
			lines, after = append(lines, l), after[used:]
		}
		rest = after
	}
	return lines
}

// parse reads `key = value  # comment` or `include pattern`. It returns how many bytes of the following lines belong to the value.
func (l *line) parse(text, following string) (used int) {
	if !utf8.ValidString(text) {
		l.err = errors.New("not UTF-8; save the file in that encoding")
		return 0
	}
	if strings.ContainsFunc(text, func(c rune) bool { return c != '\t' && unicode.IsControl(c) }) {
		l.err = errors.New("contains control characters; save the file as UTF-8 text")
		return 0
	}
	uncommented, _, _ := strings.Cut(text, "#")
	if words := strings.Fields(uncommented); len(words) == 2 && words[0] == "include" && words[1][0] != '=' {
		l.include = strings.Trim(words[1], `'"`)
		return 0
	}
	key, value, ok := strings.Cut(text, "=")
	key = strings.Trim(strings.TrimSpace(key), `'"`)
	if !ok || key == "" || len(key) > longestKey || strings.ContainsFunc(key, unicode.IsSpace) {
		l.err = errors.New("expected 'key = value'")
		return 0
	}
	l.key, value = key, strings.TrimSpace(value)
	if value == "" || value[0] != '\'' && value[0] != '"' {
		l.parseUnquoted(value)
		return 0
	}
	l.literal = value[0] == '\''
	if l.value, ok = quoted(value); ok && !strings.HasPrefix(value, "'''") {
		return 0
	}
	for _, quote := range []string{"'''", "'"} {
		if inner, used, found := multiline(value, following, quote); found {
			l.value = inner
			return used
		}
	}
	switch {
	case ok:
	case l.isRabbitMQ():
		l.literal, l.warning = false, "has no closing quote, so the quote is part of the value"
		l.parseUnquoted(value)
	default:
		l.err = errors.New("has no closing quote")
	}
	return 0
}

// parseUnquoted reads a value up to its comment. RabbitMQ cuts a value at any #, which silently shortens passwords.
func (l *line) parseUnquoted(text string) {
	before, _, commented := strings.Cut(text, "#")
	l.value = strings.TrimRightFunc(before, unicode.IsSpace)
	switch {
	case !commented || before == "" || l.value != before:
	case l.isRabbitMQ():
		l.warning = "ends at the #, as in RabbitMQ; if the # is part of the value, use single quotes"
	default:
		l.err = errors.New("has # in its value; quote the value, or put a space before a comment")
	}
}

// quoted returns the text between the first quote and the one that ends the value. Other quotes are part of the value.
func quoted(text string) (string, bool) {
	for i := 1; i < len(text); i++ {
		if text[i] != text[0] {
			continue
		}
		behind := text[i+1:]
		comment := strings.TrimLeftFunc(behind, unicode.IsSpace)
		if comment == "" || comment[0] == '#' && len(comment) < len(behind) {
			return text[1:i], true
		}
	}
	value, _, ok := strings.Cut(text[1:], text[:1]+"#")
	return value, ok
}

// multiline returns a quoted value that may continue on the following lines, and how many of their bytes it uses.
func multiline(first, following, quote string) (value string, used int, ok bool) {
	first, ok = strings.CutPrefix(first, quote)
	if !ok {
		return "", 0, false
	}
	value, behind, ok := strings.Cut(first+"\n"+following, quote)
	comment, rest, _ := strings.Cut(behind, "\n")
	if comment = strings.TrimSpace(comment); !ok || comment != "" && comment[0] != '#' || !utf8.ValidString(value) {
		return "", 0, false
	}
	if len(quote) > 1 {
		value = strings.Trim(value, "\n")
	}
	return value, len(following) - len(rest), true
}

// format writes a setting as one line of a file. It returns false if no line can hold the value.
func format(key, value string) (string, bool) {
	for _, quote := range []string{"", "'", `"`} {
		text := strings.TrimRight(key+" = "+quote+value+quote, " ")
		lines := parse("", []byte(text))
		substitute(lines, Machine{Variable: func(string) (string, bool) { return "", false }})
		if len(lines) == 1 && lines[0].err == nil && lines[0].value == value && !strings.Contains(text, "\n") {
			return text, true
		}
	}
	return "", false
}
