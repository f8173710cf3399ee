package bodies

import (
	"bytes"
	"regexp"
	"strings"
)

var (
	// numberWithCommas has a decimal comma, or commas between thousands or between India's lakhs.
	numberWithCommas = regexp.MustCompile(`^((\d+|\d{1,3}(\.\d{3})+),\d+|(\d+(,\d{3})+|\d{1,2}(,\d\d)+,\d{3})(\.\d+)?)$`)
	// commaOfFields is neither between digits nor, as in prose, before a space.
	commaOfFields   = regexp.MustCompile(`(^|\D),[\pL\d,"]|,[\pL,"]`)
	dateBesideComma = regexp.MustCompile(`\d{4}-\d\d-\d\d,|,\d{4}-\d\d-\d\d`)
)

// separatesFields reports whether text[comma] is a comma between digits that separates the match text[start:end] from another field.
// By Unicode's rules such a comma continues a number, as in 4711,50 EUR. It does so here too, unless the text shows otherwise.
func separatesFields(text []byte, comma, start, end int) bool {
	if byteAt(text, comma) != ',' || !isDigit(byteAt(text, comma-1)) || !isDigit(byteAt(text, comma+1)) {
		return false
	}
	from, to := span(text, comma, func(c byte) bool { return isDigit(c) || c == ',' || c == '.' })
	if !numberWithCommas.Match(bytes.Trim(text[from:to], ",.")) {
		return true // 1,4711,2
	}
	if before := bytes.TrimRight(section(text, from-nearby, from), "- \t\r\n"); text[from] == ',' || bytes.HasSuffix(before, []byte("[")) {
		// An array of JSON has its bracket or another comma at each end of these digits.
		after := bytes.TrimLeft(section(text, to, to+nearby), " \t\r\n")
		if bytes.HasPrefix(after, []byte("]")) || text[to-1] == ',' && strings.IndexByte(`"{[-tfn`, byteAt(text, to)) >= 0 {
			return true
		}
	}
	return isFieldOfRow(text, comma, start, end)
}

// isFieldOfRow reports whether a match fills a field in a row of CSV. A row ends at a quote, so a number in a string of JSON has only that
// string to go by.
func isFieldOfRow(text []byte, comma, start, end int) bool {
	from, to := span(text, comma, func(c byte) bool { return strings.IndexByte("\"\\\r\n", c) < 0 })
	if start > from && text[start-1] != ',' || end < to && text[end] != ',' {
		return false
	}
	row := text[from:to]
	if bytes.ContainsAny(row, ";\t|") { // these separate the fields where numbers have decimal commas
		return false
	}
	if byteAt(text, from-1) != '"' && byteAt(text, to) == '"' { // the next field is in quotes
		row = text[from : to+1]
	}
	if commaOfFields.Match(row) || dateBesideComma.Match(row) {
		return true
	}
	titles, _, _ := bytes.Cut(section(text, 0, reach), []byte("\n"))
	return byteAt(text, from-1) == '\n' && commaOfFields.Match(titles) && bytes.Count(titles, []byte(",")) == bytes.Count(row, []byte(","))
}

// span returns the bounds of the bytes around a position for which a test holds.
func span(text []byte, at int, test func(byte) bool) (from, to int) {
	from, to = at, at
	for from > max(0, at-reach) && test(text[from-1]) {
		from--
	}
	for to < min(at+reach, len(text)) && test(text[to]) {
		to++
	}
	return from, to
}
