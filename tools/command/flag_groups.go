package command

import (
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// FlagGroup is a heading in a command's help.
type FlagGroup struct {
	Title string
	Flags string // names, or patterns such as tls-*, separated by spaces
}

// Subject is a group of flags that help shows on request.
type Subject struct {
	Name         string
	Title, Flags string // as in FlagGroup
}

func (s Subject) group() FlagGroup { return FlagGroup{s.Title, s.Flags} }

const (
	subjectNames = "subjects" // annotates a command with the names of its subjects
	allSubjects  = "all"
)

// HelpBySubject limits a command's help to the common flags and a list of subjects. 'help COMMAND SUBJECT' and
// 'COMMAND --help SUBJECT' show the flags of a subject.
func HelpBySubject(c *cobra.Command, common FlagGroup, subjects []Subject) {
	if c.Annotations == nil {
		c.Annotations = make(map[string]string)
	}
	groups := []FlagGroup{{}} // no flags come before the examples
	for _, s := range subjects {
		groups = append(groups, s.group())
		c.Annotations[subjectNames] += s.Name + " "
	}
	c.Annotations[subjectNames] += allSubjects
	c.SetHelpFunc(func(c *cobra.Command, _ []string) {
		asked := c.Flags().Args()
		if err := checkSubjects(c, asked); err != nil { // --help succeeds whatever follows it
			defer c.PrintErrln(terminal.Of(c.ErrOrStderr()).Fold(c.CommandPath() + ": " + Line(err))) // last, or it scrolls away
			asked = nil
		}
		switch out := c.OutOrStdout(); {
		case len(asked) == 0:
			io.WriteString(out, introduction(c)+groupList(c, common)+exampleList(c)+subjectList(c, subjects))
		case slices.Contains(asked, allSubjects):
			io.WriteString(out, help(c, groups...))
		default:
			fmt.Fprintf(out, "Usage: %s\n", usageLine(c))
			for _, s := range subjects {
				if slices.Contains(asked, s.Name) {
					io.WriteString(out, groupList(c, s.group()))
				}
			}
		}
	})
}

func subjectsOf(c *cobra.Command) []string { return strings.Fields(c.Annotations[subjectNames]) }

func checkSubjects(c *cobra.Command, asked []string) error {
	known := subjectsOf(c)
	for _, name := range asked {
		if !slices.Contains(known, name) {
			return Usagef("unknown subject %q; choose from %s", name, strings.Join(known, ", "))
		}
	}
	return nil
}

// groupList formats all flags that match a group, including those that other groups have too.
func groupList(c *cobra.Command, group FlagGroup) string {
	grouped, _ := SplitFlags(c.LocalFlags(), []FlagGroup{group})
	return flagList(c, grouped...)
}

func subjectList(c *cobra.Command, subjects []Subject) string {
	var names []string
	for _, s := range subjects {
		names = append(names, s.Name)
	}
	text := fmt.Sprintf("For more flags, run '%s --help SUBJECT'. The subjects are:\n  %s\n\nRun '%[1]s --help %[3]s' for every flag.",
		c.CommandPath(), strings.Join(names, ", "), allSubjects)
	return "\n" + filled(text, widthOf(c)) + "\n"
}

// SplitFlags returns a set for each group, named by its title, and the remaining flags. A flag goes to the first group that matches it.
func SplitFlags(all *pflag.FlagSet, groups []FlagGroup) (grouped []*pflag.FlagSet, rest *pflag.FlagSet) {
	taken := make(map[string]bool)
	take := func(group FlagGroup) *pflag.FlagSet {
		set := pflag.NewFlagSet(group.Title, pflag.ContinueOnError)
		set.SortFlags = false
		for pattern := range strings.FieldsSeq(group.Flags) {
			all.VisitAll(func(f *pflag.Flag) {
				if matches, _ := path.Match(pattern, f.Name); matches && !taken[f.Name] {
					taken[f.Name] = true
					set.AddFlag(f)
				}
			})
		}
		return set
	}
	for _, group := range groups {
		grouped = append(grouped, take(group))
	}
	return grouped, take(FlagGroup{Title: "Flags", Flags: "*"})
}
