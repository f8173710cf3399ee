package operate

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

var (
	transactionKinds  = []string{"message", "xa"}
	transactionStates = []string{"prepared", "unanswered", "committed", "rolled-back"}
)

func transactionCommands() []*cobra.Command {
	return []*cobra.Command{transactionList(), transactionShow(), transactionCommit(), transactionRollback()}
}

var transactionTable = []column[api.Transaction]{
	right("RECORD", func(t api.Transaction) uint64 { return t.Record }),
	left("VHOST", func(t api.Transaction) string { return t.VHost }),
	whole(left("ID", func(t api.Transaction) string { return t.ID })),
	left("KIND", func(t api.Transaction) string { return t.Kind }),
	left("USER", func(t api.Transaction) string { return t.User }),
	left("STATE", func(t api.Transaction) string { return t.State }),
	wide(left("PREPARED AT", func(t api.Transaction) string { return t.PreparedAt })),
	right("MESSAGES", func(t api.Transaction) int { return t.Messages }),
	optional(right("ACKS", func(t api.Transaction) int { return t.Acks })),
	wide(optional(right("CHECKS", func(t api.Transaction) int { return t.Checks }))),
}

// transactions fetches a page, and also returns its items as the broker has sent them. An empty vhost means all.
func (a *client) transactions(ctx context.Context, vhost string, query url.Values) (page api.TransactionList, items []object, err error) {
	var answer object
	err = a.do(ctx, http.MethodGet, pathIn("transactions", vhost)+"?"+query.Encode(), nil, &answer)
	return api.As[api.TransactionList](answer), answer.objects("items"), err
}

func transactionList() *cobra.Command {
	c := &cobra.Command{
		Use: "ls", Short: "list prepared transactions",
		Long: "List the transactional messages and XA branches that wait for a commit or rollback, oldest first. The state is unanswered\n" +
			"if the producer has answered none of the check-backs. An XA branch that an operator has decided is listed until its\n" +
			"transaction manager forgets it.",
		Example: "\n  millrace transaction ls\n  millrace transaction ls --state unanswered --json",
	}
	f := c.Flags()
	vhost := f.StringP("vhost", "p", "", "list only this virtual `host`")
	f.String("user", "", "list only the transactions of this `user`")
	f.String("kind", "", "list only this `kind`: message or xa")
	f.String("state", "", "list only this `state`: prepared, unanswered, committed or rolled-back")
	var v view
	viewFlags(c, &v, 100, transactionTable)
	command.Choices(c, "kind", transactionKinds...)
	command.Choices(c, "state", transactionStates...)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, _ []string) error {
		query, err := transactionFilters(c)
		if err != nil {
			return err
		}
		return printPages(c, v, "transactions", transactionTable, func(limit int, use func([]object) error) (bool, error) {
			return a.eachTransaction(ctx, *vhost, query, limit, use)
		})
	})
}

// transactionFilters converts the filter flags that were given to a query. An empty value is passed on or refused, so that an unset shell
// variable does not widen the selection.
func transactionFilters(c *cobra.Command) (url.Values, error) {
	query := url.Values{}
	for _, filter := range []struct {
		flag    string
		choices []string
	}{{"user", nil}, {"kind", transactionKinds}, {"state", transactionStates}} {
		if !c.Flags().Changed(filter.flag) {
			continue
		}
		value := c.Flag(filter.flag).Value.String()
		if filter.choices != nil && !slices.Contains(filter.choices, value) {
			return nil, command.Usagef("unknown --%s %q; choose from %s", filter.flag, value, strings.Join(filter.choices, ", "))
		}
		query.Set(filter.flag, value)
	}
	return query, nil
}

// eachTransaction fetches the selected transactions as [pages].
func (a *client) eachTransaction(ctx context.Context, vhost string, query url.Values, limit int, use func([]object) error) (more bool, err error) {
	for listed := 0; limit == 0 || listed < limit; {
		wanted := api.MaxTransactions
		if limit > 0 {
			wanted = min(wanted, limit-listed)
		}
		query.Set("count", strconv.Itoa(wanted))
		page, items, err := a.transactions(ctx, vhost, query)
		if err != nil {
			return false, err
		}
		if err := use(items); err != nil || page.Next == 0 {
			return false, err
		}
		listed += len(page.Items)
		query.Set("after", fmt.Sprint(page.Next))
	}
	return true, nil
}

func transactionShow() *cobra.Command {
	c := &cobra.Command{
		Use: "show [ID]", Short: "show what a prepared transaction holds",
		Example: "\n  millrace transaction show order-17\n  millrace transaction show --record 4711 --json",
	}
	command.OnlyLooks(c)
	return onTransaction(c, func(ctx context.Context, a *client, at string) error {
		var t object
		if err := a.do(ctx, http.MethodGet, at, nil, &t); err != nil {
			return err
		}
		return printAnswer(c.OutOrStdout(), c.Flag("json").Value.String() == "true", t, describeTransaction(api.As[api.Transaction](t)))
	})
}

const decisionHelp = "Find out first what the producer or the transaction manager has decided: the broker cannot know, and a decision cannot be\n" +
	"changed. Repeating it is harmless. It needs the administrator tag, and 'millrace audit' lists it."

