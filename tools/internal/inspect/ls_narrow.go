package inspect

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// narrowTable formats files for a narrow terminal, with fewer columns, rounded sizes and times to the minute.
func narrowTable(files []fileLine, total fileLine, width int) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(w, "generation\tfirst\tbytes\tlive\tdead\tretained\tfrom\t  held by\n")
	line := func(generation, first string, bytes int64, u *fileUse, from string) {
		live, dead, retained := "", "", "" // as with --quick
		if u != nil {
			live, dead, retained = rounded(u.Live), rounded(u.Dead), rounded(u.Retained)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t  %s\n", generation, first, rounded(bytes), live, dead, retained, from, u.pins())
	}
	for _, f := range files {
		line(f.Generation, fmt.Sprint(f.First), f.Bytes, f.fileUse, f.From.UTC().Format("01-02 15:04"))
	}
	line(fmt.Sprintf("files: %d", len(files)), "", total.Bytes, total.fileUse, "")
	w.Flush()
	rows := trimLines(text.String())
	last, _, _ := strings.Cut(rows, "held by")
	return terminal.FoldTable(rows, width, len(last))
}

// rounded formats a size with at most five digits.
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

// trimLines removes the spaces at the end of each line.
func trimLines(table string) string {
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
