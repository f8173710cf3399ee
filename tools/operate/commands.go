package operate

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// Commands returns the top-level commands for a running broker, except [ClusterCommand].
// check, if not nil, tests converted files on a broker.
func Commands(check FileCheck) []*cobra.Command {
	all := []*cobra.Command{
		statusCommand(), topCommand(), attentionCommand(), healthCommand(), undoCommand(), rescueCommand(), eraseCommand(),
		noun("queue", "manage queues and their messages", queueCommands()...),
		noun("exchange", "list, declare and delete exchanges", exchangeCommands()...),
		noun("binding", "list, add and delete bindings", bindingCommands()...),
		noun("connection", "list, show and close connections", connectionCommands()...),
		noun("consumer", "list consumers", consumerList()),
		noun("offset", "list, set and delete the offsets that streams store", offsetCommands()...),
		noun("transaction", "list, commit and roll back prepared transactions", transactionCommands()...),
		noun("mqtt", "manage MQTT sessions, subscriptions and retained messages", mqttCommands()...),
		noun("user", "manage users, their passwords and their tags", userCommands()...),
		noun("permission", "manage users' permissions in virtual hosts", permissionCommands()...),
		noun("topic-permission", "restrict the routing keys and MQTT topics that users may use", topicPermissionCommands()...),
		noun("vhost", "manage virtual hosts", vhostCommands()...),
		noun("policy", "manage policies and operator policies", policyCommands()...),
		noun("bridge", "manage shovels and federation, which link brokers", bridgeCommands()...),
		noun("limits", "manage the limits of virtual hosts and users", limitCommands()...),
		noun("context", "save the URLs of remote brokers and switch between them", contextCommands()...),
		noun("definitions", "export and import users, queues, exchanges and other definitions", definitionsCommands(check)...),
	}
	for _, c := range all {
		c.GroupID = command.GroupOperate
	}
	return all
}

// noun groups verbs under a name. Every 'ls' can also be spelled 'list'.
func noun(name, short string, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: name, Short: short}
	for _, verb := range verbs {
		if verb.Name() == "ls" {
			verb.Aliases = append(verb.Aliases, "list")
			if verb.Example == "" {
				verb.Example = "\n  millrace " + name + " ls"
			}
		}
	}
	c.AddCommand(verbs...)
	return c
}

// run gives c the flags that select a broker, and makes it call do with that broker's API. A command with --yes also gets
// --dry-run, which turns --yes off. A read-only command fails after its output if that lacks a raft group.
func run(c *cobra.Command, do func(ctx context.Context, c *cobra.Command, a *client, args []string) error) *cobra.Command {
	yes := c.Flags().Lookup("yes")
	if yes != nil {
		dryRunFlag(c)
	}
	targetFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if yes != nil && isDryRun(c) {
			_ = yes.Value.Set("false") // a valid boolean
		}
		a, err := connect(c.Flags(), c.ErrOrStderr())
		if err != nil {
			return err
		}
		a.dryRun = isDryRun(c)
		defer a.sayIfChanged(c.ErrOrStderr())
		if err := do(c.Context(), c, a, args); err != nil || !command.IsReadOnly(c) || a.live {
			return a.explain(c.Context(), err)
		}
		return a.broker.Incomplete()
	}
	return c
}

func vhostFlag(c *cobra.Command) *string {
	return c.Flags().StringP("vhost", "p", "/", "virtual `host`")
}

func jsonFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("json", false, "print JSON, one object per line")
}

func argumentFlag(c *cobra.Command) *[]string {
	return c.Flags().StringArray("argument", nil, "optional argument as `KEY=VALUE`; can be repeated")
}

// note prints a line to stderr.
func note(c *cobra.Command, format string, args ...any) {
	fmt.Fprintln(c.ErrOrStderr(), terminal.Safe(fmt.Sprintf(format, args...)))
}

// arguments parses the KEY=VALUE pairs of a queue or an exchange.
func arguments(pairs []string) (object, error) {
	return parsePairs(pairs, func(name, text string) (any, error) { return units.Argument(name, parseSetting(name, text)) })
}

// bindingArguments parses those of a binding. A headers exchange compares the other values with headers, so they stay as typed.
func bindingArguments(pairs []string) (object, error) {
	return parsePairs(pairs, func(name, text string) (any, error) {
		if name == "x-backfill-from" {
			return units.Argument(name, parseValue(text))
		}
		return parseValue(text), nil
	})
}

// settings parses those of a policy or a bridge. A JSON object, such as a shovel's src-queue-args, holds arguments.
func settings(pairs []string) (object, error) {
	return parsePairs(pairs, func(key, text string) (_ any, err error) {
		value := parseSetting(key, text)
		if table, ok := value.(map[string]any); ok && strings.HasSuffix(key, "-args") {
			for name := range table {
				if table[name], err = units.Argument(name, table[name]); err != nil {
					return nil, err
				}
			}
		}
		return units.Setting(key, value)
	})
}

func parsePairs(pairs []string, parse func(key, text string) (any, error)) (_ object, err error) {
	all := object{}
	for _, pair := range pairs {
		key, text, ok := strings.Cut(pair, "=")
		if !ok || key == "" {
			return nil, command.Usagef("expected KEY=VALUE, got %q", pair)
		}
		if all[key], err = parse(key, text); err != nil {
			return nil, command.Usage(err)
		}
	}
	return all, nil
}

// parseSetting is like parseValue, but a name such as a routing key stays text even if it looks like a number.
func parseSetting(key, text string) any {
	value := parseValue(text)
	if _, quoted := value.(string); !quoted && units.IsText(key) {
		return text
	}
	return value
}

// parseValue reads text as JSON if possible, and otherwise as a string.
func parseValue(text string) any {
	var v any
	if json.Unmarshal([]byte(text), &v) == nil && v != nil {
		if n, ok := v.(float64); ok && n == float64(int64(n)) && !strings.ContainsAny(text, ".eE") {
			return json.Number(text)
		}
		return v
	}
	return text
}

// parseHeader is like parseValue, but keeps every number as it was typed: 1.0 stays a float, and a nested integer keeps all 64 bits.
func parseHeader(_, text string) (any, error) {
	var v exactValue
	if json.Unmarshal([]byte(text), &v) == nil && v.value != nil {
		return v.value, nil
	}
	return text, nil
}
