package main_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/tools/operate"
	"github.com/millrace-mq/millrace/tools/selection"
)

func TestExamplesInTheManualAreValidCommands(t *testing.T) {
	pages := []string{"README.md"}
	check(t, fs.WalkDir(os.DirFS(repositoryRoot), "docs", func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) == ".md" {
			pages = append(pages, name)
		}
		return err
	}))
	t.Setenv("MILLRACE_DEFAULT_PASS", "secret") // as the examples with --default-user do
	count := 0
	for _, page := range pages {
		for _, args := range examplesIn(readPage(t, page)) {
			count++
			if err := checkExample(t, args); err != nil {
				t.Errorf("%s: millrace %s: %v", page, strings.Join(args, " "), err)
			}
		}
	}
	t.Logf("%d examples", count)
	if count < 100 {
		t.Error("too few examples: this test looks for the wrong thing")
	}
}

func TestExamplesThatAreWrongAreNoticed(t *testing.T) {
	for _, page := range []string{
		"    millrace dance",
		"    $ millrace log dance",
		"    sudo -u millrace millrace queue declare",
		"    docker exec mq millrace status extra",
		"```sh\nA=b bin/millrace serve \\\n  --sync maybe\n```",
		"1. Run:\n   ```\n   true && millrace log cat --nope | less\n   ```",
		"    count=$(millrace log cat --limit many)",
		"    0 3 * * * millrace log cat --since 'last summer' >out",
		"    millrace log cat --output xml # a comment",
		"    millrace log cat --where 'size >'",
	} {
		if found := examplesIn(page); len(found) != 1 || checkExample(t, found[0]) == nil {
			t.Errorf("%q passes as %q", page, found)
		}
	}
}

var (
	// shellToken matches a comment, a redirection, an operator or a word.
	shellToken = regexp.MustCompile(`#.*|\d?[<>]+&? *[^\s(]+|[|&;()]+|(?:'[^']*'|"(?:\\.|[^"\\])*"|\$\([^)]*\)|\\.|[^\s|&;()<>])+`)
	quoted     = regexp.MustCompile(`'([^']*)'|"((?:\\.|[^"\\])*)"`)
	subshell   = regexp.MustCompile(`\$\(([^)]*)\)`)
	// invocation matches a command up to the program's name: a prompt or cron schedule, variables, and programs that run another one.
	invocation = regexp.MustCompile(`^(\$ |([\d*/,]+ ){5})?(\w+=\S* |(sudo( -u \S+)?|do|then|if|until|while|exec|time|watch|ssh \S+) |` +
		`docker (compose )?exec( -\S+)* \S+ |docker run( --rm| -[dit]+| -\S+ \S+)* |kubectl exec .* -- )*(\S*bin/|\./)?millrace$`)
)

// examplesIn returns the arguments of the millrace commands in a page's code blocks.
func examplesIn(page string) (all [][]string) {
	fenced := false
	for line := range strings.Lines(strings.ReplaceAll(page, "\\\n", " ")) {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			fenced = !fenced
		} else if fenced || strings.HasPrefix(line, "    ") {
			all = append(all, commandsIn(line)...)
		}
	}
	// The broker's first line and error messages also begin with the program's name.
	output := regexp.MustCompile(`^(\d|[a-z -]+: |$)`)
	return slices.DeleteFunc(all, func(args []string) bool { return output.MatchString(strings.Join(args[:min(3, len(args))], " ")) })
}

// commandsIn returns the arguments of the millrace commands in one line of a shell script.
func commandsIn(line string) (all [][]string) {
	for _, inner := range subshell.FindAllStringSubmatch(line, -1) {
		all = append(all, commandsIn(inner[1])...)
	}
	var words []string
	start := 0 // of the arguments in words; 0 if it is another program
	for _, token := range append(shellToken.FindAllString(line, -1), ";") {
		switch {
		case strings.ContainsAny(token[:1], "|&;()"):
			if start > 0 {
				all = append(all, words[start:])
			}
			words, start = nil, 0
		case strings.ContainsAny(token[:1], "#<>"), strings.HasPrefix(token, "2>"):
		default:
			if words = append(words, quoted.ReplaceAllString(token, "$1$2")); invocation.MatchString(strings.Join(words, " ")) {
				start = len(words)
			}
		}
	}
	return all
}

// placeholder matches a value that the reader or the shell fills in.
var placeholder = regexp.MustCompile(`\$[\w({]|…|^[A-Z_]+$`)

// checkExample parses a command line without running it.
func checkExample(t *testing.T, args []string) error {
	if operate.IsRabbitMQ(args[0]) { // these have RabbitMQ's syntax, and are not in the tree
		return nil
	}
	c, args, err := commandTree(t).Find(args)
	if err != nil {
		return err
	}
	flags, complete := c.Flags(), !slices.Contains(args, "…") && !slices.Contains(args, "--help")
	flags.AddFlagSet(c.InheritedFlags())
	err = flags.ParseAll(args, func(f *pflag.Flag, value string) error {
		if placeholder.MatchString(value) {
			complete = complete && c.Name() != "serve" // its settings depend on each other
			f.Changed = true
			return nil
		}
		return errors.Join(flags.Set(f.Name, value), checkValue(c, f, value))
	})
	switch {
	case err != nil:
		return err
	case c.HasSubCommands() && c.Use == c.Name() && flags.NArg() > 0 && !placeholder.MatchString(flags.Arg(0)):
		return fmt.Errorf("unknown command %q", flags.Arg(0))
	case !complete:
		return nil
	case c.Name() == "serve":
		err = checkSettings(flags)
	}
	return errors.Join(err, c.ValidateArgs(flags.Args()), c.ValidateRequiredFlags(), c.ValidateFlagGroups())
}

// checkSettings validates the flags of serve, as if on the first node of their cluster.
func checkSettings(flags *pflag.FlagSet) error {
	if peers, _ := flags.GetString("cluster-peers"); peers != "" && !flags.Changed("node-name") {
		_ = flags.Set("node-name", peers[:strings.IndexAny(peers+",", "=:,")]) // it takes any string
	}
	return main.CheckServe(flags)
}

// checkValue checks the strings that a command parses only when it runs: selections, times and choices.
func checkValue(c *cobra.Command, f *pflag.Flag, value string) (err error) {
	if f.Name == "schema" { // it names the reader's own file
		return nil
	}
	selecting := pflag.NewFlagSet("", pflag.ContinueOnError)
	s := selection.Flags(selecting)
	choices, hasChoices := c.GetFlagCompletionFunc(f.Name)
	switch same := selecting.Lookup(f.Name); {
	case f.Value.Type() == "string" && strings.Contains(f.Usage, "`time`"):
		_, _, err = selection.PlaceAt("--"+f.Name, value, time.Date(2100, 1, 1, 23, 59, 59, 0, time.UTC))
	case same != nil && same.Usage == f.Usage:
		if err = same.Value.Set(value); err == nil {
			if _, err = selection.Compile(s, time.Now(), nil); errors.Is(err, selection.ErrNoOutcomes) { // the example has a log
				err = nil
			}
		}
	case hasChoices && slices.Contains([]string{"output", "protocol", "sync", "kind", "state"}, f.Name): // other completions ask a broker
		words, _ := choices(c, nil, "")
		if !slices.ContainsFunc(words, func(word string) bool { return strings.HasPrefix(word+"\t", value+"\t") }) {
			err = fmt.Errorf("--%s %s is none of %q", f.Name, value, words)
		}
	}
	return err
}