func transactionCommit() *cobra.Command {
	return deciding(&cobra.Command{
		Use: "commit [ID]", Short: "commit a prepared transaction",
		Long:    "Commit a prepared transaction: its messages enter their queues, and the messages that it has acked are removed.\n\n" + decisionHelp,
		Example: "\n  millrace transaction commit order-17\n  millrace transaction commit --record 4711",
	})
}

func transactionRollback() *cobra.Command {
	return deciding(&cobra.Command{
		Use: "rollback [ID]", Short: "roll back a prepared transaction",
		Long:    "Roll back a prepared transaction: its messages are dropped, and the messages that it has acked are requeued.\n\n" + decisionHelp,
		Example: "\n  millrace transaction rollback order-17 --user shop\n  millrace transaction rollback --record 4711 --yes",
	})
}

// deciding makes c call the route of its name.
func deciding(c *cobra.Command) *cobra.Command {
	yesFlag(c)
	return onTransaction(c, func(ctx context.Context, a *client, at string) error {
		return a.act(ctx, c, newAction(http.MethodPost, at+"/"+c.Name(), nil))
	})
}

// onTransaction makes c call do with the path of the transaction that its arguments name.
func onTransaction(c *cobra.Command, do func(ctx context.Context, a *client, at string) error) *cobra.Command {
	c.Args, c.ValidArgsFunction = command.Args("[ID]"), completeTransaction
	vhost := vhostFlag(c)
	jsonFlag(c)
	c.Flags().String("user", "", "the `user` who owns the transaction, if several use this ID")
	record := c.Flags().Uint64("record", 0, "select the transaction by its record `number` instead of its ID")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if (len(args) == 1) == (*record != 0) {
			return command.Usagef("give either a transaction's ID or --record")
		}
		if *record != 0 && c.Flags().Changed("user") {
			return command.Usagef("--user needs an ID; --record alone names a transaction")
		}
		query, err := transactionFilters(c)
		if err == nil && *record == 0 {
			*record, err = a.findTransaction(ctx, *vhost, args[0], query)
		}
		if err != nil {
			return err
		}
		return do(ctx, a, path("transactions", *vhost, fmt.Sprint(*record)))
	})
}

// findTransaction returns the record of the only transaction with an id.
func (a *client) findTransaction(ctx context.Context, vhost, id string, query url.Values) (record uint64, err error) {
	query.Set("id", id)
	query.Set("count", "5")
	page, _, err := a.transactions(ctx, vhost, query)
	switch {
	case err != nil:
		return 0, err
	case len(page.Items) == 0:
		// An id may be a number too. Taking it for a record could decide another transaction.
		_, err := strconv.ParseUint(id, 10, 64)
		return 0, fmt.Errorf("transaction '%s' not found in vhost %q%s", terminal.Safe(id), vhost, onlyIf(err == nil, "; for a record number, use --record "+id))
	case len(page.Items) == 1:
		return page.Items[0].Record, nil
	}
	var choices []string
	for _, t := range page.Items {
		choices = append(choices, fmt.Sprintf("record %d of user %q (%s)", t.Record, t.User, t.State))
	}
	return 0, fmt.Errorf("%d transactions have the ID '%s'; choose one with --user or --record: %s", page.Total, terminal.Safe(id), strings.Join(choices, ", "))
}

// completionTimeout is how long a shell waits for the broker.
const completionTimeout = 2 * time.Second

// completeTransaction offers the ids of the oldest transactions that begin with what was typed.
func completeTransaction(c *cobra.Command, args []string, begun string) (ids []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
	defer cancel()
	if a, err := connect(c.Flags(), io.Discard); err == nil && len(args) == 0 {
		page, _, _ := a.transactions(ctx, c.Flag("vhost").Value.String(), url.Values{"prefix": {begun}}) // a shell cannot show an error
		for _, t := range page.Items {
			ids = append(ids, terminal.Safe(t.ID))
		}
	}
	return ids, cobra.ShellCompDirectiveNoFileComp
}

// transactionTitle names a transaction.
func transactionTitle(t api.Transaction) string {
	kind := "Transaction"
	if t.Kind == "xa" {
		kind = "XA branch"
	}
	return terminal.Safe(fmt.Sprintf("%s %s in vhost %s", kind, t.ID, t.VHost))
}

func describeTransaction(t api.Transaction) string {
	var b strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "  %-12s %s\n", name, terminal.Safe(fmt.Sprintf(format, args...)))
	}
	b.WriteString(transactionTitle(t) + "\n")
	line("state", "%s", t.State)
	line("user", "%s", t.User)
	line("prepared", "%s, record %d", t.PreparedAt, t.Record)
	if n := t.Messages; n > 0 {
		line("publishes", "%s, %s", messages(n), units.RoundSize(t.Bytes))
	}
	if n := t.Acks; n > 0 {
		line("acks", "%s", messages(n))
	}
	if queues := strings.Join(t.Queues, ", "); queues != "" {
		line("queues", "%s", queues)
	}
	if queue := t.CheckQueue; queue != "" {
		line("check-backs", "%d sent to queue %s", t.Checks, queue)
	}
	for _, field := range [][2]string{{"next check", t.NextCheck}, {"decided", t.DecidedAt}, {"decided by", t.DecidedBy}} {
		if value := field[1]; value != "" {
			line(field[0], "%s", value)
		}
	}
	return b.String()
}
