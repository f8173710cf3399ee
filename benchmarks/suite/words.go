package suite

import (
	"math"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
)

// thousands formats a number with at least three digits and thousands separators. A missing value is a dash.
func thousands(v float64) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return "–"
	}
	decimals := 0
	if v != 0 {
		decimals = max(2-int(math.Floor(math.Log10(math.Abs(v)))), 0)
	}
	if decimals == 0 {
		return humanize.Commaf(math.RoundToEven(v))
	}
	return strconv.FormatFloat(v, 'f', min(decimals, 4), 64)
}

// count formats an integer.
func count(n int) string { return humanize.Comma(int64(n)) }

// compact formats a number for a chart: 1.2 M, 88 k, 0.55.
func compact(v float64) string {
	unit := ""
	switch {
	case v >= 999_500:
		v, unit = v/1e6, " M"
	case v >= 1000:
		v, unit = v/1e3, " k"
	}
	return digits(v) + unit
}

// digits formats a number with at most three digits, without trailing zeros.
func digits(v float64) string {
	if v == 0 {
		return "0"
	}
	decimals := min(max(2-int(math.Floor(math.Log10(v))), 0), 6)
	text := strconv.FormatFloat(v, 'f', decimals, 64)
	if strings.Contains(text, ".") {
		text = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	}
	return text
}

// factor formats a ratio: 13×, 2.4×.
func factor(v float64) string {
	switch {
	case math.IsNaN(v) || math.IsInf(v, 0):
		return "–"
	case v >= 9.95:
		return humanize.Commaf(math.RoundToEven(v)) + "×"
	}
	return strconv.FormatFloat(v, 'f', 1, 64) + "×"
}

// table is a Markdown table. All but the leading columns are aligned to the right.
type table struct {
	text  strings.Builder
	cells [][]string // the headings, then the rows
}

func newTable(left int, title ...string) *table {
	t := &table{}
	t.row(title...)
	marks := make([]string, len(title))
	for i := range marks {
		if marks[i] = "---"; i >= left {
			marks[i] = "---:"
		}
	}
	t.row(marks...)
	t.cells = t.cells[:1]
	return t
}

func (t *table) row(cells ...string) {
	t.cells = append(t.cells, cells)
	t.text.WriteString("| " + strings.Join(cells, " | ") + " |\n")
}
