package scorecard

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
)

// Card prints results to Out.
type Card struct {
	Out    io.Writer
	Missed bool // at least one target was missed
}

// Table begins a table, with its title and column names.
func (c *Card) Table(title string, columns ...string) {
	fmt.Fprintf(c.Out, "\n%s\n\n", title)
	c.Row(columns...)
	fmt.Fprintf(c.Out, "| --- |%s\n", strings.Repeat(" ---: |", len(columns)-1))
}

// Row adds a row to the table.
func (c *Card) Row(cells ...string) { fmt.Fprintf(c.Out, "| %s |\n", strings.Join(cells, " | ")) }

// Target reports whether a target was met.
func (c *Card) Target(met bool, format string, args ...any) {
	verdict := "met"
	if !met {
		verdict, c.Missed = "MISSED", true
	}
	fmt.Fprintf(c.Out, "\n%s: %s\n", verdict, fmt.Sprintf(format, args...))
}

// Percentile returns the least value that at least the given percentage of the values do not exceed. There must be a value.
func Percentile[T cmp.Ordered](values []T, percent int) T {
	return slices.Sorted(slices.Values(values))[(len(values)*percent+99)/100-1]
}
