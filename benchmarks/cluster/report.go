package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// table begins a table, with its title and column names.
func (b *bench) table(title string, columns ...string) {
	fmt.Fprintf(b.out, "\n%s\n\n", title)
	b.row(columns...)
	fmt.Fprintf(b.out, "| --- |%s\n", strings.Repeat(" ---: |", len(columns)-1))
}

func (b *bench) row(cells ...string) { fmt.Fprintf(b.out, "| %s |\n", strings.Join(cells, " | ")) }

// target reports whether a target was met.
func (b *bench) target(met bool, format string, args ...any) {
	verdict := "met"
	if !met {
		verdict, b.missed = "MISSED", true
	}
	fmt.Fprintf(b.out, "\n%s: %s\n", verdict, fmt.Sprintf(format, args...))
}

// percentile returns the least value that at least the given percentage of the values do not exceed.
func percentile[T cmp.Ordered](values []T, percent int) T {
	return slices.Sorted(slices.Values(values))[(len(values)*percent+99)/100-1]
}
