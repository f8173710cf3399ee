package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// name is the program's name.
const name = "millrace"

// Groups of the root's commands, for cobra.Command.GroupID. Commands without a group are listed last.
const (
	GroupBroker  = "broker"
	GroupOperate = "operate"
	GroupHistory = "history"
)

// Root returns the root command. 'millrace --version' prints version after the name.
func Root(version string, children ...*cobra.Command) *cobra.Command {
	root := &cobra.Command{
		Use:     name,
		Short:   "a storage-first message broker",
		Long:    "Millrace is a storage-first message broker. AMQP, MQTT, STOMP and RabbitMQ stream clients work with it unchanged.",
		Version: version,
		// Run and help.go replace cobra's own output.
		SilenceErrors: true, SilenceUsage: true,
	}
	root.AddGroup(
		&cobra.Group{ID: GroupBroker, Title: "Run a broker:"},
		&cobra.Group{ID: GroupOperate, Title: "Manage a running broker:"},
		&cobra.Group{ID: GroupHistory, Title: "History, backup and restore:"},
	)
	root.SetHelpCommand(helpCommand())
	root.SetVersionTemplate(name + " {{.Version}}\n")
	root.Flags().Bool("version", false, "print the version")
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return Usage(err) })
	root.SetHelpFunc(func(c *cobra.Command, _ []string) { io.WriteString(c.OutOrStdout(), help(c)) })
	root.CompletionOptions.DisableDefaultCmd = true
	root.AddCommand(children...)
	root.AddCommand(completionCommand(), manCommand())
	return root
}

// Streams are a command's stdin, stdout and stderr.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
}

// Run runs the command that the arguments name, prints its error and returns the exit code.
func Run(ctx context.Context, root *cobra.Command, streams Streams, args []string) int {
	ctx, result := NewResult(ctx, &streams)
	root.SetIn(streams.In)
	root.SetOut(streams.Out)
	root.SetErr(streams.Err)
	root.SetArgs(append([]string{}, args...)) // cobra would replace nil with os.Args
	root.InitDefaultHelpCmd()
	applyDefaults(root)
	if len(args) == 0 {
		io.WriteString(streams.Err, help(root))
		return ExitUsage
	}
	c, err := execute(ctx, root, args)
	code, line := outcome(c.CommandPath(), cmp.Or(err, result.Err()))
	if line != "" {
		fmt.Fprintln(c.ErrOrStderr(), terminal.Of(c.ErrOrStderr()).Fold(line))
	}
	return code
}

// grace is how long a read-only command may continue after an interrupt.
const grace = time.Second

// execute runs a command. After an interrupt it waits for the command to clean up. A read-only command is abandoned
// after the grace period, because it may be blocked on its output.
func execute(ctx context.Context, root *cobra.Command, args []string) (*cobra.Command, error) {
	type end struct {
		command *cobra.Command
		err     error
	}
	found, rest, _ := root.Find(args) // ExecuteContextC reports the same error
	if err := checkChild(found, rest); err != nil {
		return found, err
	}
	ended := make(chan end, 1)
	go func() {
		c, err := root.ExecuteContextC(ctx)
		ended <- end{c, err}
	}()
	var left <-chan time.Time
	select {
	case e := <-ended:
		return e.command, e.err
	case <-ctx.Done():
	}
	if IsReadOnly(found) {
		left = time.After(grace)
	}
	select {
	case e := <-ended:
		return e.command, e.err
	case <-left:
		return found, context.Canceled
	}
}

// readOnly annotates commands that change nothing.
const readOnly = "read-only"

// OnlyLooks marks a command as read-only, so that an interrupt may end it at any time.
func OnlyLooks(c *cobra.Command) { c.Annotations = map[string]string{readOnly: "yes"} }

// IsReadOnly reports whether [OnlyLooks] has marked a command.
func IsReadOnly(c *cobra.Command) bool { return c.Annotations[readOnly] != "" }

