package operate

import (
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/internal/contexts"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

func contextCommands() []*cobra.Command {
	local := func(use, about string, args []string, do func(c *cobra.Command, all *contexts.Saved, args []string) error) *cobra.Command {
		return &cobra.Command{Use: use, Short: about, Args: command.Args(args...), RunE: func(c *cobra.Command, args []string) error {
			all, err := contexts.Read()
			if err != nil {
				return err
			}
			return do(c, &all, args)
		}}
	}
	add := local("add NAME URL", "save a broker's URL and switch to it", []string{"NAME", "URL"}, func(c *cobra.Command, all *contexts.Saved, args []string) error {
		if _, err := remote.ParseURL(args[1]); err != nil {
			return err
		}
		if previous, ok := all.URLs[args[0]]; ok && previous != args[1] {
			note(c, "Replaced the URL of context %q.", args[0])
		}
		all.URLs[args[0]], all.Current = args[1], args[0]
		return switchTo(c, all)
	})
	add.Example = "\n  millrace context add production http://ann:secret@10.0.0.1:15672"
	return []*cobra.Command{
		add,
		local("use [NAME]", "switch to a saved broker, or without NAME to the local one", []string{"[NAME]"}, func(c *cobra.Command, all *contexts.Saved, args []string) error {
			if all.Current = ""; len(args) == 1 {
				if _, ok := all.URLs[args[0]]; !ok {
					return fmt.Errorf("context %q not found", args[0])
				}
				all.Current = args[0]
			}
			return switchTo(c, all)
		}),
		contextList(),
		local("delete NAME", "delete a saved broker URL", []string{"NAME"}, func(_ *cobra.Command, all *contexts.Saved, args []string) error {
			delete(all.URLs, args[0])
			if all.Current == args[0] {
				all.Current = ""
			}
			return all.Write()
		}),
	}
}

func contextList() *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "list saved brokers, with passwords hidden"}
	columns := []column[object]{text("NAME", "name"), text("CURRENT", "current"), text("URL", "url")}
	var v view
	viewFlags(c, &v, 0, columns)
	c.RunE = func(c *cobra.Command, _ []string) error {
		all, err := contexts.Read()
		if err != nil {
			return err
		}
		var shown []object
		for _, name := range slices.Sorted(maps.Keys(all.URLs)) {
			o := object{"name": name, "current": name == all.Current}
			if u, err := url.Parse(all.URLs[name]); err == nil {
				o["url"] = u.Redacted()
			}
			shown = append(shown, o)
		}
		return printList(c.OutOrStdout(), v, shown, columns)
	}
	return c
}

// switchTo saves a new current context, and warns if the environment overrides it.
func switchTo(c *cobra.Command, all *contexts.Saved) error {
	err := all.Write()
	if err == nil && all.Current != "" {
		choice.WarnIfContextOverridden(c.ErrOrStderr())
	}
	return err
}
