package operate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rivo/uniseg"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// column describes a column of a table whose rows are of type T.
type column[T any] struct {
	title    string
	of       func(T) string
	field    string // the JSON field that sorts the column; without one, its cells do
	right    bool   // right-aligned, and never truncated
	extra    bool   // omitted if the terminal is too narrow
	whole    bool   // not truncated, unless it takes most of the line
	optional bool   // omitted if it is empty or 0 in all rows
}

// left returns a column of texts.
func left[T any](title string, of func(T) string) column[T] { return column[T]{title: title, of: of} }

// right returns a column of numbers.
func right[T, V any](title string, of func(T) V) column[T] {
	return column[T]{title: title, right: true, of: func(row T) string { return fmt.Sprint(of(row)) }}
}

func text(title, path string) column[object] {
	return sortedBy(path, left(title, func(o object) string { return textOf(o.at(path)) }))
}

// textOf formats a JSON value for a table.
func textOf(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return v
	case bool:
		return onlyIf(v, "yes")
	case []any:
		words := make([]string, len(v))
		for i := range v {
			words[i] = fmt.Sprint(v[i])
		}
		return strings.Join(words, ", ")
	}
	return compact(v)
}

// onlyIf returns text if it is shown, and "" otherwise.
func onlyIf(shown bool, text string) string {
	if !shown {
		return ""
	}
	return text
}

// orZero returns the value of an optional field.
func orZero[T any](field *T) T { return *cmp.Or(field, new(T)) }

// compact formats a value as JSON. An empty object or list becomes "".
func compact(v any) string {
	if text, err := json.Marshal(v); err == nil && string(text) != "{}" && string(text) != "[]" {
		return string(text)
	}
	return ""
}

func number(title, path string) column[object] {
	return sortedBy(path, right(title, func(o object) string { return strconv.FormatFloat(o.number(path), 'f', -1, 64) }))
}

func rate(title, path string) column[object] {
	return sortedBy(path, right(title, func(o object) string { return onlyIf(o.at(path) != nil, rateText(o.number(path))) }))
}

// rateText keeps one decimal of a low rate, so that slow traffic does not look like none.
func rateText(perSecond float64) string {
	if perSecond >= 10 {
		return strconv.FormatFloat(perSecond, 'f', 0, 64)
	}
	return strings.TrimSuffix(strconv.FormatFloat(perSecond, 'f', 1, 64), ".0")
}

func messages(n int) string { return units.Count(n, "message") }

func sortedBy[T any](field string, c column[T]) column[T] { c.field = field; return c }

func wide[T any](c column[T]) column[T] { c.extra = true; return c }

func optional[T any](c column[T]) column[T] { c.optional = true; return c }

// gap separates columns.
const gap = "  "

// printJSON prints a line for each object. Callers pass the broker's answer, not a type of package api, which may lack newer fields.
func printJSON(out io.Writer, all ...object) error {
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	for _, o := range all {
		if err := encoder.Encode(o); err != nil {
			return err
		}
	}
	return nil
}

// printAnswer prints an answer as JSON, or else a text that describes it.
func printAnswer(out io.Writer, asJSON bool, answer object, text string) error {
	if asJSON {
		return printJSON(out, answer)
	}
	_, err := io.WriteString(out, text)
	return err
}

// whole marks a column of ids that users paste into other commands.
func whole[T any](c column[T]) column[T] {
	c.whole = true
	return c
}

// printTable prints a table that fits the terminal.
func printTable[T any](out io.Writer, all []T, columns ...column[T]) error {
	text := tabulate(all, columns, terminal.Of(out).Width())
	head, rest, _ := strings.Cut(text, "\n")
	_, err := io.WriteString(out, terminal.Of(out).Paint(terminal.Dim, head)+"\n"+rest)
	return err
}

// tabulate fits a table into width, which is unlimited if 0.
func tabulate[T any](all []T, columns []column[T], width int) string {
	rows := make([][]string, len(all)+1)
	for _, c := range columns {
		rows[0] = append(rows[0], c.title)
		for i, o := range all {
			rows[i+1] = append(rows[i+1], terminal.Safe(c.of(o)))
		}
	}
	widths := widthsOf(rows)
	if width > 0 {
		narrow(widths, columns, width)
	}
	var b strings.Builder
	for _, row := range rows {
		line := ""
		for i, cell := range row {
			if widths[i] == 0 {
				continue
			}
			cell = elided(cell, widths[i])
			pad := strings.Repeat(" ", widths[i]-uniseg.StringWidth(cell))
			if columns[i].right {
				cell, pad = pad+cell, ""
			}
			line += cell + pad + gap
		}
		b.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	return b.String()
}

// narrow reduces the columns' widths to a total of width. It omits extra columns, then the last ones if truncation cannot make
// enough room, and then truncates the widest texts. The first column has the name, and may keep a third of the width.
func narrow[T any](widths []int, columns []column[T], width int) {
	for i := len(columns) - 1; i >= 0 && sum(widths) > width; i-- {
		if columns[i].extra {
			widths[i] = 0
		}
	}
	least := slices.Clone(widths)
	for i, c := range columns {
		if !c.right && (!c.whole || widths[i] > width*2/3) {
			least[i] = min(widths[i], 6)
		}
	}
	least[0] = max(least[0], min(widths[0], width/3))
	for i := len(columns) - 1; i > 0 && sum(least) > width; i-- {
		widths[i], least[i] = 0, 0
	}
	for range sum(widths) - width {
		longest := -1
		for i := range widths {
			if widths[i] > least[i] && (longest < 0 || widths[i] > widths[longest]) {
				longest = i
			}
		}
		if longest < 0 {
			return
		}
		widths[longest]--
	}
}

func widthsOf(rows [][]string) []int {
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], uniseg.StringWidth(cell))
		}
	}
	return widths
}

func sum(widths []int) (n int) {
	for _, w := range widths {
		if w > 0 {
			n += w + len(gap)
		}
	}
	return n - len(gap)
}

// elided cuts the middle out of text that exceeds width, because generated names often differ only at the end.
func elided(text string, width int) string {
	if uniseg.StringWidth(text) <= width {
		return text
	}
	end := text
	for uniseg.StringWidth(end) > width/2 {
		_, end, _, _ = uniseg.FirstGraphemeClusterInString(end, -1)
	}
	return shortened(text, width-uniseg.StringWidth(end)) + end
}

// shortened truncates text to width, with an ellipsis.
func shortened(text string, width int) string {
	if uniseg.StringWidth(text) <= width {
		return text
	}
	for uniseg.StringWidth(text) >= width && text != "" {
		_, n := utf8.DecodeLastRuneInString(text)
		text = text[:len(text)-n]
	}
	return text + "…"
}

// duration formats measured seconds.
func duration(seconds float64) string {
	return units.RoundDuration(time.Duration(seconds * float64(time.Second)).Round(time.Second))
}
