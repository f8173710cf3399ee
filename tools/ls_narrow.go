package tools

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// narrowTable lists files for a terminal on which the whole table has no room: the first record, rounded sizes, times to
// the minute, and who holds something.
func narrowTable(files []file, total file, width int) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(w, "generation\tfirst\tbytes\tlive\tdead\tretained\tfrom\t  held by\n")
	line := func(generation, first string, bytes int64, u *use, from string) {
		live, dead, retained := "", "", "" // as with --quick
		if u != nil {
			live, dead, retained = rounded(u.Live), rounded(u.Dead), rounded(u.Retained)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t  %s\n", generation, first, rounded(bytes), live, dead, retained, from, u.pins())
	}
	for _, f := range files {
		line(f.Generation, fmt.Sprint(f.First), f.Bytes, f.use, f.From.UTC().Format("01-02 15:04"))
	}
	line(fmt.Sprintf("files: %d", len(files)), "", total.Bytes, total.use, "")
	w.Flush()
	rows := withoutEnds(text.String())
	last, _, _ := strings.Cut(rows, "held by")
	return terminal.FoldTable(rows, width, len(last))
}

// rounded is a number of bytes that is short.
func rounded(bytes int64) string {
	const step = 1024
	if bytes < 10*step {
		return fmt.Sprint(bytes)
	}
	units, at := "KMGTPE", 0
	for bytes /= step; bytes >= 10*step; bytes /= step {
		at++
	}
	return fmt.Sprintf("%d%ciB", bytes, units[at])
}

// withoutEnds is a table without the blanks at the ends of its lines.
func withoutEnds(table string) string {
	var b strings.Builder
	for line := range strings.Lines(table) {
		b.WriteString(strings.TrimRight(line, " \n") + "\n")
	}
	return b.String()
}

// widest is the number of characters of the longest line.
func widest(text string) (most int) {
	for line := range strings.Lines(text) {
		most = max(most, utf8.RuneCountInString(strings.TrimSuffix(line, "\n")))
	}
	return most
}
