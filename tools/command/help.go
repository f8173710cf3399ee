package command

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// helpWidth is the width of help in a pipe or on a wide terminal.
const helpWidth = 100

// help formats a command's description, usage line, subcommands, examples and flags. The first group of flags comes before the examples.
func help(c *cobra.Command, groups ...FlagGroup) string {
	grouped, rest := SplitFlags(c.LocalFlags(), groups)
	first := min(1, len(grouped))
	text := introduction(c) + flagList(c, grouped[:first]...) + exampleList(c) + flagList(c, grouped[first:]...) + flagList(c, rest)
	if c.HasAvailableSubCommands() {
		text += fmt.Sprintf("\nRun '%s COMMAND --help' for more about a command.\n", c.CommandPath())
	}
	return text
}

func widthOf(c *cobra.Command) int {
	return min(cmp.Or(terminal.Of(c.OutOrStdout()).Width(), helpWidth), helpWidth)
}

// introduction formats a command's description, usage line and subcommands.
func introduction(c *cobra.Command) string {
	var b strings.Builder
	text := cmp.Or(c.Long, sentence(c.Short))
	fmt.Fprintf(&b, "%s\n\nUsage: %s\n", filled(strings.TrimSpace(text), widthOf(c)), usageLine(c))
	children(&b, c, widthOf(c))
	return b.String()
}

// plainSwitches returns a copy of a set whose boolean flags pflag shows without "[=true|false]".
func plainSwitches(set *pflag.FlagSet) *pflag.FlagSet {
	plain := pflag.NewFlagSet(set.Name(), pflag.ContinueOnError)
	plain.SortFlags = set.SortFlags
	set.VisitAll(func(f *pflag.Flag) {
		shown := *f
		if f.Value.Type() == "bool" {
			shown.Value = struct{ pflag.Value }{f.Value} // hides the method IsBoolFlag
			shown.DefValue = strings.TrimPrefix(f.DefValue, "false")
		}
		plain.AddFlag(&shown)
	})
	return plain
}

// flagList formats each set of flags under its name.
func flagList(c *cobra.Command, sets ...*pflag.FlagSet) string {
	var b strings.Builder
	for _, set := range sets {
		if set.HasAvailableFlags() {
			fmt.Fprintf(&b, "\n%s:\n%s", set.Name(), plainSwitches(set).FlagUsagesWrapped(widthOf(c)))
		}
	}
	return b.String()
}

func exampleList(c *cobra.Command) string {
	if c.Example == "" {
		return ""
	}
	return fmt.Sprintf("\nExamples:\n%s\n", continued(strings.Trim(c.Example, "\n"), widthOf(c)))
}

// listItem matches an indented line up to its last column.
var listItem = regexp.MustCompile(`^ +(.*  )?`)

// filled rewraps the paragraphs of text to width.
func filled(text string, width int) string {
	var b strings.Builder
	for i, line := range strings.Split(text, "\n") {
		switch {
		case i == 0:
		case line == "" || strings.HasPrefix(line, " ") || strings.HasSuffix(b.String(), "\n"):
			b.WriteByte('\n')
		default:
			b.WriteByte(' ')
		}
		b.WriteString(line)
	}
	var paragraphs []string
	for paragraph := range strings.SplitSeq(b.String(), "\n") {
		indent := len(listItem.FindString(paragraph))
		paragraphs = append(paragraphs, strings.TrimSuffix(terminal.FoldTable(paragraph+"\n", width, indent), "\n"))
	}
	return strings.Join(paragraphs, "\n")
}

// continued wraps examples to width with backslashes, breaking before a flag or a pipe.
func continued(examples string, width int) string {
	const indent, more = "      ", " \\"
	var b strings.Builder
	for line := range strings.Lines(examples + "\n") {
		line = strings.TrimSuffix(line, "\n")
		for len(line) > width {
			cut := width - len(more)
			for cut > len(indent) && !breaksAt(line, cut) {
				cut--
			}
			if cut <= len(indent) {
				break
			}
			b.WriteString(line[:cut] + more + "\n")
			line = indent + line[cut+1:]
		}
		b.WriteString(line + "\n")
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// breaksAt reports whether a flag or a pipe follows a position that is outside single quotes.
func breaksAt(line string, i int) bool {
	return (strings.HasPrefix(line[i:], " --") || strings.HasPrefix(line[i:], " | ")) && strings.Count(line[:i], "'")%2 == 0
}

// sentence capitalizes a short description and adds a full stop.
func sentence(short string) string {
	if short == "" {
		return short
	}
	return strings.ToUpper(short[:1]) + short[1:] + "."
}

// usageLine is 'millrace log ls [flags]', or with COMMAND where there are children.
func usageLine(c *cobra.Command) string {
	line := c.UseLine() // ends with [flags]
	if !c.HasAvailableSubCommands() {
		return line
	}
	with := c.CommandPath() + " COMMAND [flags]"
	if c.Annotations[isGroup] != "" {
		return with
	}
	return line + "\n       " + with
}

// children lists the subcommands by group.
func children(b *strings.Builder, c *cobra.Command, width int) {
	list := func(title, group string) {
		for _, child := range c.Commands() {
			if child.GroupID != group || !child.IsAvailableCommand() && child.Name() != "help" {
				continue
			}
			if title != "" {
				fmt.Fprintf(b, "\n%s\n", title)
				title = ""
			}
			name := fmt.Sprintf("  %-*s  ", max(10, child.NamePadding()), child.Name())
			b.WriteString(terminal.FoldTable(name+child.Short+"\n", width, len(name)))
		}
	}
	for _, group := range c.Groups() {
		list(group.Title, group.ID)
	}
	title := "Commands:"
	if len(c.Groups()) > 0 {
		title = "Other commands:"
	}
	list(title, "")
}
