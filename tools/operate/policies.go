package operate

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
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
			"policy, its old settings are printed; they are not merged with the new ones.\n\n" +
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
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		definition, err := settings(args[2:])
		if err != nil {
			return err
		}
		kind := policyKind(*operator)
		at, next := path(kind, *vhost, args[0]), object{"pattern": args[1], "definition": definition, "apply-to": *applyTo, "priority": *priority}
		previous, err := a.find(ctx, at)
		if err != nil {
			return err
		}
		return withLosses(ctx, c, a, at, next, func() error {
			subject := fmt.Sprintf("%s %q", nouns[kind], args[0])
			if err := a.do(ctx, http.MethodPut, at, next, nil); err != nil {
				return err
			}
			if isDryRun(c) {
				fmt.Fprint(c.OutOrStdout(), outcomeLine(c, subject, "set"))
			} else {
				reportReplaced(c, subject, previous, next, "pattern", "apply-to", "priority", "definition")
			}
			reportIgnoredLimit(c, definition, *applyTo)
			return nil
		})
	})
}

// withLosses makes a change to the policy at a path, and names the queues that lose messages by it. request describes the change.
func withLosses(ctx context.Context, c *cobra.Command, a *client, at string, request object, change func() error) error {
	var losses []api.PolicyLoss
	unknown := a.send(ctx, false, http.MethodPost, at+"/dry-run", request, &losses)
	if unknown != nil && isDryRun(c) {
		return unknown
	}
	if err := change(); err != nil {
		return err
	}
	if unknown != nil {
		note(c, "The broker could not say which queues lose messages (%v); 'millrace audit' lists them.", unknown)
	}
	printLosses(c, losses)
	return nil
}

func printLosses(c *cobra.Command, losses []api.PolicyLoss) {
	for _, l := range losses {
		fmt.Fprintln(c.OutOrStdout(), terminal.Safe(l.Text))
	}
	if slices.ContainsFunc(losses, func(l api.PolicyLoss) bool { return l.Stream && !l.Cold }) {
		note(c, "The loss of a stream without a cold part cannot be undone, but 'millrace replay' finds its messages for --undo-time.")
	}
	if !isDryRun(c) && slices.ContainsFunc(losses, func(l api.PolicyLoss) bool { return !l.Stream || l.Cold }) {
		note(c, "To undo: change the policy back, and run 'millrace undo --queue NAME --yes' for each queue.")
	}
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
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		at := path(policyKind(*operator), *vhost, args[0])
		err := withLosses(ctx, c, a, at, object{"delete": true}, func() error { return deleteObject(ctx, c, a, at, "policy", args[0]) })
		if isMissing(err) && !*operator && a.do(ctx, http.MethodGet, path(policyKind(true), *vhost, args[0]), nil, nil) == nil {
			return fmt.Errorf("%q is an operator policy; add --operator to delete it", args[0])
		}
		return err
	})
}
