package command

import (
	"cmp"
	"os"
	"strings"

	"github.com/spf13/cobra"
)

const completionExample = `
  source <(millrace completion bash)                                  # bash, current shell
  millrace completion bash > /etc/bash_completion.d/millrace          # needs bash-completion
  millrace completion zsh > "${fpath[1]}/_millrace"
  millrace completion fish > ~/.config/fish/completions/millrace.fish`

// completionCommand is 'millrace completion'.
func completionCommand() *cobra.Command {
	shells := []string{"bash", "zsh", "fish"}
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "print a completion script for a shell",
		Long: "Print a completion script for bash, zsh or fish. It completes commands, flags and their values. The script calls\n" +
			"millrace for each completion, so it stays correct when millrace is updated.",
		Example:   completionExample,
		Args:      Args("SHELL"),
		ValidArgs: shells,
		RunE: func(c *cobra.Command, args []string) error {
			out := c.OutOrStdout()
			switch args[0] {
			case "bash":
				return c.Root().GenBashCompletionV2(out, true)
			case "zsh":
				return c.Root().GenZshCompletion(out)
			case "fish":
				return c.Root().GenFishCompletion(out, true)
			}
			return Usagef("unsupported shell %q; choose from %s", args[0], strings.Join(shells, ", "))
		},
	}
}

// Choices lets shells complete a flag with one of a few words, each optionally followed by a tab and a description.
// The flag must exist.
func Choices(c *cobra.Command, flag string, words ...string) {
	complete(c, flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
}

// Prefixes lets shells complete the beginning of a flag's value, such as KEY=.
func Prefixes(c *cobra.Command, flag string, words ...string) {
	complete(c, flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp|cobra.ShellCompDirectiveNoSpace))
}

// List lets shells complete a flag that takes a comma-separated list.
func List(c *cobra.Command, flag string, words ...string) {
	complete(c, flag, func(_ *cobra.Command, _ []string, begun string) ([]string, cobra.ShellCompDirective) {
		before := begun[:strings.LastIndexByte(begun, ',')+1]
		var found []string
		for _, word := range words {
			found = append(found, before+word)
		}
		return found, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	})
}

// DataFlag gives a command --data, the folder of a broker, and returns a pointer to its value.
func DataFlag(c *cobra.Command, about string) *string {
	data := new(string)
	c.Flags().StringVar(data, "data", DataFolder(), about+"; can also be set with MILLRACE_DATA")
	c.Flags().Lookup("data").DefValue = defaultData
	Folder(c, "data")
	return data
}

const defaultData = "millrace-data"

// DataFolder returns the default data folder.
func DataFolder() string { return cmp.Or(os.Getenv("MILLRACE_DATA"), defaultData) }

// Folder lets shells complete a flag with folders.
func Folder(c *cobra.Command, flag string) {
	complete(c, flag, cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs))
}

func complete(c *cobra.Command, flag string, with cobra.CompletionFunc) {
	if err := c.RegisterFlagCompletionFunc(flag, with); err != nil {
		panic(err) // a programming error: the flag does not exist
	}
}

// Values lets shells complete a flag with the words that find returns at that moment.
func Values(c *cobra.Command, flag string, find func() []string) {
	complete(c, flag, func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return find(), cobra.ShellCompDirectiveNoFileComp
	})
}
