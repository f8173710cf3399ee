package command

import (
	"io"
	"path"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// FlagGroup is a heading in a command's help.
type FlagGroup struct {
	Title string
	Flags string // names, or patterns such as tls-*, separated by spaces
}

// GroupFlags makes a command's help begin with the first group of flags, and list the others after the examples.
func GroupFlags(c *cobra.Command, groups ...FlagGroup) {
	c.SetHelpFunc(func(c *cobra.Command, _ []string) { io.WriteString(c.OutOrStdout(), help(c, groups...)) })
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
