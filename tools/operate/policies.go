package operate

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

func policyCommands() []*cobra.Command {
	return []*cobra.Command{policyList(), policySet(), policyDelete()}
}

// policyKind returns the API's name for policies or operator policies.
func policyKind(operator bool) string {
	if operator {
		return "operator-policies"
	}
	return "policies"
}

// queueSettings are the common policy keys of queues, for shell completion. With the prefix x-, they are arguments.
var queueSettings = strings.Fields(`dead-letter-exchange= dead-letter-routing-key= deduplicate-ids= delivery-limit= expires= last-value-key=
	max-length= max-length-bytes= message-deduplication=true message-groups=true message-ttl= overflow=drop-head overflow=drop-lowest-priority
	overflow=reject-publish overflow=reject-publish-dlx retry-delays=`)

func settingCompletions(prefix string) (all []string) {
	for _, setting := range queueSettings {
		all = append(all, prefix+setting)
	}
	return all
}

func policyList() *cobra.Command {
	var onlyOperator bool
	c := listerOf("ls", "list policies and operator policies", func(ctx context.Context, a *client, l list) (all []object, _ error) {
		for _, operator := range []bool{false, true} {
			if onlyOperator && !operator {
				continue
			}
			found, err := l.get(ctx, a, policyKind(operator))
			if err != nil {
				return nil, err
			}
			for _, p := range found {
				p["operator"] = operator
			}
			all = append(all, found...)
		}
		return all, nil
	}, text("NAME", "name"), text("VHOST", "vhost"), text("OPERATOR", "operator"), text("PATTERN", "pattern"), text("APPLY TO", "apply-to"),
		number("PRIORITY", "priority"), text("DEFINITION", "definition"))
	c.Flags().BoolVar(&onlyOperator, "operator", false, "list only operator policies")
	return c
}

func policySet() *cobra.Command {
	c := &cobra.Command{
		Use: "set NAME PATTERN KEY=VALUE…", Short: "create or replace a policy", Args: command.Args("NAME", "PATTERN", "KEY=VALUE…"),
		Long: "Create or replace a policy for the queues or exchanges whose names match PATTERN, a regular expression. If this replaces a\n" +
			"policy, its old settings are printed; they are not merged with the new ones. If queues would lose messages, or the\n" +
			"settings of another policy, the command asks first; a script needs --yes.\n\n" +
			"Common keys are message-ttl, expires, max-age, max-length, max-length-bytes, overflow, dead-letter-exchange,\n" +
			"dead-letter-routing-key, delivery-limit and alternate-exchange. Work queues also have retry-delays, message-groups,\n" +
			"last-value-key and deduplicate-ids; see 'millrace queue declare --help'. " +
			"history-time=7d keeps a queue's consumed messages for a week.\n" +
			"local-bytes keeps only that many of a stream's newest bytes on the disks, and the rest in the target of --backup-to.\n\n" +
			"Sizes and times take units, as in 10GB or 30s. A bare number is bytes or milliseconds.",
		Example: "\n  millrace policy set short '^log\\.' max-length=1000 message-ttl=1m --apply-to queues",
	}
	c.ValidArgsFunction = func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) < 2 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return settingCompletions(""), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
	vhost := vhostFlag(c)
	applyTo := c.Flags().String("apply-to", "all", "all, queues, exchanges, classic_queues, quorum_queues or streams")
	priority := c.Flags().Int("priority", 0, "if several policies match, the one with the highest priority applies")
	operator := c.Flags().Bool("operator", false, "set an operator policy, which caps the values of arguments and other policies")
	yesFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		definition, err := settings(args[2:])
		if err != nil {
			return err
		}
		next := object{"pattern": args[1], "definition": definition, "apply-to": *applyTo, "priority": *priority}
		if err := a.set(ctx, c, newAction(http.MethodPut, path(policyKind(*operator), *vhost, args[0]), next)); err != nil {
			return err
		}
		reportIgnoredLimit(c, definition, *applyTo)
		return nil
	})
}

// reportIgnoredLimit tells the user if a policy passes over classic queues because it has a delivery limit.
func reportIgnoredLimit(c *cobra.Command, definition object, applyTo string) {
	coversClassic := applyTo == "all" || applyTo == "queues" || applyTo == "classic_queues"
	if coversClassic && definition["delivery-limit"] != nil && definition["jms-destination"] != true {
		note(c, "delivery-limit applies to quorum queues and JMS destinations. Other classic queues ignore this whole policy.")
		note(c, "For JMS queues without the argument x-jms-destination, or if it also has a TTL or a length limit, add jms-destination=true to the policy.")
	}
}

func policyDelete() *cobra.Command {
	c := &cobra.Command{Use: "delete NAME", Short: "delete a policy", Args: command.Args("NAME")}
	vhost := vhostFlag(c)
	operator := c.Flags().Bool("operator", false, "delete an operator policy")
	yesFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		err := a.act(ctx, c, newAction(http.MethodDelete, path(policyKind(*operator), *vhost, args[0]), nil))
		if isMissing(err) && !*operator && a.do(ctx, http.MethodGet, path(policyKind(true), *vhost, args[0]), nil, nil) == nil {
			return fmt.Errorf("%q is an operator policy; add --operator to delete it", args[0])
		}
		return err
	})
}