// applyDefaults adds --help, the TLS flags of --url, and argument checks to a command and its subcommands.
func applyDefaults(c *cobra.Command) {
	UseUnits(c.Flags())
	UseUnits(c.PersistentFlags())
	c.Flags().SortFlags = false
	c.PersistentFlags().SortFlags = false
	if c.Flags().Lookup("url") != nil && c.Flags().Lookup("tls-ca") == nil { // package choice reads them
		c.Flags().String("tls-ca", "", "trust the certificates in this `file` for https://; can also be set with MILLRACE_CA_FILE")
		c.Flags().Bool("tls-insecure", false, "accept any certificate for https://")
	}
	if c.Flags().Lookup("help") == nil {
		c.Flags().BoolP("help", "h", false, "show this help")
	}
	warnOfMisreadings(c)
	if !c.Runnable() && c.HasSubCommands() {
		c.Args, c.RunE = cobra.ArbitraryArgs, needsChild
		c.Annotations = map[string]string{isGroup: "yes"}
	}
	if c.Args == nil {
		c.Args, c.ValidArgsFunction = Args(), cobra.NoFileCompletions
	}
	for _, child := range c.Commands() {
		applyDefaults(child)
	}
}

// isGroup annotates commands that only have subcommands.
const isGroup = "group"

// needsChild runs when a group is called without a subcommand.
func needsChild(c *cobra.Command, _ []string) error {
	return Usagef("choose a command: %s", childNames(c))
}

// checkChild refuses a word after a command that has subcommands. It runs before the flags are parsed, because they belong to the
// subcommand that the user meant.
func checkChild(c *cobra.Command, args []string) error {
	if !c.HasSubCommands() {
		return nil
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.AddFlagSet(c.Flags())
	flags.ParseErrorsAllowlist.UnknownFlags = true
	_ = flags.ParseAll(args, func(*pflag.Flag, string) error { return nil }) // sets nothing; cobra reports faulty flags
	if word := flags.Arg(0); flags.NArg() > 0 && word != cobra.ShellCompRequestCmd && word != cobra.ShellCompNoDescRequestCmd {
		return c.FlagErrorFunc()(c, StrayWord{unknownCommand(c, word), args[max(slices.Index(args, word)-1, 0)]})
	}
	return nil
}

// StrayWord is the error for a word that names no subcommand. It goes to the command's FlagErrorFunc, since it may be meant as a flag's value.
type StrayWord struct {
	error
	After string // the argument before the word
}

// unknownCommand returns the error for a word that names no subcommand of c. It suggests similar subcommands, and commands of that
// name in other groups.
func unknownCommand(c *cobra.Command, word string) error {
	const most = 4
	c.SuggestionsMinimumDistance = 2
	similar := c.SuggestionsFor(word)
	if elsewhere := commandsNamed(c.Root(), word); len(elsewhere) <= most {
		similar = append(elsewhere, similar...)
	}
	switch {
	case len(similar) > 0:
		return Usagef("unknown command %q, did you mean %s?", word, strings.Join(similar, " or "))
	case c.HasParent() && c.HasAvailableSubCommands():
		return Usagef("unknown command %q; choose from %s", word, childNames(c))
	}
	return Usagef("unknown command %q", word)
}

// commandsNamed returns the quoted paths of the commands below c that have a name.
func commandsNamed(c *cobra.Command, name string) (paths []string) {
	for _, child := range c.Commands() {
		if child.Name() == name && child.IsAvailableCommand() {
			paths = append(paths, "'"+child.CommandPath()+"'")
		}
		paths = append(paths, commandsNamed(child, name)...)
	}
	return paths
}

func childNames(c *cobra.Command) string {
	var names []string
	for _, child := range c.Commands() {
		if child.IsAvailableCommand() {
			names = append(names, child.Name())
		}
	}
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " or " + names[last]
	}
	return strings.Join(names, "")
}

// Args checks the positional arguments against names. A name in brackets is optional, and one that ends
// with … can be repeated.
func Args(names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		most := len(names)
		for i, name := range names {
			if strings.Contains(name, "…") {
				most = max(most, len(args))
			}
			if len(args) <= i && !strings.HasPrefix(name, "[") {
				return Usagef("%s is missing", strings.TrimSuffix(name, "…"))
			}
		}
		if len(args) > most {
			return Usagef("unexpected argument %q", args[most])
		}
		return nil
	}
}
