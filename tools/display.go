package tools

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// show prints text, wrapped to the terminal's width.
func show(out io.Writer, text string) error {
	_, err := io.WriteString(out, terminal.Of(out).Fold(text))
	return err
}

// showf is show with a format.
func showf(out io.Writer, format string, args ...any) error {
	return show(out, fmt.Sprintf(format, args...))
}

// tell prints a warning on stderr.
func tell(c *cobra.Command, format string, args ...any) {
	_ = showf(c.ErrOrStderr(), "%s: %s\n", c.CommandPath(), terminal.Safe(fmt.Sprintf(format, args...))) // there is nowhere to report that
}

// unlessClosed drops the error of a closed pipe, as after '| head'.
func unlessClosed(err error) error {
	if errors.Is(err, syscall.EPIPE) {
		return nil
	}
	return err
}

// printJSON prints each value as a line of JSON.
func printJSON[T any](out io.Writer, lines ...T) error {
	encoder := render.NewEncoder(out)
	for _, line := range lines {
		if err := encoder.Encode(line); err != nil {
			return err
		}
	}
	return nil
}

// printTable aligns rows of tab-separated cells, and wraps the last column to the terminal's width. The last heading must be one word.
func printTable(out io.Writer, rows string) error {
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, rows)
	w.Flush()
	head, _, _ := strings.Cut(table.String(), "\n")
	_, err := io.WriteString(out, terminal.FoldTable(table.String(), terminal.Of(out).Width(), strings.LastIndex(head, " ")+1))
	return err
}

// counted is a number of things.
func counted(n uint64, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// shownName is a name for people: nothing that a terminal would obey, and nothing that is not seen.
func shownName(name string) string {
	quoted := strconv.Quote(name)
	if name == "" || quoted[1:len(quoted)-1] != name {
		return quoted
	}
	return name
}

func shownNames(names []string) string {
	shown := make([]string, len(names))
	for i := range names {
		shown[i] = shownName(names[i])
	}
	return strings.Join(shown, ", ")
}

// named is what people call an exchange.
func named(exchange string) string {
	if exchange == "" {
		return "(default)"
	}
	return exchange
}

// groupNames returns "group 1" or "groups 1, 3".
func groupNames(groups []int) string {
	if len(groups) == 1 {
		return fmt.Sprint("group ", groups[0])
	}
	return "groups " + strings.ReplaceAll(strings.Trim(fmt.Sprint(groups), "[]"), " ", ", ")
}

// manyQueues are shown each by itself.
const manyQueues = 20

// timeText formats a time in UTC.
func timeText(t time.Time) string { return t.UTC().Format(render.TimeFormat) }
