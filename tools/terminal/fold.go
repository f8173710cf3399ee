package terminal

import (
	"strings"

	"github.com/charmbracelet/x/ansi"
)

// narrowest is the smallest width that has room for an indent and any character.
const narrowest = 10

// Fold wraps text to the terminal's width, and leaves it unchanged for a pipe. Do not pass it lines that programs parse.
func (t Terminal) Fold(text string) string { return Fold(text, t.Width()) }

// Fold wraps text to a width, and indents continuation lines; 0 disables wrapping.
func Fold(text string, width int) string {
	if width < narrowest {
		return text
	}
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		indent := len(line) - len(strings.TrimLeft(line, " ")) + 2
		lines[i] = foldLine(line, width, min(indent, width/2))
	}
	return strings.Join(lines, "\n")
}

// FoldTable is Fold for a table. Continuation lines start at last, the position of its last column.
func FoldTable(text string, width, last int) string {
	if width < narrowest {
		return text
	}
	if last > width-narrowest {
		last = min(4, width/2)
	}
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(foldLine(strings.TrimSuffix(line, "\n"), width, last) + "\n")
	}
	return b.String()
}

// hiddenHyphen replaces hyphens during ansi.Wrap, which would otherwise break flags and names at them.
const hiddenHyphen = "\x1f"

// foldLine wraps one line with a hanging indent.
func foldLine(line string, width, indent int) string {
	hidden := strings.ReplaceAll(line, "-", hiddenHyphen)
	first, _, wrapped := strings.Cut(ansi.Wrap(hidden, width, ""), "\n")
	if !wrapped {
		return line
	}
	if first == "" { // the line is indented, and its first word does not fit
		first, _, _ = strings.Cut(ansi.Hardwrap(line, width, true), "\n")
	}
	rest := "\n" + ansi.Wrap(strings.TrimLeft(hidden[len(first):], " "), width-indent, "")
	return line[:len(first)] + strings.NewReplacer("\n", "\n"+strings.Repeat(" ", indent), hiddenHyphen, "-").Replace(rest)
}
