package operate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
)

// dryRunFlag gives c --dry-run. A command with --yes gets it from [run].
func dryRunFlag(c *cobra.Command) {
	c.Flags().Bool("dry-run", false, "show what would be done, and change nothing")
}

func isDryRun(c *cobra.Command) bool {
	on, _ := c.Flags().GetBool("dry-run") // false if there is no such flag
	return on
}

// upToFlag gives c the flag by which a command acts on no more than its dry run has shown.
func upToFlag(c *cobra.Command) *uint64 {
	return c.Flags().Uint64("up-to", 0, "leave out the messages after this `record`")
}

// reportUpTo is report for an action with --up-to. It ends a dry run with the command that applies it, with --yes if yes or the plan
// asks for that.
func (a *client) reportUpTo(c *cobra.Command, args []string, yes bool, outcome *api.Plan, err error) error {
	if err := a.report(c, outcome, err); err != nil || !a.dryRun || c.Flag("json").Value.String() == "true" {
		return err
	}
	if outcome.Totals.Lost+outcome.Totals.Sent > 0 {
		printApply(c, args, api.As[api.Forecast](outcome.Answer).UpTo, yes || outcome.NeedsConsent)
	}
	return nil
}

// printApply prints the command that does what the dry run c has shown. upTo may be 0.
func printApply(c *cobra.Command, args []string, upTo uint64, yes bool) {
	words := strings.Fields(c.CommandPath())[1:]
	names := ""
	if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		names = " --"
		for _, arg := range args {
			names += " " + command.Quote(arg)
		}
	} else {
		words = append(words, args...)
	}
	c.Flags().Visit(func(f *pflag.Flag) {
		list, isList := f.Value.(pflag.SliceValue)
		switch {
		case slices.Contains([]string{"dry-run", "yes", "up-to", "url"}, f.Name): // Suggest adds the URL without its password
		case isList:
			for _, value := range list.GetSlice() {
				words = append(words, "--"+f.Name, value)
			}
		case f.Value.Type() != "bool":
			words = append(words, "--"+f.Name, f.Value.String())
		case f.Value.String() == "true":
			words = append(words, "--"+f.Name)
		}
	})
	if upTo != 0 {
		words = append(words, "--up-to", fmt.Sprint(upTo))
	}
	if yes {
		words = append(words, "--yes")
	}
	fmt.Fprintf(c.OutOrStdout(), "To apply: %s%s\n", command.Suggest(c, words...), names)
}
