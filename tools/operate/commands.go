package operate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

// Commands are those of all nouns.
func Commands() []*cobra.Command {
	all := []*cobra.Command{
		statusCommand(), topCommand(), attentionCommand(), healthCommand(), undoCommand(), rescueCommand(),
		noun("queue", "queues: list, look into, declare, delete, purge, move messages", queueCommands()...),
		noun("exchange", "exchanges: list, declare, delete", exchangeCommands()...),
		noun("binding", "bindings: list, add, delete", bindingCommands()...),
		noun("connection", "connections: list, close", connectionCommands()...),
		noun("consumer", "consumers: list", lister("ls", "list consumers", "consumers", consumerTable...)),
		noun("mqtt", "MQTT: list and delete sessions and retained messages, list subscriptions", mqttCommands()...),
		noun("user", "users: list, add, delete, change password or tags", userCommands()...),
		noun("permission", "permissions: list, set, clear", permissionCommands()...),
		noun("vhost", "virtual hosts: list, add, delete", vhostCommands()...),
		noun("policy", "policies: list, set, delete", policyCommands()...),
		noun("limits", "limits of virtual hosts and users: list, set, clear", limitCommands()...),
		noun("context", "brokers elsewhere that these commands talk to: add, use, list, delete", contextCommands()...),
		noun("definitions", "everything that is declared: export, import", definitionsCommands()...),
	}
	for _, c := range all {
		c.GroupID = command.GroupOperate
	}
	return all
}

func noun(name, about string, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: name, Short: about}
	c.AddCommand(verbs...)
	return c
}

// run makes a command that talks to a broker.
func run(c *cobra.Command, do func(ctx context.Context, c *cobra.Command, a *api, args []string) error) *cobra.Command {
	t := targetFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		a, err := t.open()
		if err != nil {
			return err
		}
		return do(c.Context(), c, a, args)
	}
	return c
}

// vhostFlag gives a command --vhost.
func vhostFlag(c *cobra.Command) *string {
	return c.Flags().StringP("vhost", "p", "/", "virtual `host`")
}

func jsonFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("json", false, "print JSON, one object per line")
}

// list is what can be chosen of a list.
type list struct {
	vhost, filter, sort string
	reverse, asJSON     bool
	most                int
}

func listFlags(c *cobra.Command) *list {
	l := &list{}
	f := c.Flags()
	f.StringVarP(&l.vhost, "vhost", "p", "", "only in this virtual `host`")
	f.StringVar(&l.filter, "filter", "", "only names that have this `text`")
	f.StringVar(&l.sort, "sort", "", "`field` of the JSON to sort by, largest first")
	f.BoolVar(&l.reverse, "reverse", false, "smallest first")
	f.IntVarP(&l.most, "limit", "n", 0, "at most so many; 0 is all")
	f.BoolVar(&l.asJSON, "json", false, "print JSON, one object per line")
	return l
}

// get reads a list.
func (l *list) get(ctx context.Context, a *api, what string) ([]object, error) {
	at := path(what)
	if l.vhost != "" {
		at = path(what, l.vhost)
		if what == "connections" || what == "channels" {
			at = path("vhosts", l.vhost, what)
		}
	}
	query := url.Values{}
	if l.filter != "" {
		query.Set("name", l.filter)
	}
	if l.sort != "" {
		query.Set("sort", l.sort)
		query.Set("sort_reverse", fmt.Sprint(!l.reverse))
	}
	if l.most > 0 && l.most <= 500 {
		query.Set("page", "1")
		query.Set("page_size", fmt.Sprint(l.most))
		var page struct{ Items []object }
		err := a.do(ctx, http.MethodGet, at+"?"+query.Encode(), nil, &page)
		return page.Items, err
	}
	var all []object
	err := a.do(ctx, http.MethodGet, at+"?"+query.Encode(), nil, &all)
	if l.most > 0 {
		all = all[:min(l.most, len(all))]
	}
	return all, err
}

// lister makes a command that lists things.
func lister(use, about, what string, columns ...column) *cobra.Command {
	c := &cobra.Command{Use: use, Short: about, Example: "\n  millrace " + strings.TrimSuffix(what, "s") + " ls"}
	l := listFlags(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, _ []string) error {
		all, err := l.get(ctx, a, what)
		if err != nil {
			return err
		}
		return print(c.OutOrStdout(), l.asJSON, all, columnsFor(all, columns)...)
	})
}

// columnsFor leaves the virtual host out where all have the same.
func columnsFor(all []object, columns []column) []column {
	for _, o := range all {
		if o.text("vhost") != all[0].text("vhost") {
			return columns
		}
	}
	return slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return c.title == "VHOST" })
}

// change makes a command that asks for one change.
func change(use, about string, names []string, ask func(args []string) (method, path string, body any)) *cobra.Command {
	c := &cobra.Command{Use: use, Short: about, Args: command.Args(names...)}
	return run(c, func(ctx context.Context, _ *cobra.Command, a *api, args []string) error {
		method, at, body := ask(args)
		return a.do(ctx, method, at, body, nil)
	})
}

// arguments reads KEY=VALUE pairs: numbers, true and false are what they look like.
func arguments(given []string) (object, error) {
	all := object{}
	for _, pair := range given {
		key, value, ok := strings.Cut(pair, "=")
		if !ok || key == "" {
			return nil, command.Usagef("%q is not KEY=VALUE", pair)
		}
		all[key] = guess(value)
	}
	return all, nil
}
