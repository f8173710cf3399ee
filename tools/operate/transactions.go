package operate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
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
	left("ID", func(t api.Transaction) string { return t.ID }),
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
	vhost, asJSON := f.StringP("vhost", "p", "", "list only this virtual `host`"), jsonFlag(c)
	f.String("user", "", "list only the transactions of this `user`")
	f.String("kind", "", "list only this `kind`: message or xa")
	f.String("state", "", "list only this `state`: prepared, unanswered, committed or rolled-back")
	limit := f.IntP("limit", "n", 100, "maximum number of rows; 0 lists all")
	command.Choices(c, "kind", transactionKinds...)
	command.Choices(c, "state", transactionStates...)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, _ []string) error {
		query, err := transactionFilters(c)
		if err != nil {
			return err
		}
		return printPages(c, *asJSON, *limit, "transactions", transactionTable, func(limit int, use func([]object) error) (bool, error) {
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
