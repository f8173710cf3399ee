package command

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// manCommand is 'millrace man'.
func manCommand() *cobra.Command {
	var dir string
	var force bool
	c := &cobra.Command{
		Use:   "man [COMMAND…]",
		Short: "print or install the man pages",
		Long:  "Print a command's man page, or write all man pages to a folder.",
		Example: `
  millrace man log ls | man -l -                     read one page
  millrace man --dir /usr/local/share/man/man1       install all pages`,
		Args:              Args("[COMMAND…]"),
		ValidArgsFunction: commandNames,
	}
	c.Flags().StringVar(&dir, "dir", "", "write all pages to this `folder`; it is created if missing")
	Folder(c, "dir")
	c.Flags().BoolVarP(&force, "force", "f", false, "overwrite existing files that are not millrace man pages")
	c.RunE = func(c *cobra.Command, args []string) error {
		header := &doc.GenManHeader{Section: "1", Source: c.Root().Name() + " " + c.Root().Version, Manual: "Millrace"}
		described, err := find(c, args)
		if err != nil {
			return err
		}
		described.Root().DisableAutoGenTag = true
		if dir == "" {
			return doc.GenMan(described, header, c.OutOrStdout())
		}
		if len(args) > 0 {
			return Usagef("--dir writes all pages; remove the argument %q", args[0])
		}
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		if other := notOurs(c.Root(), dir); other != "" && !force {
			return fmt.Errorf("%s already exists and is not a millrace man page; use --force to overwrite it", other)
		}
		return doc.GenManTree(c.Root(), header, dir)
	}
	return c
}

// notOurs returns a file that would be overwritten and is not a man page of any millrace version, or "".
func notOurs(c *cobra.Command, dir string) string {
	path := filepath.Join(dir, strings.ReplaceAll(c.CommandPath(), " ", "-")+".1")
	if text, err := os.ReadFile(path); err == nil && len(text) > 0 && !bytes.Contains(text, []byte(`.TH "MILLRACE`)) {
		return path
	}
	for _, child := range c.Commands() {
		if found := notOurs(child, dir); found != "" {
			return found
		}
	}
	return ""
}

// helpCommand is 'millrace help', which is equivalent to --help.
func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND…]",
		Short:   "show help for a command",
		Example: "  millrace help log ls\n  millrace help serve tls",
		Args:    Args("[COMMAND…]"),
		ValidArgsFunction: func(c *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
			names, directive := commandNames(c, args, begun)
			if described, err := find(c, args); err == nil {
				names = append(names, subjectsOf(described)...)
			}
			return names, directive
		},
		RunE: func(c *cobra.Command, args []string) error {
			described, err := findWithSubjects(c, args)
			if err != nil {
				return err
			}
			described.SetOut(c.OutOrStdout())
			return described.Help()
		},
	}
}

// findWithSubjects is find for words that may end with subjects. These become the command's arguments, as they do after --help.
func findWithSubjects(c *cobra.Command, words []string) (*cobra.Command, error) {
	found, rest, err := c.Root().Find(words)
	if err != nil || len(subjectsOf(found)) == 0 {
		return find(c, words)
	}
	if err := checkSubjects(found, rest); err != nil {
		return nil, err
	}
	return found, found.ParseFlags(rest)
}

// find returns the command that words name, the root for none.
func find(c *cobra.Command, words []string) (*cobra.Command, error) {
	found, rest, err := c.Root().Find(words)
	if err == nil && len(rest) > 0 {
		err = unknownCommand(found, rest[0])
	}
	return found, err
}

// commandNames completes the words of a command.
func commandNames(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	parent, err := find(c, args)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var names []string
	for _, child := range parent.Commands() {
		if child.IsAvailableCommand() {
			names = append(names, cobra.CompletionWithDesc(child.Name(), child.Short))
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
