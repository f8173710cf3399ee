package display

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

// Print prints text, wrapped to the terminal's width.
func Print(out io.Writer, text string) error {
	_, err := io.WriteString(out, terminal.Of(out).Fold(text))
	return err
}

// Printf is Print with a format.
func Printf(out io.Writer, format string, args ...any) error {
	return Print(out, fmt.Sprintf(format, args...))
}

// Warn prints a warning on stderr.
func Warn(c *cobra.Command, format string, args ...any) {
	_ = Printf(c.ErrOrStderr(), "%s: %s\n", c.CommandPath(), terminal.Safe(fmt.Sprintf(format, args...))) // there is nowhere to report that
}

// IgnoreClosedPipe drops the error of a closed pipe, as after '| head'.
func IgnoreClosedPipe(err error) error {
	if errors.Is(err, syscall.EPIPE) {
		return nil
	}
	return err
}

// JSON prints each value as a line of JSON.
func JSON[T any](out io.Writer, lines ...T) error {
	encoder := render.NewEncoder(out)
	for _, line := range lines {
		if err := encoder.Encode(line); err != nil {
			return err
		}
	}
	return nil
}

// Table aligns rows of tab-separated cells, and wraps the last column to the terminal's width. The last heading must be one word.
func Table(out io.Writer, rows string) error {
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, rows)
	w.Flush()
	head, _, _ := strings.Cut(table.String(), "\n")
	_, err := io.WriteString(out, terminal.FoldTable(table.String(), terminal.Of(out).Width(), strings.LastIndex(head, " ")+1))
	return err
}

// Name quotes a name that is empty or has characters that need escaping.
func Name(name string) string {
	quoted := strconv.Quote(name)
	if name == "" || quoted[1:len(quoted)-1] != name {
		return quoted
	}
	return name
}

// Names joins names with commas, each as by [Name].
func Names(names []string) string {
	shown := make([]string, len(names))
	for i := range names {
		shown[i] = Name(names[i])
	}
	return strings.Join(shown, ", ")
}

// Exchange returns an exchange's name, or "(default)".
func Exchange(exchange string) string {
	if exchange == "" {
		return "(default)"
	}
	return exchange
}

// Groups returns "group 1" or "groups 1, 3".
func Groups(groups []int) string {
	if len(groups) == 1 {
		return fmt.Sprint("group ", groups[0])
	}
	return "groups " + strings.ReplaceAll(strings.Trim(fmt.Sprint(groups), "[]"), " ", ", ")
}

// MaxQueues is how many queues a list names before it only counts the rest.
const MaxQueues = 20

// Time formats a time in UTC.
func Time(t time.Time) string { return t.UTC().Format(render.TimeFormat) }
